"""Errors in scenarios. The layers that read a scenario's files and code raise them too."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Literal

from vicinal.errors import VicinalError

_CREDENTIALS = re.compile(r"://[^\s\"]*@")
_MAX_QUOTED_CHARS = 80  # the maximum number of characters of a value that an error message quotes


@dataclass(frozen=True, slots=True)
class Problem:
    """One error in a scenario.

    Attributes:
        key: the key path as in the file, such as ``topology.edges[3]``.
        got: the value that was found, or a description of it.
        expected: a description of the valid values.
    """

    key: str
    got: str
    expected: str
    # What code must tell apart: the table has no such key, or the key has a text that it does not take.
    _case: Literal["unknown-key", "text"] | None = field(
        default=None, repr=False, compare=False, kw_only=True
    )
    # The name that stands for no agent, if that is the error.
    _unknown_agent: str | None = field(default=None, repr=False, compare=False, kw_only=True)

    def __str__(self) -> str:
        return f"{self.key}: {self.got}; expected {self.expected}"

    @classmethod
    def _from_message(cls, key: str, message: str, fallback: str) -> Problem:
        """Return the problem that an exception's message states, with ``fallback`` if it expects nothing.

        Users' classes and plugins raise a plain ``ValueError``, so the message is all there is.
        """
        got, separator, expected = message.rpartition("; expected ")
        return cls(key, got, expected) if separator else cls(key, message, fallback)

    def blaming(self, origin: Mapping[str, str]) -> Problem:
        """Add "(from OPTION)" to this problem if an option or argument set the offending key. Otherwise
        return the problem unchanged.
        """
        for key, option in origin.items():
            if self.key == key or self.key.startswith((f"{key}.", f"{key}[")):
                return replace(self, got=f"{self.got} (from {option})")
        return self


class ScenarioError(VicinalError):
    """A scenario cannot be used because of errors in the file or on the command line.

    The message has one line per error, with the file, the key path, the value and the expected value.
    """

    # Those that the message reports. It may also be about something else than a key, such as the file.
    _problems: tuple[Problem, ...] = ()

    @classmethod
    def of(cls, where: str, problems: Iterable[Problem], origin: Mapping[str, str]) -> ScenarioError:
        """Create the error that reports the ``problems`` of the file ``where``, one per line.

        Args:
            where: the file.
            problems: at least one.
            origin: keys that do not come from the file, with the option or argument that set them.
        """
        blamed = tuple(problem.blaming(origin) for problem in problems)
        error = cls("\n".join(f"{where}: {problem}" for problem in blamed))
        error._problems = blamed
        return error

    def _append(self, text: str) -> None:
        """Add a text to the end of the message."""
        self.args = (f"{self}{text}",)


class UntraceableScenario(ScenarioError):
    """The scenario asks for a trace, which its other keys rule out."""


class Invalid(VicinalError):
    """Errors in a scenario, raised without the file's name. The loader converts it to ``ScenarioError``."""

    def __init__(self, *problems: Problem) -> None:
        super().__init__("\n".join(map(str, problems)))
        self.problems = problems


def invalid(key: str, got: str, expected: str) -> Invalid:
    """Return an ``Invalid`` exception for a single error."""
    return Invalid(Problem(key, got, expected))


def shorten_for_error(text: str) -> str:
    """Return the text of a value as an error quotes it: shortened, and without URL credentials."""
    text = _CREDENTIALS.sub("://...@", text)
    return text if len(text) <= _MAX_QUOTED_CHARS else text[: _MAX_QUOTED_CHARS - 3] + "..."
