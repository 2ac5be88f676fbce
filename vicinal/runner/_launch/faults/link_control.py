"""Cut and restore the links of a test network while its agents run in processes."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, TypeVar

from vicinal.topologies._loading.node_names import find_agent_id, number_groups

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.runner._launch.faults.link_cuts import CutsWatcher

T = TypeVar("T")


class NetworkMembers:
    """The agents of a test network, and the validation of faults that name them.

    Args:
        parts: the agents' configurations.
        ids: graph node -> agent id. By default the nodes are the ids.
    """

    def __init__(self, parts: Mapping[AgentId, AgentConfig], ids: Mapping[Hashable, AgentId] | None) -> None:
        self.parts = dict(parts)
        self.ids: dict[Hashable, AgentId] = {i: i for i in parts} if ids is None else dict(ids)

    def _find_id(self, agent: Hashable) -> AgentId:
        """Return an agent's id, given either its node in the user's graph or the id itself."""
        return find_agent_id(agent, self.ids, self.parts)

    def _find_link(self, first: Hashable, second: Hashable) -> tuple[AgentId, AgentId]:
        """Return the ids of two neighbours."""
        i, j = self._find_id(first), self._find_id(second)
        if j not in (*self.parts[i].hears, *self.parts[i].heard_by):
            raise ValueError(f"cut: agents {first!r} and {second!r} are not neighbours")
        return i, j

    def _number_groups(self, groups: Iterable[Iterable[Hashable]]) -> dict[AgentId, int]:
        """Return the number of each listed agent's group in a partition."""
        return number_groups(groups, self.ids, self.parts)


class ProcessNetwork(NetworkMembers):
    """A network whose agents are running in processes. The function ``during`` of ``run_in_processes``
    receives it.

    Attributes:
        progress: graph node -> the agent's latest progress report, with its ``round`` and the measurements
            under ``record``. Agents report about five times per second.
    """

    def __init__(self, parts: Mapping[AgentId, AgentConfig], ids: Mapping[Hashable, AgentId] | None) -> None:
        super().__init__(parts, ids)
        self.progress: dict[Any, dict[str, Any]] = {}
        self._nodes = {i: node for node, i in self.ids.items()}
        self._cuts: asyncio.Future[CutsWatcher] = asyncio.get_running_loop().create_future()
        self._reported = asyncio.Event()

    def attach(self, cuts: CutsWatcher) -> None:
        """Receive the object through which the launcher forwards cuts to the agents."""
        self._cuts.set_result(cuts)

    def update_progress(self, agent: AgentId, report: dict[str, Any]) -> None:
        """Store an agent's progress report."""
        self.progress[self._nodes[agent]] = report
        self._reported.set()

    async def run_beside(
        self, run: Coroutine[object, object, T], during: Callable[[ProcessNetwork], Awaitable[None]]
    ) -> T:
        """Await ``run``, and call ``during`` once every agent has reported. An error in either ends both."""

        async def script() -> None:
            await self.run_until(lambda: len(self.progress) == len(self.parts), math.inf)
            await during(self)

        running, scripted = asyncio.create_task(run), asyncio.create_task(script())
        try:
            await asyncio.wait({running, scripted}, return_when=asyncio.FIRST_COMPLETED)
            if not scripted.done():
                running.result()
                raise AssertionError("the agents finished before `during` did; let them run longer")
            scripted.result()
            return await running
        finally:
            running.cancel()
            scripted.cancel()
            await asyncio.wait({running, scripted})

    async def run_until(self, condition: Callable[[], bool], limit: float = 60.0) -> None:
        """Wait until the condition holds. It is evaluated after every progress report.

        Raises:
            TimeoutError: if it does not hold within ``limit`` seconds.
        """
        async with asyncio.timeout(limit if limit < math.inf else None):
            while not condition():
                self._reported.clear()
                await self._reported.wait()

    def partition(self, *groups: Iterable[Hashable]) -> None:
        """Drop all messages between these groups of agents until ``heal``. The agents that are not listed
        form one more group.

        Raises:
            ValueError: if an agent is unknown or listed twice, or all agents are in one group.
        """
        group_of = self._number_groups(groups)
        self._add_cuts(
            (i, j) for i in self.parts for j in self.parts[i].hears if group_of.get(i) != group_of.get(j)
        )

    def cut(self, first: Hashable, second: Hashable) -> None:
        """Drop all messages between two neighbours, in both directions, until ``heal``.

        Raises:
            ValueError: if the agents are not neighbours.
        """
        self._add_cuts([self._find_link(first, second)])

    def heal(self) -> None:
        """Undo every ``partition`` and ``cut``. Faults from the ``faults`` table keep their schedule."""
        self._cuts.result().replace_cuts([])

    def _add_cuts(self, links: Iterable[tuple[AgentId, AgentId]]) -> None:
        cuts = self._cuts.result()
        cuts.replace_cuts(sorted({*cuts.links, *((min(link), max(link)) for link in links)}))
