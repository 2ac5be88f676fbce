"""Suggest which mechanism, algorithm or environment the user meant."""

from typing import get_args

from vicinal.interface import plugins
from vicinal.interface.suggestions import did_you_mean

_PRIMITIVE_SYNONYMS = dict.fromkeys(("push-sum", "pushsum", "gossip", "average", "mean"), "ratio")
_SYNONYMS = {
    **dict.fromkeys(("vcg", "vickrey", "groves"), "clarke"),
    **dict.fromkeys(
        ("gossip", "average", "mean", "push-sum"), 'consensus with mechanism.primitive = "ratio"'
    ),
    **dict.fromkeys(("vote", "voting"), "apex-voting"),
    "market": "proportional",
}


def suggest_mechanism(typed: str) -> str:
    """Return `` (did you mean ...?)`` for an unknown mechanism name, or "". The name may be a synonym, a
    misspelling or the value of a mechanism's option.
    """
    folded = typed.casefold()
    if folded in _SYNONYMS:
        return f" (did you mean {_SYNONYMS[folded]}?)"
    for name in plugins.mechanism_names():
        try:
            fields = plugins.load_mechanism(name).section.model_fields
        except plugins.BadFamily:
            continue  # a broken plugin is reported when it is used
        for key, field in fields.items():
            if key != "name" and folded in get_args(field.annotation):
                return f' (did you mean {name} with mechanism.{key} = "{folded}"?)'
    return did_you_mean(typed, plugins.mechanism_names())


def suggest_primitive(typed: str) -> str:
    """Return `` (did you mean ...?)`` for another name of a consensus algorithm, or ""."""
    primitive = _PRIMITIVE_SYNONYMS.get(typed.casefold().replace("_", "-").replace(" ", "-"))
    return "" if primitive is None else f" (did you mean {primitive}?)"


def suggest_environment(mechanism: str) -> str | None:
    """Name the kinds of environment that a mechanism needs. Return None if it can use the default one."""
    try:
        kinds = plugins.load_mechanism(mechanism).environments
    except KeyError, plugins.BadFamily:
        return None  # this has an error of its own
    if not kinds or plugins.DEFAULT_PLUGIN_NAME in kinds:
        return None
    choices = " or ".join(f'kind = "{kind}"' for kind in kinds)
    return f'{choices} for the mechanism {mechanism}; without it the kind is "{plugins.DEFAULT_PLUGIN_NAME}"'
