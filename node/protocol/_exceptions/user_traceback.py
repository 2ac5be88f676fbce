"""Reduce an error's traceback to the part that leads through the user's code."""

import inspect
import opcode
import os
import sys
import traceback
from collections.abc import Iterator
from itertools import dropwhile
from types import FrameType, TracebackType

from vicinal._base.control_characters import blank_control_characters
from vicinal.node._user_code.source_files import (
    ModuleChanged,
    find_cell_label,
    is_bundled,
    is_user_file,
    is_vicinal_file,
)
from vicinal.node.protocol.errors import AgentError, Diverged

MAX_TRACEBACK_CHARACTERS = 20_000
BREAKPOINT_ADVICE = "; an agent's process has no terminal, so use breakpoint() in lockstep or in virtual time"


def shows_full_traceback() -> bool:
    """Return whether the user has asked for vicinal's own frames too."""
    return os.environ.get("VICINAL_TRACEBACK") == "full"


def format_user_traceback(error: BaseException) -> str:
    """Return the traceback of an error, or of its cause, from the user's outermost function inwards.

    vicinal's own frames are left out. The text is empty if the error did not pass through the user's code,
    or is a refusal whose message says everything.
    """
    if shows_full_traceback():
        summary = traceback.TracebackException.from_exception(error)
    elif (cause := next(filter(_list_user_entries, _walk_causes(error)), None)) is not None:
        summary = traceback.TracebackException.from_exception(cause)
        _drop_own_frames(summary)
    else:
        return ""
    text = blank_control_characters("".join(summary.format())).rstrip()
    if len(text) > MAX_TRACEBACK_CHARACTERS:
        half = MAX_TRACEBACK_CHARACTERS // 2
        return f"{text[:half]}\n...\n{text[-half:]}"
    return text


def shorten_traceback(error: BaseException) -> None:
    """Take vicinal's frames out of an error that it has explained, and out of the causes.

    Any other error may be a bug of vicinal. It stays whole, as does every error that it has caused.
    """
    chain = list(_walk_causes(error))
    if shows_full_traceback() or not (is_deliberate(error) or hasattr(error, "__notes__")):
        return
    if not all(is_deliberate(link) or _comes_from_user(link) for link in chain):
        return
    entries = [_list_user_entries(link) for link in chain]
    for link, kept in zip(chain, entries, strict=True):
        link.with_traceback(_link_entries(kept))  # a frozen dataclass would refuse an assignment
    if not entries[0]:  # debuggers open the outermost error, so it must end in the user's frame too
        failed: list[TracebackType] = next(filter(None, entries), [])
        error.with_traceback(_link_entries([entry for entry in failed if _is_users(entry.tb_frame)]))


def advise_on_breakpoint(error: BaseException) -> str:
    """Return advice if an error means that a debugger has found no input, or else ""."""
    return "" if find_debugger_quit(error) is None else BREAKPOINT_ADVICE


def find_debugger_quit(error: BaseException) -> BaseException | None:
    """Return the exception with which pdb ends a program, if that has caused an error, or else None."""
    if (bdb := sys.modules.get("bdb")) is None:
        return None
    return next((cause for cause in _walk_causes(error) if isinstance(cause, bdb.BdbQuit)), None)


def is_caused_by_divergence(error: BaseException) -> bool:
    """Return whether an error is ``Diverged``, or was raised from that in this process."""
    return any(isinstance(cause, Diverged) for cause in _walk_causes(error))


def _walk_causes(error: BaseException) -> Iterator[BaseException]:
    seen: list[BaseException] = []
    cause: BaseException | None = error
    while cause is not None and not any(cause is earlier for earlier in seen):
        yield cause
        seen.append(cause)
        cause = cause.__cause__


def _list_entries(error: BaseException) -> list[TracebackType]:
    entries = []
    entry = error.__traceback__
    while entry is not None:
        entries.append(entry)
        entry = entry.tb_next
    return entries


def _link_entries(entries: list[TracebackType]) -> TracebackType | None:
    linked = None
    for entry in reversed(entries):
        linked = TracebackType(linked, entry.tb_frame, entry.tb_lasti, entry.tb_lineno)
    return linked


def _list_user_entries(error: BaseException) -> list[TracebackType]:
    """Return a traceback from the user's outermost frame inwards, without vicinal's frames."""
    if isinstance(error, ModuleChanged | AgentError):
        return []
    entries = dropwhile(lambda entry: not _is_users(entry.tb_frame), _list_entries(error))
    return [entry for entry in entries if not _is_own(entry)]


def _is_own(entry: TracebackType) -> bool:
    return is_vicinal_file(entry.tb_frame.f_code.co_filename)


def is_deliberate(error: BaseException) -> bool:
    """Return whether an error is of a class of vicinal, or comes from a ``raise`` that refuses a value."""
    if is_bundled(type(error)):
        return True
    entries = _list_entries(error)
    if not entries or not _is_own(entries[-1]) or not isinstance(error, TypeError | ValueError):
        return False
    return entries[-1].tb_frame.f_code.co_code[entries[-1].tb_lasti] == opcode.opmap["RAISE_VARARGS"]


def _comes_from_user(error: BaseException) -> bool:
    """Return whether the user's code, not vicinal's, has raised an error or called the library that did."""
    callers = [entry for entry in _list_entries(error) if _is_own(entry) or _is_users(entry.tb_frame)]
    return not callers or not _is_own(callers[-1])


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
