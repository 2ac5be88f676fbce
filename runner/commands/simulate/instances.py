"""What is simulated: small pools of graphs and of workloads on them, each with its run in lockstep.

Families say how they are drawn (``Mechanism.workloads``). A pool is small so that the reference of an instance
is computed once and met by many seeds.
"""

from __future__ import annotations

import hashlib
import random
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.broker import codec
from vicinal.interface import plugins
from vicinal.interface.game import Game
from vicinal.interface.registry import protocol_of
from vicinal.node.protocol import AgentConfig, AgentId, lockstep
from vicinal.runner.judge import simulated_run
from vicinal.runner.virtual.world import World
from vicinal.topologies.generators import agent_ids

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from vicinal.interface.game import Workload
    from vicinal.node.protocol import Say

RUN = "sim"
# Instances of one workload on one topology.
POOL = 6
# Virtual seconds after which a free run is given up in which nothing goes wrong.
CALM_LIMIT = 1000.0


@dataclass(frozen=True)
class Reference:
    """How the instance ends in lockstep; if agents run freely, how it ends when nothing goes wrong.

    Attributes:
        results: agent -> its result; empty if the run failed.
        rounds: until then; in free mode the ticks of the agent that had most.
        words: agent -> a hash of what it says, round by round; comparable within this process. Empty in free
            mode, where it depends on timing.
        broken: promises that not even this run keeps.
        diameter: of the graph.
        seconds: free mode: virtual time until then.
    """

    results: Mapping[AgentId, Any]
    rounds: int
    words: Mapping[AgentId, list[int]]
    broken: list[str]
    diameter: int
    seconds: float = 0.0


@dataclass
class SimulationInstance:
    """Parts, and the protocol that they play.

    Attributes:
        name: tells it from every other one.
        parts: agent -> its part.
        workload: what it was drawn from, and what its results promise.
        protocol: (part, snapshot or None) -> generator.
    """

    name: str
    parts: dict[AgentId, AgentConfig]
    workload: Workload
    protocol: Callable[..., Any] = protocol_of
    _reference: Reference | None = field(default=None, repr=False)
    _words: dict[int, Mapping[AgentId, list[int]]] = field(default_factory=dict, repr=False)

    @property
    def promises(self) -> simulated_run.Check:
        """(parts, results, records) -> broken promises, in words."""
        return self.workload.promises or simulated_run.lawful

    @property
    def free(self) -> bool:
        """Whether its agents run freely."""
        return any(part.free for part in self.parts.values())

    def reference(self) -> Reference:
        """The run in lockstep, or a calm one in free mode; computed once."""
        if self._reference is None:
            self._reference = self._when_calm() if self.free else self._in_lockstep()
        return self._reference

    def words(self, epoch: int) -> Mapping[AgentId, list[int]]:
        """What agents say in lockstep in a later epoch, hashed; computed once."""
        if epoch not in self._words:
            parts = {i: replace(part, epoch=epoch) for i, part in self.parts.items()}
            self._words[epoch] = replace(self, parts=parts, _reference=None, _words={}).reference().words
        return self._words[epoch]

    def _in_lockstep(self) -> Reference:
        words: dict[AgentId, list[int]] = {i: [] for i in self.parts}
        records: list[dict[AgentId, Mapping[str, float]]] = []

        def observe(round_: int, says: Mapping[AgentId, Say]) -> None:
            for i, say in says.items():
                words[i].append(hash_of(say))
            records.append({i: say.record for i, say in says.items() if say.record is not None})

        protocols = {i: self.protocol(part, None) for i, part in self.parts.items()}
        hears = {i: part.hears for i, part in self.parts.items()}
        try:
            end = lockstep.run(protocols, hears, observe)
            broken = list(self.promises(self.parts, end.results, records))
            results, rounds = end.results, end.rounds
        except Exception as error:  # of a protocol that is wrong without any network: a finding
            results, rounds = {}, len(records)
            broken = [f"{type(error).__name__}: {error}"]
        return Reference(results, rounds, words, broken, simulated_run.diameter(self.parts))

    def _when_calm(self) -> Reference:
        world = World(self.parts, self.protocol, seed=0)
        world.start()
        results: dict[AgentId, Any] = {}
        try:
            world.run(CALM_LIMIT)
            results = {i: agent.result for i, agent in world.agents.items()}
            broken = list(self.promises(self.parts, results, []))
        except Exception as error:
            broken = [f"{type(error).__name__}: {error}"]
        ticks = max(agent.round + 1 for agent in world.agents.values())
        return Reference(results, ticks, {}, broken, simulated_run.diameter(self.parts), world.network.now)


def hash_of(say: Say) -> int:
    """Of everything that others can hear of it."""
    return hash(codec.pack((say.kind, say.body, dict(say.to))))


# -- graphs ----------------------------------------------------------------------------------------------


def _both_ways(graph: nx.Graph) -> nx.DiGraph:
    names = agent_ids(graph.number_of_nodes())
    return nx.relabel_nodes(graph, dict(enumerate(names))).to_directed()


def _connected(rng: random.Random, n: int, p: float) -> nx.Graph:
    while True:
        graph = nx.gnp_random_graph(n, p, seed=rng.randrange(2**32))
        if nx.is_connected(graph):
            return graph


def _directed(rng: random.Random) -> nx.DiGraph:
    n = rng.randint(3, 8)
    names = agent_ids(n)
    ring = rng.sample(names, n)
    graph: nx.DiGraph = nx.DiGraph(zip(ring, [*ring[1:], ring[0]], strict=True))
    for _ in range(rng.randint(0, 2 * n)):
        graph.add_edge(*rng.sample(names, 2))
    return graph


TOPOLOGIES: dict[str, Callable[[random.Random], nx.DiGraph]] = {
    "tree-31": lambda rng: _both_ways(nx.full_rary_tree(2, 31)),
    "er-31": lambda rng: _both_ways(_connected(rng, 31, 0.3)),
    "ring-100": lambda rng: _both_ways(nx.cycle_graph(100)),
    "small": lambda rng: _both_ways(_connected(rng, rng.randint(3, 10), rng.uniform(0.3, 0.9))),
    "small-directed": _directed,
}


# -- workloads -------------------------------------------------------------------------------------------


@cache
def known(*, free: bool = False) -> Mapping[str, Workload]:
    """The workloads of all families, by name."""
    every = {name: plugins.family(name).workloads() for name in sorted(plugins.names())}
    mode = "free" if free else "rounds"
    return {name: found[mode] for name, found in every.items() if mode in found}


# A ring of a hundred takes thousands of ticks: half a minute for each of these.
FREE_TOPOLOGIES = ("tree-31", "er-31", "small", "small-directed")

DIRECTED = ("small-directed",)


def ranked(seed: int, names: Iterable[str]) -> list[str]:
    """In the order in which a seed prefers them: a new name takes its fair share of the seeds, and leaves all
    others as they were."""
    return sorted(names, key=lambda name: hashlib.sha256(f"{seed} {name}".encode()).digest(), reverse=True)


def pick(seed: int, names: Iterable[str]) -> str:
    """The one that a seed prefers."""
    return ranked(seed, names)[0]


def workloads(topology: str, *, free: bool = False) -> list[str]:
    """The workloads that can be drawn for a topology, by name."""
    return [name for name, one in known(free=free).items() if one.directed or topology not in DIRECTED]


@lru_cache(maxsize=512)
def instance(topology: str, workload: str, number: int, free: bool = False) -> SimulationInstance:
    """One of the pool; the same for the same arguments."""
    rng = random.Random(f"instance {topology} {workload} {number}{' free' if free else ''}")
    chosen = known(free=free)[workload]
    graph = chosen.graph(TOPOLOGIES[topology](rng))
    rules, utilities = chosen.draw(graph, rng)
    parts = Game(rules, utilities, graph).parts(RUN, record_every=0, tick=chosen.tick)
    what = f"{'free-' if free else ''}{rules.get('primitive', workload)}"
    return SimulationInstance(f"{topology}/{what}/{number}", parts, chosen)
