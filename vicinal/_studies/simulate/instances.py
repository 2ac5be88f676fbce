"""Generate the problem instances to simulate. Each has a graph and a random problem for one mechanism. A
fault-free run of the instance is the reference for runs with faults.

Mechanisms define how to sample workloads (``Mechanism.workloads``). The pools are small so that many seeds
can reuse each reference run.
"""

import hashlib
import json
import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal._results.judge import simulated_run
from vicinal._studies.simulate.scenario_verdict import add_judge, explain_failed_run
from vicinal.broker import codec
from vicinal.interface import plugins
from vicinal.interface.game import Game
from vicinal.interface.registry import protocol_of
from vicinal.node.protocol import AgentConfig, AgentId, lockstep
from vicinal.node.protocol._rules.stopping import list_returning_peers
from vicinal.node.protocol._rules.wire_format import wire_format_of
from vicinal.node.protocol._stepping.lockstep_wire import LockstepWire
from vicinal.node.protocol.block import BlockMessages, step_protocols_in_turn
from vicinal.node.protocol.errors import ComponentTooSmall
from vicinal.runner._virtual.simulated_agents import SimulatedWorld
from vicinal.topologies._graphs.generators import numbered_agent_ids
from vicinal.topologies.scenario import resolve_scenario

if TYPE_CHECKING:
    from vicinal.interface.game import Workload
    from vicinal.node.protocol import Say
    from vicinal.topologies import LoadedScenario

RUN_ID = "sim"
# The number of different random problem instances for each mechanism and topology.
INSTANCES_PER_TOPOLOGY = 6
# Virtual seconds after which a fault-free asynchronous run is abandoned.
FAULT_FREE_TIME_LIMIT = 1000.0


@dataclass(frozen=True)
class ReferenceRun:
    """The outcome of a fault-free run, against which runs with faults are compared. Round-based protocols run
    without a network (in lockstep); asynchronous ones run on the simulated network.

    Attributes:
        results: each agent's result; empty if the run failed.
        rounds: the number of rounds, or the largest tick count in asynchronous mode.
        words: a hash of each agent's messages in each round, valid only within this process. Empty in
            asynchronous mode, where messages depend on timing.
        broken: the guarantees that even this fault-free run violates.
        diameter: the graph's diameter.
        seconds: the virtual duration of an asynchronous run.
        stranded: the reason, if the run ended with ``ComponentTooSmall``.
    """

    results: Mapping[AgentId, Any]
    rounds: int
    words: Mapping[AgentId, list[int]]
    broken: list[str]
    diameter: int
    seconds: float = 0.0
    stranded: str | None = field(default=None, repr=False, kw_only=True)

    def count_rounds(self, agent: AgentId) -> int:
        """Return one agent's synchronous rounds. On a network, returning without a message counts as one."""
        return max(len(self.words[agent]), 1)


@dataclass
class SimulationInstance:
    """A set of agent configurations and the protocol that the agents run.

    Attributes:
        name: a unique name.
        configs: each agent's configuration.
        workload: the workload that the instance was sampled from, which defines its guarantees.
        protocol: a generator function that takes a configuration and an optional snapshot.
        scenario: the user's scenario, if the instance has all agents of one.
        drawn_scenario: the text of a scenario file, if the workload has drawn one.
    """

    name: str
    configs: dict[AgentId, AgentConfig]
    workload: Workload
    protocol: Callable[..., Any] = protocol_of
    _reference: ReferenceRun | None = field(default=None, repr=False)
    _hashes_by_epoch: dict[int, Mapping[AgentId, list[int]]] = field(default_factory=dict, repr=False)
    scenario: LoadedScenario | None = field(default=None, repr=False, kw_only=True)
    drawn_scenario: str | None = field(default=None, repr=False, kw_only=True)

    @property
    def guarantee_check(self) -> simulated_run.GuaranteeCheck:
        """The function that checks a run against the mechanism's guarantees. It takes the agents'
        configurations, results and telemetry, and describes each violated guarantee.
        """
        return self.workload.promises or simulated_run.find_result_errors

    @property
    def is_asynchronous(self) -> bool:
        """Whether the agents run asynchronously."""
        return any(config.free for config in self.configs.values())

    def reference_run(self) -> ReferenceRun:
        """Return the fault-free reference run, computing it on first use."""
        if self._reference is None:
            self._reference = (
                self._run_async_reference() if self.is_asynchronous else self._run_lockstep_reference()
            )
        return self._reference

    def message_hashes(self, epoch: int) -> Mapping[AgentId, list[int]]:
        """Return the hashes of the messages that each agent sends in a fault-free run.

        The messages may depend on ``epoch``, which increases each time the agents restart the computation.
        The result is cached.
        """
        if epoch not in self._hashes_by_epoch:
            configs = {i: replace(config, epoch=epoch) for i, config in self.configs.items()}
            restarted = SimulationInstance(self.name, configs, self.workload, self.protocol)
            self._hashes_by_epoch[epoch] = restarted.reference_run().words
        return self._hashes_by_epoch[epoch]

    def _list_errors(
        self, results: Mapping[AgentId, Any], records: simulated_run.MeasurementRounds
    ) -> list[str]:
        """Return what is wrong with the results of the fault-free run."""
        errors = list(self.guarantee_check(self.configs, results, records))
        if self.scenario is not None:
            reasons = explain_failed_run(self.scenario, self.configs, results, len(records))
            errors += [reason for reason in reasons if reason not in errors]
        return errors

    def _run_lockstep_reference(self) -> ReferenceRun:
        hashes: dict[AgentId, list[int]] = {i: [] for i in self.configs}
        records: list[dict[AgentId, Mapping[str, float]]] = []

        def observe(round_: int, messages: BlockMessages) -> None:
            sent = messages.says
            for i, message in sent.items():
                hashes[i].append(hash_message(message))
            records.append({i: message.record for i, message in sent.items() if message.record is not None})

        protocols = {i: self.protocol(config, None) for i, config in self.configs.items()}
        in_neighbours = {i: config.in_neighbours for i, config in self.configs.items()}
        # The runs that are compared with this one get decoded messages.
        is_user_protocol = any(config._is_user_protocol for config in self.configs.values())
        wire = LockstepWire(self.configs) if is_user_protocol else None
        wire_format = wire_format_of(next(iter(self.configs.values())))
        stranded = None
        try:
            end = lockstep.run_block(
                step_protocols_in_turn(
                    protocols,
                    in_neighbours,
                    validate=True,
                    wire=wire_format,
                    codec=wire,
                    peers=list_returning_peers(self.configs),
                ),
                observe,
            )
            broken = self._list_errors(end.results, records)
            results, rounds = end.results, end.rounds
        except Exception as error:  # report any exception in the fault-free run as a violated guarantee
            results, rounds = {}, len(records)
            broken = [f"{type(error).__name__}: {error}"]
            stranded = str(error) if isinstance(error, ComponentTooSmall) else None
        diameter = simulated_run.graph_diameter(self.configs)
        return ReferenceRun(results, rounds, hashes, broken, diameter, stranded=stranded)

    def _run_async_reference(self) -> ReferenceRun:
        world = SimulatedWorld(self.configs, self.protocol, seed=0)
        world.start()
        results: dict[AgentId, Any] = {}
        try:
            world.run(FAULT_FREE_TIME_LIMIT)
            results = {i: agent.result for i, agent in world.agents.items()}
            broken = self._list_errors(results, [])
        except Exception as error:
            broken = [f"{type(error).__name__}: {error}"]
        ticks = max(agent.round + 1 for agent in world.agents.values())
        return ReferenceRun(
            results, ticks, {}, broken, simulated_run.graph_diameter(self.configs), world.network.now
        )


def hash_message(say: Say) -> int:
    """Hash the transmitted fields of a message."""
    return hash(codec.pack((say.kind, say.body, dict(say.to)), typed_arrays=True))


# -- graphs ----------------------------------------------------------------------------------------------


def _bidirectional(graph: nx.Graph) -> nx.DiGraph:
    names = numbered_agent_ids(graph.number_of_nodes())
    return nx.relabel_nodes(graph, dict(enumerate(names))).to_directed()


def _random_connected_graph(rng: random.Random, n: int, p: float) -> nx.Graph:
    while True:
        graph = nx.gnp_random_graph(n, p, seed=rng.randrange(2**32))
        if nx.is_connected(graph):
            return graph


def _random_directed_graph(rng: random.Random) -> nx.DiGraph:
    n = rng.randint(3, 8)
    names = numbered_agent_ids(n)
    ring = rng.sample(names, n)
    graph: nx.DiGraph = nx.DiGraph(zip(ring, [*ring[1:], ring[0]], strict=True))
    for _ in range(rng.randint(0, 2 * n)):
        graph.add_edge(*rng.sample(names, 2))
    return graph


TOPOLOGIES: dict[str, Callable[[random.Random], nx.DiGraph]] = {
    "tree-31": lambda rng: _bidirectional(nx.full_rary_tree(2, 31)),
    "er-31": lambda rng: _bidirectional(_random_connected_graph(rng, 31, 0.3)),
    "ring-100": lambda rng: _bidirectional(nx.cycle_graph(100)),
    "small": lambda rng: _bidirectional(
        _random_connected_graph(rng, rng.randint(3, 10), rng.uniform(0.3, 0.9))
    ),
    "small-directed": _random_directed_graph,
}


# -- workloads -------------------------------------------------------------------------------------------


@cache
def workloads_by_mechanism(*, free: bool = False) -> Mapping[str, Workload]:
    """Return each mechanism's workload (its generator of random problems), by mechanism name. ``free``
    selects the workloads for asynchronous mode instead of those for synchronous rounds.
    """
    by_mechanism = {
        name: plugins.load_mechanism(name).workloads() for name in sorted(plugins.mechanism_names())
    }
    mode = "free" if free else "rounds"
    return {name: workloads[mode] for name, workloads in by_mechanism.items() if mode in workloads}


# The topologies for asynchronous runs. The ring of 100 agents is omitted, because an asynchronous run on it
# takes thousands of steps, or half a minute.
ASYNC_TOPOLOGIES = ("tree-31", "er-31", "small", "small-directed")

DIRECTED_TOPOLOGIES = ("small-directed",)


def shuffle_by_seed(seed: int, names: Iterable[str]) -> list[str]:
    """Order names pseudo-randomly for a seed, by rendezvous hashing.

    Adding a name gives it an equal share of the seeds without changing the choice for any other seed.
    """
    return sorted(names, key=lambda name: hashlib.sha256(f"{seed} {name}".encode()).digest(), reverse=True)


def choose_by_seed(seed: int, names: Iterable[str]) -> str:
    """Choose one of ``names`` pseudo-randomly for this seed: the first in the order given by
    ``shuffle_by_seed``.
    """
    return shuffle_by_seed(seed, names)[0]


def mechanisms_for_topology(topology: str, *, free: bool = False) -> list[str]:
    """Return the names of the mechanisms that can be simulated on a topology. Some cannot use directed
    graphs.
    """
    return [
        name
        for name, workload in workloads_by_mechanism(free=free).items()
        if workload.directed or topology not in DIRECTED_TOPOLOGIES
    ]


@lru_cache(maxsize=512)
def build_instance(topology: str, workload: str, number: int, free: bool = False) -> SimulationInstance:
    """Build a random problem instance for a topology and the mechanism named by ``workload``. The same
    arguments always give the same instance.
    """
    rng = random.Random(f"instance {topology} {workload} {number}{' free' if free else ''}")
    selected_workload = workloads_by_mechanism(free=free)[workload]
    graph = selected_workload.graph(TOPOLOGIES[topology](rng))
    drawn = selected_workload.draw(graph, rng)
    prefix = f"{topology}/{'free-' if free else ''}"
    if isinstance(drawn, tuple):
        rules, utilities = drawn
        configs = Game(rules, utilities, graph).parts(RUN_ID, record_every=0, tick=selected_workload.tick)
        return SimulationInstance(
            f"{prefix}{rules.get('primitive', workload)}/{number}", configs, selected_workload
        )
    synchrony = {"synchrony": {"mode": "free", "tick": selected_workload.tick}} if free else {}
    text = json.dumps({"topology": _write_topology(graph), **drawn, **synchrony}, indent=2)
    loaded = resolve_scenario(Path(f"{workload}.json"), text, json.loads(text), {})
    configs = {i: replace(config, record_every=0) for i, config in loaded.parts(RUN_ID).items()}
    judged_workload = add_judge(selected_workload, loaded)
    return SimulationInstance(f"{prefix}{workload}/{number}", configs, judged_workload, drawn_scenario=text)


def _write_topology(graph: nx.DiGraph) -> dict[str, Any]:
    """Return the section ``[topology]``, whose arrows point from the sender to the receiver."""
    if all(graph.has_edge(j, i) for i, j in graph.edges):
        return {"edges": sorted((i, j) for i, j in graph.edges if i < j)}
    return {"directed": True, "edges": sorted((j, i) for i, j in graph.edges)}
