"""Tell a Python caller where the key of a scenario goes.

A key is known by its name and by the syntax of a scenario's file, whatever words surround it.
"""

import re

from vicinal._base.spelling import choose_spelling
from vicinal.interface.plugins import BadFamily

_VALUE = r'"[^"]*"|\[[^\]]*\]|true|false|-?\d+(?:\.\d+)?(?:e[-+]?\d+)?(?!,?\d)'
# As in `record.agents = 1001` and `stopping.tolerance`. A key in quotes is spelt for Python already.
_SETTING = re.compile(rf'(?<![\w."/])(?P<key>[a-z]+\.[a-z_]+)(?!\.?\w)(?: = (?P<value>{_VALUE}))?')
_IN_PYTHON = {"true": "True", "false": "False", None: "..."}


def explain_named_keys(notice: str) -> str:
    """Return a sentence that shows in ``overrides=`` the keys which a notice names, each with its last value.

    Return "" on the command line, or if the notice names no key.
    """
    values = {x["key"]: x["value"] for x in _SETTING.finditer(notice) if _is_scenario_key(x["key"])}
    if not values:
        return ""
    entries = ", ".join(f'"{key}": {_IN_PYTHON.get(value, value)}' for key, value in values.items())
    return choose_spelling(command="", python=f"In Python, keys are written as in overrides={{{entries}}}")


def find_keys_named(name: str) -> list[str]:
    """Return ``section.name`` for each section of a scenario that can have this key."""
    from vicinal.topologies._loading.validation_errors import find_sections_with_key

    try:
        return find_sections_with_key(name)
    except BadFamily:  # a broken plugin is reported when it is used
        return []


def _is_scenario_key(key: str) -> bool:
    from vicinal.topologies._loading.validation_errors import MODEL_SELECTOR_KEYS, list_settable_keys

    section, _, name = key.partition(".")
    # Only the sections of plugins are worth the import of all mechanisms.
    return key in (find_keys_named(name) if section in MODEL_SELECTOR_KEYS else list_settable_keys(section))
