"""Read a thread's stack, to name the step that it computes and the modules that it is importing."""

import contextlib
import inspect
import logging
import sys
import traceback
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from types import CodeType, FrameType

from vicinal.node._async.node import Node
from vicinal.node._user_code.source_files import format_location, is_user_file, is_vicinal_file
from vicinal.node.protocol import AgentConfig

_MAX_NAMED_LINES = 8
_CAN_SUSPEND = inspect.CO_GENERATOR | inspect.CO_COROUTINE


class StepInterrupted(KeyboardInterrupt):
    """Raised inside a step by another thread, which has already named the step."""

    def __str__(self) -> str:
        return "interrupted"


@dataclass(frozen=True)
class Step:
    """The code of an agent or of the user that a thread is computing.

    Attributes:
        agent: the agent, if it is known.
        lines: the functions and their lines, innermost first. There are none in a bundled mechanism.
        frame: the outermost frame that belongs to the step.
        is_world: whether it is a step of the run's world.
    """

    agent: str | None
    lines: tuple[str, ...]
    frame: FrameType
    is_world: bool = False

    def __str__(self) -> str:
        subject = "your code" if self.agent is None else f"agent {self.agent}"
        if self.is_world:
            subject = "the world"
        if not self.lines:
            return subject
        return f"{subject} in {', called from '.join(self.lines[:_MAX_NAMED_LINES])}"


def find_running_step(thread: int) -> Step | None:
    """Return the step of the thread with this identifier, or None while it does vicinal's own work."""
    return _find_step(_walk_thread(thread))


def find_step_below(innermost: FrameType | None, caller: CodeType) -> Step | None:
    """Return the step that a stack computes inside a call of ``caller``, or None."""
    frames: list[tuple[FrameType, int]] = []
    for frame, line in () if innermost is None else traceback.walk_stack(innermost):
        if frame.f_code is caller:
            return _find_step(frames)
        frames.append((frame, line))
    return None


def interrupt_step(thread: int, step: Step) -> bool:
    """Raise ``StepInterrupted`` in another thread, unless it has left the step. Return whether it has not.

    A call that blocks, such as a sleep, returns first.
    """
    import ctypes

    arguments = (ctypes.c_ulong(thread), ctypes.py_object(StepInterrupted))
    if not any(frame is step.frame for frame, _ in _walk_thread(thread)):
        return False
    ctypes.pythonapi.PyThreadState_SetAsyncExc(*arguments)
    return True


@contextlib.contextmanager
def name_interrupted_step() -> Iterator[None]:
    """If Ctrl-C strikes in the user's code inside the ``with`` block, say which agent was running it."""
    try:
        yield
    except StepInterrupted:
        raise
    except KeyboardInterrupt as error:
        step = _find_step(reversed(list(traceback.walk_tb(error.__traceback__))))
        if step is not None and step.lines:
            error.add_note(f"interrupted {step}")
            logging.getLogger("vicinal").warning("interrupted %s", step)
        raise


def list_unfinished_imports() -> frozenset[str]:
    """Return the modules that this thread is importing. Another thread that imports one of them must wait."""
    names = set()
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        spec = frame.f_globals.get("__spec__") if frame.f_code.co_name == "<module>" else None
        # Python has no public sign of an unfinished import. Without this name, none is found.
        if spec is not None and getattr(spec, "_initializing", False):
            names.add(spec.name)
    return frozenset(names)


def _walk_thread(thread: int) -> Iterable[tuple[FrameType, int]]:
    innermost = sys._current_frames().get(thread)
    return () if innermost is None else list(traceback.walk_stack(innermost))


def _find_step(frames: Iterable[tuple[FrameType, int]]) -> Step | None:
    """Return the step in these frames and their lines, which begin with the innermost."""
    agent: str | None = None
    lines: list[str] = []
    outermost: FrameType | None = None
    is_world = False
    for frame, line in frames:
        code = frame.f_code
        is_world |= code.co_name == "step_world" and is_vicinal_file(code.co_filename)
        owner = _find_agent_argument(frame)
        is_agent = owner is not None and bool(code.co_flags & _CAN_SUSPEND)
        # An agent's function also counts as the user's if it comes from an installed package.
        if is_user_file(code.co_filename) or (is_agent and not is_vicinal_file(code.co_filename)):
            lines.append(code.co_name + format_location(code.co_filename, line or code.co_firstlineno))
            outermost = frame
        elif is_agent:
            outermost = frame
        if outermost is not None and (agent is None or is_agent):
            agent = owner
    return None if outermost is None else Step(agent, tuple(dict.fromkeys(lines)), outermost, is_world)


def _find_agent_argument(frame: FrameType) -> str | None:
    """Return the agent whose configuration or node is an argument of a call, or None."""
    variables = frame.f_locals
    for name in frame.f_code.co_varnames[: frame.f_code.co_argcount]:
        argument = variables.get(name)
        if name == "incarnation":  # a simulation runs the callbacks and background tasks of an async agent
            argument = getattr(argument, "node", None)
        if issubclass(type(argument), AgentConfig):
            return str(argument.agent)  # type: ignore[union-attr]
        if issubclass(type(argument), Node):
            return str(argument.id)  # type: ignore[union-attr]
    return None
