"""Restart agent processes that were killed. To its neighbours, a restarted agent just looks slow."""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal._base.tasks import cancel_and_wait

if TYPE_CHECKING:
    from vicinal.runner._launch.hosts.host_processes import ControlMessage, HostProcesses

# Give up on an agent process after this many restarts, since more are unlikely to help.
MAX_RESTARTS = 20


class HostSupervisor:
    """Supervisor that restarts agent processes (hosts) that a signal has killed. A process that exits by
    itself is not restarted.

    Args:
        hosts: the host processes.
        start_message: returns the start message for (host, restart count).
        warn: called with a message on every restart.
        ended: called with each restart task when it finishes.
        before: awaited with the host's index before the restart.
    """

    def __init__(
        self,
        hosts: HostProcesses,
        start_message: Callable[[int, int], ControlMessage],
        warn: Callable[[str], None],
        ended: Callable[[asyncio.Task[None]], None],
        before: Callable[[int], Awaitable[None]] | None = None,
    ) -> None:
        self._hosts = hosts
        self._start_message = start_message
        self._warn = warn
        self._before = before
        self._ended = ended
        self._restarts: Counter[int] = Counter()
        self._tasks: set[asyncio.Task[None]] = set()

    def schedule_restart(self, host: int, code: int, back: Callable[[], None]) -> bool:
        """Schedule a restart of the agent process ``host`` if a signal killed it. Return whether a restart
        was scheduled.

        ``back`` is called once the host has restarted.
        """
        if code >= 0 or self._restarts[host] >= MAX_RESTARTS:
            return False
        self._restarts[host] += 1
        task = asyncio.create_task(self._restart(host, code, back), name=f"revive-{host}")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        task.add_done_callback(self._ended)
        return True

    async def close(self) -> None:
        """Cancel all pending restarts."""
        await cancel_and_wait(self._tasks)

    async def _restart(self, host: int, code: int, back: Callable[[], None]) -> None:
        agents = self._start_message(host, self._restarts[host])["agents"]
        names = ", ".join([entry["part"]["agent"] for entry in agents][:4])
        subject = f"agent {names}" if len(agents) == 1 else f"the process of agents {names}"
        self._warn(Notice("faults", f"{subject} was killed by signal {-code} and is restarting"))
        if self._before is not None:
            await self._before(host)
        await self._hosts.restart(host)
        # Build the new process's configuration only after the restart. The configuration says whether the run
        # has finished, and that may have changed while the process was down.
        self._hosts.send(host, self._start_message(host, self._restarts[host]))
        back()
