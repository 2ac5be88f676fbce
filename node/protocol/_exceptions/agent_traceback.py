"""The traceback through the user's code that belongs to a failed run, in whichever process it was raised."""

import asyncio
import functools
import linecache
import re
from collections.abc import Callable, Mapping
from traceback import format_exception, walk_tb
from types import TracebackType

from vicinal._base.annotations import read_signature
from vicinal._base.control_characters import blank_control_characters
from vicinal.errors import VicinalError
from vicinal.node._user_code.source_files import find_cell_label, is_user_file
from vicinal.node.protocol._exceptions.user_text import USER_TEXTS, keep_user_texts
from vicinal.node.protocol._exceptions.user_traceback import (
    format_user_traceback,
    shorten_traceback,
    shows_full_traceback,
)

# A frame in a notebook's cell that is not followed by its source.
_CELL_FRAME = re.compile(r'^  File "(cell [^"]+)", line (\d{1,9}), in .*\n(?!    )', re.MULTILINE)


class AgentTraceback(Exception):
    """The cause of a failed run, as another process has printed it. Python shows it before the failure."""

    def __str__(self) -> str:
        return f"in the agent's process\n{self.args[0]}"


def with_short_traceback[**Arguments, Returned](
    function: Callable[Arguments, Returned],
) -> Callable[Arguments, Returned]:
    """Let the errors that a public function explains show only the user's frames and the message."""

    @functools.wraps(function)
    def call(*arguments: Arguments.args, **keywords: Arguments.kwargs) -> Returned:
        try:
            return function(*arguments, **keywords)
        except Exception as error:
            shorten_traceback(error)
            _blank_printed_cause(error)
            raise  # which, unlike `raise error`, does not add this frame again
        except KeyboardInterrupt as interrupt:
            keep_only_user_frames(interrupt)
            raise

    vars(call)["__signature__"] = read_signature(function)  # getfullargspec ignores __wrapped__
    return call


def _blank_printed_cause(error: Exception) -> None:
    """Replace a cause with control characters by its text with blanks, since Python would print it raw.

    The user's exception stays unchanged, as the error's ``__context__``.
    """
    cause = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
    if isinstance(error, VicinalError) and cause is not None:
        text = "".join(format_exception(cause)).rstrip("\n")
        if (blanked := blank_control_characters(text)) != text:
            error.__cause__ = AgentTraceback(blanked)
            error.__context__ = cause


def keep_only_user_frames(interrupt: KeyboardInterrupt) -> None:
    """Shorten the traceback of a Ctrl-C that has stopped a run, unless the user has asked for whole ones."""
    if shows_full_traceback():
        return
    if isinstance(interrupt.__context__, asyncio.CancelledError):
        interrupt.__suppress_context__ = True
    kept = None
    for frame, line in reversed([*walk_tb(interrupt.__traceback__)]):
        if is_user_file(frame.f_code.co_filename):
            kept = TracebackType(kept, frame, -1, line)
    interrupt.__traceback__ = kept


def attach_traceback[Error: BaseException](failure: Error, report: Mapping[str, object]) -> Error:
    """Make the traceback in an agent's report of a failure, if it has one, the cause of an exception."""
    if isinstance(text := report.get("traceback"), str) and text:
        failure.__cause__ = AgentTraceback(_CELL_FRAME.sub(_add_source_line, blank_control_characters(text)))
    if isinstance(texts := report.get(USER_TEXTS), list | tuple):
        keep_user_texts(failure, texts)
    return failure


def _add_source_line(frame: re.Match[str]) -> str:
    """Return a frame of a traceback with its line of the cell, which only the notebook's process has."""
    for file in list(linecache.cache):
        if find_cell_label(file) == frame[1] and (source := linecache.getline(file, int(frame[2])).strip()):
            return f"{frame[0]}    {source}\n"
    return frame[0]


def find_traceback(failure: BaseException) -> str:
    """Return the traceback through the user's code that has led to a failed run, or "" if there is none."""
    cause = failure.__cause__
    if isinstance(cause, AgentTraceback):
        return str(cause.args[0])
    return "" if cause is None else format_user_traceback(cause)
