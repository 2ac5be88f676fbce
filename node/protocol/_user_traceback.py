"""Format the part of an error's traceback that leads through the user's code, for another process."""

from __future__ import annotations

import inspect
import sys
import traceback
from typing import TYPE_CHECKING

from vicinal.node.protocol._user_code import find_cell_label, is_user_file, is_vicinal_file

if TYPE_CHECKING:
    from collections.abc import Iterator
    from types import FrameType

MAX_TRACEBACK_CHARACTERS = 20_000
BREAKPOINT_ADVICE = "; an agent's process has no terminal, so use breakpoint() in lockstep or in virtual time"


def format_user_traceback(error: BaseException) -> str:
    """Return the traceback of an error, or of its cause, from the user's outermost function inwards.

    vicinal's own frames are left out. The text is empty if the error did not pass through the user's code.
    """
    for cause in _walk_causes(error):
        if any(_is_users(frame) for frame, _ in traceback.walk_tb(cause.__traceback__)):
            summary = traceback.TracebackException.from_exception(cause)
            _drop_own_frames(summary)
            text = "".join(summary.format()).rstrip()
            if len(text) > MAX_TRACEBACK_CHARACTERS:
                half = MAX_TRACEBACK_CHARACTERS // 2
                return f"{text[:half]}\n...\n{text[-half:]}"
            return text
    return ""


def advise_on_breakpoint(error: BaseException) -> str:
    """Return advice if an error means that a debugger has found no input, or else ""."""
    return "" if find_debugger_quit(error) is None else BREAKPOINT_ADVICE


def find_debugger_quit(error: BaseException) -> BaseException | None:
    """Return the exception with which pdb ends a program, if that has caused an error, or else None."""
    if (bdb := sys.modules.get("bdb")) is None:
        return None
    return next((cause for cause in _walk_causes(error) if isinstance(cause, bdb.BdbQuit)), None)


def _walk_causes(error: BaseException) -> Iterator[BaseException]:
    seen: list[BaseException] = []
    cause: BaseException | None = error
    while cause is not None and not any(cause is earlier for earlier in seen):
        yield cause
        seen.append(cause)
        cause = cause.__cause__


def _is_users(frame: FrameType) -> bool:
    """Return whether a frame is in the user's files, or is a protocol from an installed package."""
    code = frame.f_code
    is_protocol = bool(code.co_flags & inspect.CO_GENERATOR) and "site-packages" in code.co_filename
    return is_user_file(code.co_filename) or (is_protocol and not is_vicinal_file(code.co_filename))


def _drop_own_frames(summary: traceback.TracebackException) -> None:
    """Remove vicinal's frames from a traceback and from those chained to it, and label notebooks' cells."""
    frames = [frame for frame in summary.stack if not is_vicinal_file(frame.filename)]
    first = next((k for k, frame in enumerate(frames) if is_user_file(frame.filename)), 0)
    summary.stack[:] = frames[first:]
    for frame in summary.stack:
        frame.filename = find_cell_label(frame.filename) or frame.filename
    for chained in (summary.__cause__, summary.__context__, *(summary.exceptions or ())):
        if chained is not None:
            _drop_own_frames(chained)
