"""Suggest which mechanism the user meant by an unknown name. The name may be a synonym, a misspelling or the
value of a mechanism's option.
"""

from __future__ import annotations

from typing import get_args

from vicinal.interface import plugins
from vicinal.interface.suggestions import did_you_mean

_SYNONYMS = {
    **dict.fromkeys(("vcg", "vickrey", "groves"), "clarke"),
    **dict.fromkeys(
        ("gossip", "average", "mean", "push-sum"), 'consensus with mechanism.primitive = "ratio"'
    ),
    **dict.fromkeys(("vote", "voting"), "apex-voting"),
    "market": "proportional",
}


def suggest_mechanism(typed: str) -> str:
    """Return `` (did you mean ...?)`` for an unknown mechanism name, or ""."""
    word = typed.casefold()
    if word in _SYNONYMS:
        return f" (did you mean {_SYNONYMS[word]}?)"
    for name in plugins.mechanism_names():
        try:
            fields = plugins.load_mechanism(name).section.model_fields
        except plugins.BadFamily:
            continue  # a broken plugin is reported when it is used
        for key, field in fields.items():
            if key != "name" and word in get_args(field.annotation):
                return f' (did you mean {name} with mechanism.{key} = "{word}"?)'
    return did_you_mean(typed, plugins.mechanism_names())
