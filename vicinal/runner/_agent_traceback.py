"""The traceback through the user's code that belongs to a failed run, in whichever process it was raised."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from vicinal.node.protocol._user_traceback import format_user_traceback

if TYPE_CHECKING:
    from collections.abc import Mapping

_Error = TypeVar("_Error", bound=BaseException)


class AgentTraceback(Exception):
    """The cause of a failed run, as another process has printed it. Python shows it before the failure."""

    def __str__(self) -> str:
        return f"in the agent's process\n{self.args[0]}"


def attach_traceback(failure: _Error, report: Mapping[str, object]) -> _Error:
    """Make the traceback in an agent's report of a failure, if it has one, the cause of an exception."""
    if isinstance(text := report.get("traceback"), str) and text:
        failure.__cause__ = AgentTraceback(text)
    return failure


def find_traceback(failure: BaseException) -> str:
    """Return the traceback through the user's code that has led to a failed run, or "" if there is none."""
    cause = failure.__cause__
    if isinstance(cause, AgentTraceback):
        return str(cause.args[0])
    return "" if cause is None else format_user_traceback(cause)
