"""A network for testing protocols in real processes, whose links a test can cut and restore."""

import asyncio
import contextlib
import math
import re
import sys
import tempfile
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

from tests.harness.network import NetworkMembers, ProtocolOf, refuse_async_agent
from vicinal._base.spelling import choose_spelling
from vicinal.interface.errors import ScenarioError
from vicinal.node._user_code.given_code import keep_given_code
from vicinal.node._user_code.importable import assign_import_path, find_import_root
from vicinal.node._user_code.imports import DEFAULT_PROTOCOL, import_object
from vicinal.node._user_code.scripts.copying import copy_script_code
from vicinal.runner._launch.faults.link_cuts import read_cut_links, write_cut_links
from vicinal.topologies._graphs.connectivity import is_strongly_connected
from vicinal.topologies._networks.graph_configs import RUN
from vicinal.topologies.faults import FaultsSection

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.topologies import LoadedScenario


class ProcessNetwork(NetworkMembers):
    """A network whose agents are running in processes. The function ``during`` of ``run_in_processes``
    receives it.

    Attributes:
        progress: graph node -> the agent's latest progress report, with its ``round`` and the measurements
            under ``record``. Agents report about five times per second.
    """

    def __init__(
        self, configs: Mapping[AgentId, AgentConfig], ids: Mapping[Hashable, AgentId] | None, directory: Path
    ) -> None:
        super().__init__(configs, ids)
        self.progress: dict[Any, dict[str, Any]] = {}
        self._nodes = {i: node for node, i in self.ids.items()}
        self._directory = directory
        self._reported = asyncio.Event()

    def update_progress(self, agent: AgentId, report: dict[str, Any]) -> None:
        """Store an agent's progress report."""
        self.progress[self._nodes[agent]] = report
        self._reported.set()

    async def run_beside[T](
        self, run: Coroutine[object, object, T], during: Callable[[ProcessNetwork], Awaitable[None]]
    ) -> T:
        """Await ``run``, and call ``during`` once every agent has reported. An error in either ends both."""

        async def script() -> None:
            await self.run_until(lambda: len(self.progress) == len(self.configs), math.inf)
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
            (i, j)
            for i in self.configs
            for j in self.configs[i].in_neighbours
            if group_of.get(i) != group_of.get(j)
        )

    def cut(self, first: Hashable, second: Hashable) -> None:
        """Drop all messages between two neighbours, in both directions, until ``heal``.

        Raises:
            ValueError: if the agents are not neighbours.
        """
        self._add_cuts([self._find_link(first, second)])

    def heal(self) -> None:
        """Undo every ``partition`` and ``cut``. Faults from the ``faults`` table keep their schedule."""
        write_cut_links(self._directory, [])

    def _add_cuts(self, links: Iterable[tuple[AgentId, AgentId]]) -> None:
        added = ((min(link), max(link)) for link in links)
        write_cut_links(self._directory, list({*read_cut_links(self._directory), *added}))


async def run_in_processes(
    configs: Mapping[AgentId, AgentConfig],
    protocol: str | ProtocolOf,
    *,
    faults: FaultsSection | Mapping[str, Any] | None = None,
    during: Callable[[ProcessNetwork], Awaitable[None]] | None = None,
    ids: Mapping[Hashable, AgentId] | None = None,
    private: Mapping[Any, Any] | None = None,
) -> dict[AgentId, dict[str, Any]]:
    """Run a protocol with one operating-system process per agent over an embedded broker.

    Args:
        configs: configurations from ``parts_of``; at least two agents.
        protocol: a function, or its name as ``module:function``. A closure or a script's function is copied.
        faults: a ``FaultsSection`` table or the equivalent dict, which names agents by id.
        during: an ``async def`` function that is called with the ``ProcessNetwork`` once every agent has
            reported, to partition, cut and heal it. If it raises, the run ends with that exception.
        ids: graph node -> agent id, for ``during``. By default the nodes are the ids.
        private: the inputs of all agents, which the copy of a script must not reach.
    Returns:
        Agent id -> its final report. ``["result"]`` is the protocol's return value as JSON data: dataclasses
            become dicts, and tuples and arrays become lists.
    Raises:
        RunFailed: naming the agent and the cause. All processes have exited by then.
        AssertionError: if the agents finish before ``during`` does.
    """
    from vicinal.runner._launch.broker_run import LaunchSettings, run_processes

    # Look only at modules that are loaded already. The agents report a name that cannot be imported.
    if not isinstance(protocol, str) or protocol.partition(":")[0] in sys.modules:
        with contextlib.suppress(ValueError):
            refuse_async_agent(import_object(protocol) if isinstance(protocol, str) else protocol)
    with keep_given_code():
        target = assign_import_path(protocol)
        script = copy_script_code([target], [configs, private])
        root = None if isinstance(protocol, str) else find_import_root(target)
        folders = sys.path if root is None or str(root) in sys.path else [*sys.path, str(root)]
        loaded = _load_placeholder(_describe_network(configs, target, faults))
    with tempfile.TemporaryDirectory() as directory:
        network = ProcessNetwork(configs, ids, Path(directory))
        settings = LaunchSettings(
            None,
            None,
            Path(directory),
            network.update_progress,
            lambda text: None,
            protocol=target,
            import_path=tuple(folders),
            script=script,
        )
        unrecorded_configs = {name: replace(config, record_every=0) for name, config in configs.items()}
        running = run_processes(loaded, unrecorded_configs, RUN, settings)
        reports, _, _ = await (running if during is None else network.run_beside(running, during))
    return reports


def _load_placeholder(overrides: Mapping[str, object]) -> LoadedScenario:
    """Return a scenario for the launcher. Only its graph and its broker, recovery and fault settings are
    used, because the agents' configurations are passed separately.

    Raises:
        ScenarioError: without the placeholder's file and options, which the user did not name.
    """
    from vicinal.topologies import load_scenario

    try:
        return load_scenario("ring-12", overrides)
    except ScenarioError as error:
        origin = choose_spelling(command="--set [^)]*", python="overrides=")
        text = re.sub(rf"^.*?ring-12\.toml: | \(from {origin}\)", "", str(error), flags=re.MULTILINE)
        raise ScenarioError(text) from None


def _describe_network(
    configs: Mapping[AgentId, AgentConfig], function: str, faults: FaultsSection | Mapping[str, Any] | None
) -> dict[str, object]:
    """Return the overrides that give a scenario these agents' graph, and these faults."""
    directed = any(config.in_neighbours != config.out_neighbours for config in configs.values())
    edges = [[j, i] for i, config in configs.items() for j in config.in_neighbours if directed or i < j]
    overrides: dict[str, object] = {
        "topology": {"nodes": list(configs), "edges": edges, "directed": directed},
        "record.every": 0,
    }
    is_connected = is_strongly_connected(
        nx.DiGraph({i: config.in_neighbours for i, config in configs.items()})
    )
    if len(configs) == 2 or not is_connected:  # the placeholder's mechanism needs three connected agents
        overrides["mechanism"] = {"agent": DEFAULT_PROTOCOL if is_connected else function}
        overrides["environment"] = {}
    if faults is not None:
        first = next(iter(configs.values()))
        table = FaultsSection.model_validate(faults) if isinstance(faults, Mapping) else faults
        overrides["faults"] = table.model_dump(mode="json", exclude_unset=True)
        overrides["synchrony.mode"] = "free" if first.free else "rounds"
        overrides["recovery.on_down"] = first.on_down
    return overrides
