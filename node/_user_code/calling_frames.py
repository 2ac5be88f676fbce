"""Record which of the user's functions are running when a call of vicinal begins.

They go on after the call, and may then read the agents' variables. ``own_variables/readers.py`` checks that.
"""

import asyncio
import sys
import traceback
from collections.abc import Iterable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from types import CoroutineType, FrameType
from typing import TYPE_CHECKING, Any

from vicinal._base.context_blocks import set_in_block
from vicinal._base.paused_fixtures import PAUSED_FIXTURES
from vicinal.node._user_code.source_files import is_user_file

if TYPE_CHECKING:
    from contextlib import AbstractContextManager


@dataclass(frozen=True)
class GivenInputs:
    """The arguments ``rules`` and ``private`` of a call."""

    rules: object = None
    private: object = None

    def list_private(self) -> Iterable[object]:
        """Return the agents' private inputs, unless a function or a table gives them."""
        if isinstance(self.private, Mapping):
            return self.private.values()
        return self.private if isinstance(self.private, list | tuple) else ()


@dataclass(frozen=True)
class Callers:
    """The user's code around a call.

    Attributes:
        frames: the functions that are running in any thread or task, and the fixtures that have yielded.
        functions: the user's functions that the call runs outside the agents, such as metrics.
        inputs: the originals of the call's inputs, of which its configurations have only copies.
    """

    frames: list[FrameType]
    functions: tuple[object, ...] = ()
    inputs: GivenInputs = field(default_factory=GivenInputs)


_CALLERS: ContextVar[Callers | None] = ContextVar("callers", default=None)


def note_callers(
    *functions: object, rules: object = None, private: object = None
) -> AbstractContextManager[None]:
    """Record the current callers for the ``with`` block, which may run the agents in another thread.

    Args:
        functions: as for ``Callers``.
        rules, private: the call's arguments of these names.
    """
    callers = Callers(_list_frames(), tuple(filter(callable, functions)), GivenInputs(rules, private))
    return set_in_block(_CALLERS, callers)


def find_callers() -> Callers:
    """Return the callers that ``note_callers`` has recorded, or else the current ones."""
    return _CALLERS.get() or Callers(_list_frames())


def _list_frames() -> list[FrameType]:
    frames = [  # filter here, since holding this function's own frame would make a reference cycle
        frame
        for top in sys._current_frames().values()
        for frame, _ in traceback.walk_stack(top)
        if is_user_file(frame.f_code.co_filename)
    ]
    frames += [fixture.gi_frame for fixture in list(PAUSED_FIXTURES) if fixture.gi_frame is not None]
    try:
        tasks = asyncio.all_tasks()
    except RuntimeError:  # no loop runs
        tasks = set()
    for task in tasks:
        coroutine: Any = task.get_coro()
        while type(coroutine) is CoroutineType and coroutine.cr_frame is not None:
            frames.append(coroutine.cr_frame)
            coroutine = coroutine.cr_await
    return [frame for frame in frames if is_user_file(frame.f_code.co_filename)]
