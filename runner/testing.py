"""Networks for tests of protocols: virtual, with faults and a clock to travel by; or of real processes.

The fixtures of ``vicinal.runner.pytest_plugin`` hand these out. A protocol under test is a function of a Part
and a snapshot (or None) that returns a generator; see docs/protocol.md.
"""

from __future__ import annotations

import json
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.broker import codec, topics
from vicinal.interface._importable import find_root, name_object
from vicinal.interface.errors import ScenarioError
from vicinal.interface.game import Game
from vicinal.node.driver.agent import SNAPSHOT_EVERY
from vicinal.node.driver.liveness import GRACE
from vicinal.node.driver.store import MemoryStore
from vicinal.node.protocol import AgentConfig, AgentId, lockstep
from vicinal.node.protocol._resumable import add_resume
from vicinal.node.protocol.plain import plain
from vicinal.runner.virtual.link_faults import fate_of, slowed
from vicinal.runner.virtual.world import World
from vicinal.topologies.faults import Faults, schedule
from vicinal.topologies.files.naming import agent_ids
from vicinal.topologies.from_python import _graph

if TYPE_CHECKING:
    from collections.abc import Hashable, Sequence

    from vicinal.broker.transport import OnMessage
    from vicinal.broker.virtual import Fate, VirtualClient
    from vicinal.node.driver.agent import Agent
    from vicinal.node.driver.store import Store
    from vicinal.topologies.faults import AnyEvent

RUN = "test"
# Seconds between two ticks of an agent that runs freely, unless a test says otherwise.
TICK = 0.05
Edge = tuple[str, str]
ProtocolOf = Callable[..., Any]


def _read_graph(source: Any, directed: bool) -> tuple[nx.DiGraph, dict[Hashable, AgentId]]:
    """Return any graph that ``vicinal.run`` takes as a directed graph, and the agent id of each node."""
    try:
        if directed and not isinstance(source, nx.Graph):
            source = nx.DiGraph(source)
        graph = _graph(source).to_directed()
    except (ScenarioError, nx.NetworkXError):
        raise ValueError(
            f"edges: got {source!r:.100}; expected a networkx graph, a dict of neighbours or a list of edges"
        ) from None
    names = Counter(map(str, graph))
    if twice := [name for name, count in names.items() if count > 1]:
        raise ValueError(f"edges: two nodes are both named {twice[0]!r}; rename one of them")
    ids = agent_ids(names)
    return graph, {node: ids[str(node)] for node in graph}


def parts_of(
    edges: Any,
    *,
    directed: bool = False,
    contract: Mapping[str, Any] | None = None,
    private: Mapping[Any, Any] | None = None,
    synchrony: str = "rounds",
    tick: float = TICK,
    on_down: str = "wait",
    grace: float = GRACE,
    rules: Mapping[str, Any] | None = None,
) -> dict[AgentId, AgentConfig]:
    """Everybody's part, for a graph.

    Args:
        edges: pairs of agents; (i, j) means that i listens to j and, unless ``directed``, j to i.
        directed: whether edges have one direction.
        contract: the public rules, ``part.contract`` of every agent.
        private: agent -> its ``part.utility``.
        synchrony: ``rounds`` or ``free``.
        tick: free mode: seconds between two ticks of an agent.
        on_down: what to do about a neighbour that is down: ``wait`` or ``continue`` without it.
        grace: seconds for which it must seem away to be down.
    Raises:
        ValueError: for a synchrony, or something to do, that there is not.
    """
    if on_down not in ("wait", "continue"):
        raise ValueError(f"on_down {on_down!r}: expected 'wait' or 'continue'")
    if synchrony not in ("rounds", "free"):
        raise ValueError(f"synchrony {synchrony!r}: expected 'rounds' or 'free'")
    if rules is not None and contract is not None:
        raise ValueError("rules and contract are two names for one argument; pass only rules")
    graph, ids = _read_graph(edges, directed)
    given = {} if private is None else private
    inputs = {i: given.get(node, given.get(i, {})) for node, i in ids.items()}
    own = {i: dict(value) if isinstance(value, Mapping) else value for i, value in inputs.items()}
    game = Game(dict(rules or contract or {}), {i: {} for i in own}, nx.relabel_nodes(graph, ids))
    ticks = tick if synchrony == "free" else None
    configs = game.parts(RUN, tick=ticks, on_down=on_down, grace=grace)
    return {i: replace(config, utility=own[i]) for i, config in configs.items()}


@dataclass(frozen=True, slots=True)
class Delivery:
    """One message that an agent took in.

    Attributes:
        time: virtual seconds.
        src, dst: sender and reader.
        round, kind: of the protocol; round -1 and kind ``status`` for a status, or what was wrong with it.
    """

    time: float
    src: AgentId
    dst: AgentId
    round: int
    kind: str


_topic = lru_cache(maxsize=4096)(topics.Topic.parse)


@lru_cache(maxsize=128)  # one payload reaches every listener
def _heads(payload: bytes) -> tuple[tuple[int, str], ...]:
    """Round and kind of the messages in it, or -1 and what is wrong with it."""
    try:
        return tuple((message.round, message.kind) for message in codec.decode_all(payload)[0])
    except codec.Malformed as error:
        return ((-1, error.kind),)


@dataclass(slots=True)
class Trace:
    """All that happened in a virtual network, in order.

    Attributes:
        deliveries: messages that agents took in, duplicates and all.
        faults: (time, what) of every fault that struck.
    """

    deliveries: list[Delivery] = field(default_factory=list)
    faults: list[tuple[float, str]] = field(default_factory=list)
    _newest: dict[AgentId, int] = field(default_factory=dict)

    def delivered(self, now: float, dst: AgentId, topic: str, payload: bytes) -> None:
        """See ``vicinal.runner.virtual.simulated_agent.Watcher``."""
        where = _topic(topic)
        for round_, kind in ((-1, "status"),) if where.channel == topics.STATUS else _heads(payload):
            self.deliveries.append(Delivery(now, where.src, dst, round_, kind))

    def stepped(self, now: float, agent: Agent) -> None:
        """See ``vicinal.runner.virtual.simulated_agent.Watcher``."""
        self._newest[agent.id] = agent.round

    def happened(self, now: float, what: str) -> None:
        """See ``vicinal.runner.virtual.simulated_agent.Watcher``."""
        self.faults.append((now, what))

    def assert_only_along(self, parts: Mapping[AgentId, AgentConfig]) -> None:
        """No message crossed a pair of agents that are not neighbours.

        Raises:
            AssertionError: naming the message.
        """
        for d in self.deliveries:
            part = parts[d.dst]
            assert d.src in (*part.hears, *part.heard_by, d.dst), f"{d} crossed a non-edge"

    def assert_kinds(self, *expected: str) -> None:
        """The message kinds came in this order, each for at least a round.

        Raises:
            AssertionError: with the order that was seen.
        """
        seen: list[str] = []
        for d in sorted((d for d in self.deliveries if d.round >= 0), key=lambda d: d.round):
            if d.kind not in seen:
                seen.append(d.kind)
        assert seen == list(expected), f"message kinds came in the order {seen}, expected {list(expected)}"


class Network:
    """Agents over a seeded virtual network.

    Args:
        parts: as ``parts_of`` makes them.
        protocol: called with a part and a snapshot or None, makes an agent's protocol.
        seed: of delays and faults.
        faults: a ``Faults`` table, or its content as a dict; None: every message arrives once, somewhat late.
        durable: whether agents have a store that survives their crashes.
        fate: how each delivery fares, in place of what ``faults`` say of messages: a
        ``vicinal.broker.virtual.Fate``. store: called with an agent's id, makes its store; None: one in
        memory, if ``durable``. snapshot_every: rounds between two snapshots.

    Attributes:
        trace: what has happened so far.
        world: the simulation underneath, for what is not offered here.
    """

    def __init__(
        self,
        parts: Mapping[AgentId, AgentConfig],
        protocol: ProtocolOf,
        seed: int = 0,
        faults: Faults | Mapping[str, Any] | None = None,
        *,
        durable: bool = True,
        fate: Fate | None = None,
        store: Callable[[AgentId], Store] | None = None,
        snapshot_every: int = SNAPSHOT_EVERY,
        ids: Mapping[Hashable, AgentId] | None = None,
    ) -> None:
        protocol = add_resume(protocol)
        self.ids: dict[Hashable, AgentId] = {i: i for i in parts} if ids is None else dict(ids)
        self._nodes: dict[AgentId, Any] = {i: node for node, i in self.ids.items()}
        self.parts, self.protocol, self.trace = dict(parts), protocol, Trace()
        table = Faults.model_validate(faults) if isinstance(faults, Mapping) else faults
        free = any(part.free for part in self.parts.values())
        links = [(i, j) for i, part in self.parts.items() for j in part.hears]
        events: Sequence[AnyEvent] = () if table is None else schedule(table, list(self.parts), links, seed)
        self.world = World(
            self.parts if table is None else slowed(self.parts, table),
            protocol,
            seed,
            fate=fate if fate is not None or table is None else fate_of(table, events, free=free),
            store=(store or (lambda name: MemoryStore())) if durable else None,
            snapshot_every=snapshot_every,
            watcher=self.trace,
        )
        self.world.start(events)

    @property
    def now(self) -> float:
        """Virtual seconds since the start."""
        return self.world.network.now

    @property
    def agents(self) -> dict[AgentId, Agent]:
        """The drivers of the agents that are alive."""
        return self.world.agents

    @property
    def rejected(self) -> Counter[str]:
        """What the agents that are alive have dropped, by kind."""
        return sum((agent.rejected for agent in self.agents.values()), Counter())

    def advance(self, seconds: float) -> None:
        """Travel in time."""
        until = self.now + seconds
        reached = [False]
        self.world.network.call_later(seconds, lambda: reached.__setitem__(0, True))
        self.world.run(until + 1.0, lambda: reached[0])

    def run_until(self, condition: Callable[[], bool], limit: float = 1000.0) -> None:
        """Let time pass until the condition holds.

        Raises:
            vicinal.broker.virtual.Stalled: if it does not within ``limit`` virtual seconds from now.
        """
        self.world.run(self.now + limit, condition)

    def run(self, limit: float = 10_000.0) -> dict[Any, Any]:
        """Until every agent has left; what their protocols returned.

        Raises:
            vicinal.broker.virtual.Stalled: if that takes longer than ``limit`` virtual seconds from now.
        """
        self.world.run(self.now + limit)
        return {self._nodes[name]: agent.result for name, agent in self.agents.items()}

    def call_later(self, seconds: float, action: Callable[[], None]) -> None:
        """Do something when so many seconds have passed."""
        self.world.network.call_later(seconds, action)

    def kill(self, agent: Hashable, down: float = 1.0, *, forget: bool = False) -> None:
        """Kill an agent now; it comes back after ``down`` seconds, never if that is infinite, with its store
        or without."""
        self.world.kill(self._find_id(agent), down, forget=forget)

    def leave(self, agent: Hashable) -> None:
        """Let an agent leave for good."""
        self.world.leave(self._find_id(agent))

    def client(self, name: str, on_message: OnMessage = lambda topic, payload: None) -> VirtualClient:
        """A client that is none of the agents: to listen, or to disturb. Permissions do not bind it."""
        return self.world.network.connect(name, on_message)

    def pause(self, agent: Hashable, seconds: float) -> None:
        """Let an agent stand still."""
        self.world.pause(self._find_id(agent), seconds)

    def _find_id(self, agent: Hashable) -> AgentId:
        """Return the id of an agent that is given by its node or by its id."""
        if agent in self.ids:
            return self.ids[agent]
        if agent not in self.parts:
            raise ValueError(f"agent {agent!r} is not in the graph; expected one of {list(self.ids)!r:.200}")
        return str(agent)

    def lockstep(self) -> lockstep.LockstepResult:
        """The sequential simulation of the same agents: what a run must equal, bit for bit."""
        ended = lockstep.run(
            {name: self.protocol(part, None) for name, part in self.parts.items()},
            {name: part.hears for name, part in self.parts.items()},
        )
        return replace(ended, results={self._nodes[name]: result for name, result in ended.results.items()})

    def assert_equals_lockstep(self) -> None:
        """Every agent has returned what it returns in the sequential simulation, in the same round.

        Raises:
            AssertionError: naming the first agent that has not.
        """
        expected = self.lockstep()
        for name in self.parts:
            agent, result = self.agents[name], expected.results[self._nodes[name]]
            assert _equal(agent.result, result), f"{name} returned {agent.result!r}, in lockstep {result!r}"
            assert agent.round + 1 == expected.rounds, f"{name} ended in round {agent.round}"


def _equal(first: Any, second: Any) -> bool:
    """Compare two results exactly, including results that contain arrays."""
    try:
        return bool(first == second)
    except ValueError:  # a comparison of arrays has no single truth value
        one, other = (json.dumps(plain(x), default=lambda array: array.tolist()) for x in (first, second))
        return one == other


async def run_in_processes(
    parts: Mapping[AgentId, AgentConfig],
    protocol: str | ProtocolOf,
    *,
    hosts: int | None = None,
    overrides: Sequence[str] = (),
) -> dict[AgentId, dict[str, Any]]:
    """Run a protocol with one operating-system process per agent over an embedded broker.

    Args:
        parts: as ``parts_of`` makes them; at least three agents on a connected graph.
        protocol: ``module:function``, importable in a new process; its result must be a dataclass.
        hosts: processes that carry the agents between them; None: one each.
        overrides: ``dotted.key=value`` for the sections broker and recovery.
    Returns:
        agent -> its account; ``["result"]`` is what its protocol returned, as a dict.
    Raises:
        RunFailed: naming the agent and the cause. Every process has ended then, too.
    """
    from vicinal.runner.launch.launch import Settings, run_processes
    from vicinal.topologies import load_scenario

    target = protocol if isinstance(protocol, str) else name_object(protocol)
    root = None if isinstance(protocol, str) else find_root(target)
    folders = sys.path if root is None or str(root) in sys.path else [*sys.path, str(root)]
    edges = [[i, j] for i, part in parts.items() for j in part.hears]
    topology = f"{{nodes={list(parts)}, edges={edges}, directed=true}}"
    # The scenario lends its sections broker and recovery; what is played comes from the parts.
    loaded = load_scenario("ring-12", [f"topology={topology}", "record.every=0", *overrides])
    with tempfile.TemporaryDirectory() as directory:
        settings = Settings(
            hosts,
            None,
            Path(directory),
            lambda agent, info: None,
            lambda text: None,
            protocol=target,
            import_path=tuple(folders),
        )
        fresh = {name: replace(part, record_every=0) for name, part in parts.items()}
        reports, _, _ = await run_processes(loaded, fresh, RUN, settings)
    return reports
