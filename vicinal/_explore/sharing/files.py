"""Find an agent that reads a file which an earlier run of its search has written."""

import builtins
import contextlib
import functools
import io
import os
from collections.abc import Callable, Iterator
from typing import Any

from vicinal._base.notice import Notice
from vicinal._explore.scheduling.audit import EXEMPT_PACKAGES
from vicinal._explore.scheduling.call_sites import is_called_through, locate_agent_code
from vicinal._explore.scheduling.loop import VirtualLoop
from vicinal.node._async.asyncio_internals import get_running_loop_or_none


class WrittenFiles:
    """The files that the agents of a search have written. Nothing is watched until there is one."""

    def __init__(self) -> None:
        self._in_any_run: set[str] = set()
        self._in_this_run: set[str] = set()
        self._first_stale_read: str | None = None

    def add(self, file: Any) -> None:
        """Note that an agent writes the file with this path."""
        path = os.path.abspath(os.fsdecode(file))
        self._in_any_run.add(path)
        self._in_this_run.add(path)

    @contextlib.contextmanager
    def watch_run(self) -> Iterator[None]:
        """Watch the files that agents open during one whole run."""
        self._in_this_run.clear()
        if not self._in_any_run:
            yield
            return
        with contextlib.ExitStack() as stack:
            for module, name, note in (
                (builtins, "open", self._note_open),
                (io, "open", self._note_open),
                (os, "replace", self._note_move),
                (os, "rename", self._note_move),
            ):
                real = getattr(module, name)
                stack.callback(setattr, module, name, real)
                setattr(module, name, functools.partial(_note_and_call, note, real))
            yield

    def _note_move(self, src: object, dst: Any, **_: object) -> None:
        self.add(dst)

    def _note_open(self, file: object, mode: str = "r", *_: object, **__: object) -> None:
        if not isinstance(file, str | bytes | os.PathLike):
            return
        path = os.path.abspath(os.fsdecode(file))
        if "r" not in mode:
            self.add(path)
        elif path in self._in_any_run and path not in self._in_this_run and os.path.isfile(path):
            self._first_stale_read = self._first_stale_read or f"{path}{locate_agent_code()}"

    def list_notices(self) -> Iterator[Notice]:
        """Yield the notice that fails a search, if an agent has read what an earlier run left."""
        if self._first_stale_read is not None:
            text = (
                f"an agent read {self._first_stale_read}, which an earlier run has written, so a bug may "
                "pass. Keep what must survive a crash in node.store, or delete the file while node.store is "
                "empty. If it is only a cache, ignore the notice shared-state"
            )
            yield Notice("shared-state", text, "fault")


def _note_and_call(note: Callable[..., None], real: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    if isinstance(get_running_loop_or_none(), VirtualLoop) and not is_called_through(EXEMPT_PACKAGES):
        note(*args, **kwargs)
    return real(*args, **kwargs)
