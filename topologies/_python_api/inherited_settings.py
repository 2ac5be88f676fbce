"""Decide which keys of a scenario's ``[mechanism]`` still hold when a call gives the agent."""

from collections.abc import Mapping
from typing import Any

from vicinal.topologies._files.array_files import names_users_function
from vicinal.topologies._sections.function_keys import STORED_KEYS
from vicinal.topologies._sections.merging import merge_entries
from vicinal.topologies.model import fill_default_plugins

# These keys say which function runs and how it is called, so another function does not inherit them.
_NAMING_KEYS = frozenset({"name", "agent", *STORED_KEYS})


def inherit_settings(data: Mapping[str, Any], given: dict[str, Any]) -> dict[str, Any]:
    """Return the section ``given`` with the scenario's other keys, if it names the same mechanism, or one
    function takes the place of another. Another mechanism starts from its defaults.
    """
    stated = data.get("mechanism")
    if not (isinstance(stated, dict) and given):
        return given
    if _names_function(stated) and _names_function(given):
        inherited = {key: value for key, value in stated.items() if key not in _NAMING_KEYS}
    elif given.keys().isdisjoint(_NAMING_KEYS) or _has_name(data, given.get("name")):
        inherited = stated
    else:
        return given
    return inherited | {k: merge_entries(inherited.get(k), x, is_own=k == "rules") for k, x in given.items()}


def _names_function(section: Mapping[str, Any]) -> bool:
    return names_users_function(section) or "agent" in section


def _has_name(data: Mapping[str, Any], name: object) -> bool:
    """Return whether the scenario states the mechanism of this name, or has it by default."""
    stated = data["mechanism"]
    return not _names_function(stated) and fill_default_plugins(data)["mechanism"].get("name") == name
