"""The Mosquitto of a compose project, for the recorder that has to kill it.

`vicinal compose` lets the recorder see the processes of the broker's container if a scenario wants the broker
dead. There a shell starts Mosquitto, stands still when it was killed, and starts it again when told to go on.
"""

from __future__ import annotations

import asyncio
import os
import signal
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from vicinal.runner.errors import UserError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from vicinal.runner.record.events import Journal

# What that shell is told, before the name of the configuration. 137 is the exit code of a killed process.
_BEGINS = "while mosquitto -c "
COMMAND = _BEGINS + "{}; code=$?; [ $code = 137 ]; do kill -STOP $$; done; exit $code"
LOOK_EVERY = 0.05


class _Process(NamedTuple):
    pid: int
    name: str
    state: str
    parent: int


class KillableBroker:
    """The broker that a fault may kill.

    Raises:
        UserError: if there is none.
    """

    def __init__(self) -> None:
        self._shell = next((one.pid for one in _processes() if _is_ours(one)), 0)
        if not self._shell:
            raise UserError(
                "faults: broker-kill: the broker's process is not visible; run this in the recorder "
                "container that `vicinal compose` generates"
            )

    @property
    def running(self) -> bool:
        """Whether its process is there."""
        return self._server() is not None

    @property
    def pid(self) -> int:
        """The number of that process.

        Raises:
            ProcessLookupError: if there is none.
        """
        if (server := self._server()) is None:
            raise ProcessLookupError
        return server

    async def keep(
        self, revival: Callable[[], Awaitable[bool]], journal: Journal, warn: Callable[[str], None]
    ) -> None:
        """Let it be started again whenever it was killed, once it may come back; for ever."""
        while True:
            await asyncio.sleep(LOOK_EVERY)
            if any(one.pid == self._shell and one.state == "T" for one in _processes()):
                warn("the broker was killed and is restarting")
                journal.note("down", "the broker is down")
                await revival()
                os.kill(self._shell, signal.SIGCONT)
                journal.note("back", "the broker is back")

    def _server(self) -> int | None:
        children = (one for one in _processes() if one.parent == self._shell)
        return next((one.pid for one in children if one.name == "mosquitto"), None)


def _is_ours(process: _Process) -> bool:
    """Whether it is the shell of this container's neighbour: nobody else's broker is ever killed."""
    # Docker's init has number 1 there. Seen from the machine it has another one.
    if process.parent != 1:
        return False
    try:
        words = Path(f"/proc/{process.pid}/cmdline").read_bytes().split(b"\0")
    except (FileNotFoundError, ProcessLookupError):
        return False
    return any(word.startswith(_BEGINS.encode()) for word in words)


def _processes() -> Iterator[_Process]:
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            # PID (NAME) STATE PARENT ...: a name may hold anything.
            before, _, after = (folder / "stat").read_text("ascii", "replace").rpartition(")")
        except (FileNotFoundError, ProcessLookupError):
            continue  # it has just ended
        state, parent = after.split()[:2]
        yield _Process(int(folder.name), before.partition("(")[2], state, int(parent))
