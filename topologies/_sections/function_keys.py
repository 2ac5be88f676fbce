"""The two keys that name a user's function: ``mechanism.agent``, and its former spelling ``function``."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.interface._environment_kinds import PRIVATE_INPUTS

if TYPE_CHECKING:
    from vicinal.interface.errors import Problem

FUNCTION_KEYS = ("mechanism.agent", "mechanism.function")


def may_name_function(data: Mapping[str, Any]) -> bool:
    """Return whether an unvalidated scenario has a section ``[mechanism]`` that takes a user's function.

    Without ``mechanism.name``, an environment of a stated kind keeps its default mechanism.
    """
    match data:
        case {"mechanism": {"name": name}}:
            return name in ("protocol", "async")
        case {"environment": {"kind": kind}} if kind != PRIVATE_INPUTS:
            return False
    return isinstance(data.get("mechanism"), dict)


def follow_function_override(data: dict[str, Any], key: str, overridden: Collection[str]) -> None:
    """Let an override of one of ``FUNCTION_KEYS`` replace the function, by whichever key it was named.

    A new agent may be of the other kind, so it keeps ``mechanism.name`` only if that was ``overridden`` too.
    """
    if key not in FUNCTION_KEYS or not may_name_function(data):
        return
    section = data["mechanism"]
    if key == "mechanism.agent":
        section.pop("function", None)
        if "mechanism.name" not in overridden:
            section.pop("name", None)
    elif "agent" in section:
        section["agent"] = section["function"]


def blame_function_key(problem: Problem, data: Mapping[str, Any]) -> Problem:
    """Return the problem under the key ``mechanism.agent``, which users write for ``function``."""
    if problem.key != "mechanism.function" or not may_name_function(data):
        return problem
    return problem if problem.got == "unknown key" else replace(problem, key="mechanism.agent")
