"""Let the recorder's container kill and restart the Mosquitto broker of a Docker Compose project, so that it
can inject broker-kill faults.

If a scenario kills the broker, `vicinal compose` shares the broker container's process namespace with the
recorder. Mosquitto runs under a shell that suspends itself after a kill and restarts Mosquitto on SIGCONT.
"""

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from vicinal._base.notice import Notice
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal._results.record.journal.events import RunEventLog

# The shell loop that runs Mosquitto. {} stands for the configuration file. The loop repeats only after exit
# code 137, which means that Mosquitto was killed by SIGKILL.
_COMMAND_PREFIX = "while mosquitto -c "
RESTARTING_BROKER_COMMAND = (
    _COMMAND_PREFIX + "{}; code=$?; [ $code = 137 ]; do kill -STOP $$; done; exit $code"
)
POLL_SECONDS = 0.05


class _ProcessInfo(NamedTuple):
    pid: int
    name: str
    state: str
    parent: int


class KillableBroker:
    """A handle on the Mosquitto process in the broker's container.

    Raises:
        UserError: if the shell that runs Mosquitto is not visible from this process.
    """

    def __init__(self) -> None:
        self._shell = next(
            (process.pid for process in _list_processes() if _is_project_broker_shell(process)), 0
        )
        if not self._shell:
            raise UserError(
                "faults: broker-kill: the broker's process is not visible; run this in the recorder "
                "container that `vicinal compose` generates"
            )

    @property
    def running(self) -> bool:
        """Whether the broker process exists."""
        return self._find_broker_process() is not None

    @property
    def pid(self) -> int:
        """The broker's process id.

        Raises:
            ProcessLookupError: if the broker is not running.
        """
        if (server := self._find_broker_process()) is None:
            raise ProcessLookupError
        return server

    async def restart_when_killed(
        self, revival: Callable[[], Awaitable[bool]], journal: RunEventLog, warn: Callable[[str], None]
    ) -> None:
        """Restart the broker each time it is killed, until this task is cancelled. Before each restart, await
        ``revival()``, which returns when the scheduled downtime is over.
        """
        while True:
            await asyncio.sleep(POLL_SECONDS)
            if any(process.pid == self._shell and process.state == "T" for process in _list_processes()):
                warn(Notice("faults", "the broker was killed and is restarting"))
                journal.log_event("down", "the broker is down")
                await revival()
                os.kill(self._shell, signal.SIGCONT)
                journal.log_event("back", "the broker is back")

    def _find_broker_process(self) -> int | None:
        children = (process for process in _list_processes() if process.parent == self._shell)
        return next((process.pid for process in children if process.name == "mosquitto"), None)


def _is_project_broker_shell(process: _ProcessInfo) -> bool:
    """Return whether the process is the shell that runs this Compose project's Mosquitto. The check ensures
    that no other broker on the machine is ever killed.
    """
    # The shell that runs the broker is a child of Docker's init process. That parent has PID 1 only when seen
    # from the same process namespace, so this test excludes the brokers of other containers.
    if process.parent != 1:
        return False
    try:
        words = Path(f"/proc/{process.pid}/cmdline").read_bytes().split(b"\0")
    except FileNotFoundError, ProcessLookupError:
        return False
    return any(word.startswith(_COMMAND_PREFIX.encode()) for word in words)


def _list_processes() -> Iterator[_ProcessInfo]:
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            # The file's format is "PID (NAME) STATE PARENT ...". Split at the last ")", because NAME may
            # contain any character.
            before, _, after = (folder / "stat").read_text("ascii", "replace").rpartition(")")
        except FileNotFoundError, ProcessLookupError:
            continue  # the process has just exited
        state, parent = after.split()[:2]
        yield _ProcessInfo(int(folder.name), before.partition("(")[2], state, int(parent))
