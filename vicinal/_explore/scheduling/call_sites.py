"""Read the stack of a running agent, to tell the user which line of theirs cannot be simulated.

It also serves to aim stalls, to name the arguments of a replay line, and to tell
an agent's own calls from those of ``logging`` and the like.
"""

import sys
from collections.abc import Callable, Collection, Iterator
from types import FrameType
from typing import NamedTuple

from vicinal.node._async.package_frames import format_package_location
from vicinal.node._user_code.source_files import format_location, is_user_file


class SourceLine(NamedTuple):
    """A line, by the qualified name of its function and its number in the file."""

    function: str
    number: int


def list_suspended_lines(coroutine: object) -> tuple[SourceLine, ...]:
    """Return the lines at which a coroutine waits, outermost first, without those of asyncio and the node."""
    lines = []
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        if not (frame.f_globals.get("__name__") or "").startswith(("asyncio.", "vicinal.")):
            lines.append(SourceLine(frame.f_code.co_qualname, frame.f_lineno))
        coroutine = getattr(coroutine, "cr_await", None)
    return tuple(lines)


def locate_agent_code() -> str:
    """Return " (FILE, line N)" for the user's innermost frame in the running agent, or "" if it has none.

    If that frame has called an installed package, the package's line follows.
    """
    return locate_frame(sys._getframe())


def locate_frame(innermost: FrameType | None) -> str:
    """Do as ``locate_agent_code`` for a frame and its callers, such as those of a thread that waits."""
    frames = [] if innermost is None else list(_agent_frames(innermost))
    package = format_package_location((frame, frame.f_lineno) for frame in frames)
    for frame in frames:
        if is_user_file(frame.f_code.co_filename):
            return format_location(frame.f_code.co_filename, frame.f_lineno) + package
    return package


def is_called_through(packages: Collection[str]) -> bool:
    """Return whether the running agent is inside a function of one of these top-level packages."""
    return any(module.partition(".")[0] in packages for module in list_calling_modules())


def is_called_by_user(helpers: Collection[str]) -> bool:
    """Return whether the innermost caller outside these modules is the user's code."""
    frames = (x for x in _agent_frames() if x.f_globals.get("__name__") not in (__name__, *helpers))
    caller = next(frames, None)
    return caller is not None and is_user_file(caller.f_code.co_filename)


def list_calling_modules() -> list[str]:
    """Return the module of each function that the running agent is inside."""
    # An eager task takes its first step inside ``create_task``, and is the agent's own code all the same.
    frames = (frame for frame in _agent_frames() if frame.f_code.co_qualname != "VirtualLoop.create_task")
    modules = (frame.f_globals.get("__name__") or "" for frame in frames)
    return [module for module in modules if module != __name__]


def list_calling_functions() -> list[str]:
    """Return the module and qualified name of each function that the running agent is inside."""
    return [f"{frame.f_globals.get('__name__')}.{frame.f_code.co_qualname}" for frame in _agent_frames()]


def is_outside_program(tools: Collection[str], is_own: Callable[[str, str], bool]) -> bool:
    """Return whether the running thread is in one of these modules, or imports one that is not its own.

    ``is_own`` takes a module's name and file.
    """
    for frame in _agent_frames():
        name = frame.f_globals.get("__name__", "")
        if name in tools:
            return True
        is_import = frame.f_code.co_name == "<module>" and frame.f_globals.get("__spec__")
        if is_import and not is_own(name, frame.f_code.co_filename):
            return True
    return False


def list_user_frames() -> list[FrameType]:
    """Return the frames of the user's calling functions."""
    return [frame for frame in _agent_frames() if is_user_file(frame.f_code.co_filename)]


def list_user_scopes() -> list[dict[str, object]]:
    """Return the local and global variables of the user's calling functions, for a failure's replay line."""
    return [scope for frame in list_user_frames() for scope in (dict(frame.f_locals), dict(frame.f_globals))]


def read_argument(frame: FrameType, name: str) -> object:
    """Return an argument of the call that has just entered ``frame``."""
    return frame.f_locals[name]


def _agent_frames(innermost: FrameType | None = None) -> Iterator[FrameType]:
    """Yield a frame, by default the current one, and its callers, up to the loop that runs the agent."""
    frame: FrameType | None = innermost or sys._getframe(1)
    while frame is not None and frame.f_code.co_qualname != "VirtualLoop.run_ready":
        yield frame
        frame = frame.f_back
