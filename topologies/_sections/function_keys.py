"""The key ``mechanism.agent``, which names a user's function, and the keys under which a run stores it."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from vicinal.interface._declarations.environment_kinds import PRIVATE_INPUTS
from vicinal.interface.errors import Invalid, Problem

AGENT_KEY = "mechanism.agent"
# Loading writes these keys of ``[mechanism]``. Only the files that vicinal has written may have them.
STORED_KEYS = ("function", "native", "keep_arrays")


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


def refuse_stored_keys(data: Mapping[str, Any], stated: Collection[str]) -> None:
    """Raise ``Invalid`` if a user has ``stated`` one of the ``STORED_KEYS`` for a function."""
    if may_name_function(data) and (keys := [key for key in STORED_KEYS if key in stated]):
        expected = 'only agent = "module:function" to name the function'
        raise Invalid(
            *(Problem(f"mechanism.{key}", "unknown key", expected, _case="unknown-key") for key in keys)
        )


def follow_agent_override(data: dict[str, Any], overridden: Collection[str]) -> None:
    """Let an override of ``mechanism.agent`` replace the function of a scenario that has been loaded.

    A new agent may be of the other kind, so it keeps ``mechanism.name`` only if that was ``overridden`` too.
    """
    if may_name_function(data):
        data["mechanism"].pop("function", None)
        if "mechanism.name" not in overridden:
            data["mechanism"].pop("name", None)


def blame_function_key(problem: Problem, data: Mapping[str, Any]) -> Problem:
    """Return the problem under the key ``mechanism.agent``, which users write for ``function``."""
    if problem.key != "mechanism.function" or not may_name_function(data):
        return problem
    return problem if problem._case == "unknown-key" else replace(problem, key=AGENT_KEY)
