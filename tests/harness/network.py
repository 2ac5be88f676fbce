"""A network for testing protocols in virtual time, with faults.

A protocol is a generator function that takes an AgentConfig and, optionally, a snapshot.
"""

import inspect
import json
import math
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.broker import codec, topics
from vicinal.broker._faults.virtual_links import LinkOutage
from vicinal.broker.virtual import uniform_delay
from vicinal.interface.game import Game
from vicinal.interface.registry import block_of
from vicinal.node._driver.agent import SNAPSHOT_INTERVAL_ROUNDS
from vicinal.node._driver.failure_detector import SUSPICION_GRACE_SECONDS
from vicinal.node._driver.store import MemoryStore
from vicinal.node._user_code.classes import prefer_successors
from vicinal.node._user_code.given_code import GIVEN_CODE, GivenCode
from vicinal.node.protocol import AgentConfig, AgentId, lockstep
from vicinal.node.protocol._groups.islands import split_into_islands, step_islands
from vicinal.node.protocol._measuring.evidence import describe_hidden_verdict, log_unchecked
from vicinal.node.protocol._rules.stopping import SETTLING_KIND
from vicinal.node.protocol._stepping.resumable import add_resume_parameter
from vicinal.node.protocol.plain_data import to_plain_data
from vicinal.runner._virtual.simulated_agents import SimulatedWorld
from vicinal.topologies._loading.node_names import find_agent_id, number_groups
from vicinal.topologies._networks.graph_configs import RUN, assign_node_ids
from vicinal.topologies._networks.link_faults import apply_slowdowns, build_timed_delivery_model
from vicinal.topologies._python_api.sources import to_simple_graph
from vicinal.topologies.faults import FaultsSection, schedule

if TYPE_CHECKING:
    import random

    from vicinal.broker.transport import OnMessage
    from vicinal.broker.virtual import Fate, VirtualClient
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node._driver.store import Store
    from vicinal.topologies.faults import AnyEvent

# The default number of seconds between two steps (ticks) of an agent in asynchronous mode.
TICK = 0.05
_TYPED_FORMAT = codec.WireFormat(typed_arrays=True)
ProtocolOf = Callable[..., Any]


def to_directed_graph(source: object, directed: bool) -> tuple[nx.DiGraph, dict[Hashable, AgentId]]:
    """Convert a networkx graph, a dict of neighbours or a list of edges to a directed graph. Return that
    graph and the agent id of each node.
    """
    if directed and not isinstance(source, nx.Graph):
        source = nx.DiGraph(source)
    graph = to_simple_graph(source).to_directed()
    return graph, assign_node_ids(graph)


def parts_of(
    edges: Any,
    *,
    directed: bool = False,
    private: Mapping[Any, Any] | None = None,
    synchrony: str = "rounds",
    tick: float = TICK,
    on_down: str = "wait",
    grace: float = SUSPICION_GRACE_SECONDS,
    rules: Mapping[str, Any] | None = None,
    on_state_loss: str = "restart",
    typed_arrays: bool = False,
) -> dict[AgentId, AgentConfig]:
    """Return the configuration of every agent in a graph, by agent id.

    Args:
        edges: a networkx graph, a dict of neighbours or a list of edges. Nodes are converted to agent ids as
            in ``vicinal.run``. A directed edge (i, j) means that i receives messages from j.
        directed: whether a list or dict describes directed edges. A networkx graph keeps its own type.
        private: node or agent id -> the agent's private input.
        synchrony: ``rounds``, or ``free`` for asynchronous mode.
        tick: seconds between two ticks in asynchronous mode.
        on_down: whether to ``wait`` for a neighbour that is down, or ``continue`` without it.
        grace: seconds for which a neighbour must be suspected before it counts as down.
        rules: the public rules, which every agent receives.
        on_state_loss: whether all agents ``restart`` when one has lost its state, or that agent starts over
            alone to ``rejoin`` the others. Rejoining needs asynchronous mode.
        typed_arrays: whether messages may hold float32 and integer arrays. Those of a protocol function may,
            and those of a mechanism may not.
    """
    if synchrony not in ("rounds", "free"):  # a misspelt mode would silently test rounds
        raise ValueError(f"synchrony {synchrony!r}: expected 'rounds' or 'free'")
    graph, ids = to_directed_graph(edges, directed)
    private_by_node = {} if private is None else private
    inputs = {i: private_by_node.get(node, private_by_node.get(i, {})) for node, i in ids.items()}
    private_inputs = {i: dict(value) if isinstance(value, Mapping) else value for i, value in inputs.items()}
    game = Game(dict(rules or {}), {i: {} for i in private_inputs}, nx.relabel_nodes(graph, ids))
    ticks = tick if synchrony == "free" else None
    configs = game.parts(RUN, tick=ticks, on_down=on_down, grace=grace, on_state_loss=on_state_loss)
    wire = _TYPED_FORMAT if typed_arrays else None
    return {i: replace(config, private=private_inputs[i], _wire_format=wire) for i, config in configs.items()}


@dataclass(frozen=True, slots=True)
class Delivery:
    """One message delivered to an agent.

    Attributes:
        time: virtual seconds.
        src, dst: sender and receiver.
        round, kind: from the message header. A status has round -1 and kind ``status``. A malformed payload
            has round -1 and the kind of the decoding error.
    """

    time: float
    src: AgentId
    dst: AgentId
    round: int
    kind: str


_topic = lru_cache(maxsize=4096)(topics.Topic.parse)


@lru_cache(maxsize=128)  # cached because a broadcast delivers the same payload to several agents
def _message_headers(payload: bytes) -> tuple[tuple[int, str], ...]:
    """Decode an MQTT payload, and return the round number and kind of each message in it.

    A malformed payload gives a single pair: round -1 and the kind of decoding error.
    """
    try:
        return tuple(
            (message.round, message.kind.removesuffix(SETTLING_KIND))
            for message in codec.decode_all(payload, _TYPED_FORMAT)[0]
        )
    except codec.Malformed as error:
        return ((-1, error.kind),)


@dataclass(slots=True)
class Trace:
    """The event history of a virtual network, in order of time.

    Attributes:
        deliveries: the messages delivered to agents, including duplicates.
        faults: (time, description) of every fault that the world has injected.
    """

    deliveries: list[Delivery] = field(default_factory=list)
    faults: list[tuple[float, str]] = field(default_factory=list)

    def delivered(self, now: float, dst: AgentId, topic: str, payload: bytes) -> None:
        """Append a ``Delivery`` for each message in a payload that the agent ``dst`` received."""
        parsed_topic = _topic(topic)
        for round_, kind in (
            ((-1, "status"),) if parsed_topic.channel == topics.STATUS else _message_headers(payload)
        ):
            self.deliveries.append(Delivery(now, parsed_topic.src, dst, round_, kind))

    def stepped(self, now: float, agent: AgentDriver) -> None:
        """Ignore an agent's step."""

    def happened(self, now: float, what: str) -> None:
        """Record the start or end of a fault."""
        self.faults.append((now, what))

    def assert_only_along(self, configs: Mapping[AgentId, AgentConfig]) -> None:
        """Assert that messages were delivered only between neighbours.

        Raises:
            AssertionError: naming the message.
        """
        if not self.deliveries:
            log_unchecked("no message was delivered")
        for delivery in self.deliveries:
            config = configs[delivery.dst]
            assert delivery.src in (*config.in_neighbours, *config.out_neighbours, delivery.dst), (
                f"{delivery} crossed a non-edge"
            )

    def assert_kinds(self, *expected: str) -> None:
        """Assert that the agents exchanged exactly these kinds of protocol message, and that the kinds first
        appeared in this order.

        Raises:
            AssertionError: with the order that was seen.
        """
        kinds: list[str] = []
        for delivery in sorted(
            (delivery for delivery in self.deliveries if delivery.round >= 0),
            key=lambda delivery: delivery.round,
        ):
            if delivery.kind not in kinds:
                kinds.append(delivery.kind)
        assert kinds == list(expected), f"message kinds came in the order {kinds}, expected {list(expected)}"


class NetworkMembers:
    """The agents of a test network, and the validation of faults that name them.

    Args:
        configs: the agents' configurations.
        ids: graph node -> agent id. By default the nodes are the ids.
    """

    def __init__(
        self, configs: Mapping[AgentId, AgentConfig], ids: Mapping[Hashable, AgentId] | None
    ) -> None:
        self.configs = dict(configs)
        self.ids: dict[Hashable, AgentId] = {i: i for i in configs} if ids is None else dict(ids)

    def _find_id(self, agent: Hashable) -> AgentId:
        """Return an agent's id, given either its node in the user's graph or the id itself."""
        return find_agent_id(agent, self.ids, self.configs)

    def _find_link(self, first: Hashable, second: Hashable) -> tuple[AgentId, AgentId]:
        """Return the ids of two neighbours."""
        i, j = self._find_id(first), self._find_id(second)
        if j not in (*self.configs[i].in_neighbours, *self.configs[i].out_neighbours):
            raise ValueError(f"cut: agents {first!r} and {second!r} are not neighbours")
        return i, j

    def _number_groups(self, groups: Iterable[Iterable[Hashable]]) -> dict[AgentId, int]:
        """Return the number of each listed agent's group in a partition."""
        return number_groups(groups, self.ids, self.configs)


class Network(NetworkMembers):
    """A simulated network of agents that run a protocol in virtual time. A seed determines all delays and
    faults.

    Args:
        configs: the agents' configurations, from ``parts_of``.
        protocol: creates an agent's generator from its configuration and, optionally, a snapshot.
        seed: the seed for delays and faults.
        faults: a ``FaultsSection`` table or the equivalent dict. By default each message arrives once, after
            a short random delay.
        durable: whether agents have a store that survives crashes.
        fate: a delivery model (``vicinal.broker.virtual.Fate``) that replaces the link faults in ``faults``.
        store: creates the store for an agent id. By default stores are kept in memory.
        snapshot_every: rounds between two snapshots.
        ids: graph node -> agent id. By default the nodes are the ids.
    Attributes:
        ids: graph node -> agent id. Results are keyed by node; ``agents``, ``configs`` and ``trace`` use ids.
        trace: the deliveries so far.
        world: the underlying simulation, for lower-level control.
    """

    def __init__(
        self,
        configs: Mapping[AgentId, AgentConfig],
        protocol: ProtocolOf,
        seed: int = 0,
        faults: FaultsSection | Mapping[str, Any] | None = None,
        *,
        durable: bool = True,
        fate: Fate | None = None,
        store: Callable[[AgentId], Store] | None = None,
        snapshot_every: int = SNAPSHOT_INTERVAL_ROUNDS,
        ids: Mapping[Hashable, AgentId] | None = None,
    ) -> None:
        refuse_async_agent(protocol)
        super().__init__(configs, ids)
        protocol = add_resume_parameter(protocol)
        self._nodes: dict[AgentId, Any] = {i: node for node, i in self.ids.items()}
        self.protocol = protocol
        self._code = GivenCode(GIVEN_CODE.get())  # each later step belongs to the call that made the network
        self.trace = Trace()
        table = FaultsSection.model_validate(faults) if isinstance(faults, Mapping) else faults
        free = any(config.free for config in self.configs.values())
        links = [(i, j) for i, config in self.configs.items() for j in config.in_neighbours]
        events: Sequence[AnyEvent] = () if table is None else schedule(table, list(self.configs), links, seed)
        if fate is None:
            fate = uniform_delay() if table is None else build_timed_delivery_model(table, events, free=free)
        self._delivery_model = fate
        self._has_reported_gaps = False
        self._outages: list[LinkOutage] = []
        self.world = SimulatedWorld(
            self.configs if table is None else apply_slowdowns(self.configs, table),
            protocol,
            seed,
            fate=self._delivery_delays,
            store=(store or (lambda name: MemoryStore())) if durable else None,
            snapshot_every=snapshot_every,
            watcher=self.trace,
        )
        self.world.apply_timing(table)
        self.world.start(events)

    @property
    def now(self) -> float:
        """The simulated time in seconds since the network started."""
        return self.world.network.now

    @property
    def agents(self) -> dict[AgentId, AgentDriver]:
        """The ``AgentDriver`` object of each running agent, by agent id."""
        return self.world.agents

    @property
    def rejected(self) -> Counter[str]:
        """The number of messages that the running agents have dropped, by reason."""
        return sum((agent.rejected for agent in self.agents.values()), Counter())

    def advance(self, seconds: float) -> None:
        """Advance virtual time by ``seconds``."""
        until = self.now + seconds
        reached = [False]
        self.world.network.call_later(seconds, lambda: reached.__setitem__(0, True))
        self._run_world(until + 1.0, lambda: reached[0])

    def run_until(self, condition: Callable[[], bool] | None, limit: float = 1000.0) -> None:
        """Advance virtual time until the condition holds or, if it is None, until every agent has finished.

        Raises:
            vicinal.broker.virtual.Stalled: if it does not within ``limit`` virtual seconds from now.
        """
        if condition is None:
            self._run_world(self.now + limit)
            return

        def holds() -> bool:
            result = condition()
            if result and (gap := describe_hidden_verdict("the condition of run_until", result)):
                log_unchecked(gap)
            return result

        self._run_world(self.now + limit, holds)

    def run(self, limit: float = 10_000.0) -> dict[Any, Any]:
        """Run until every agent has finished, and return the protocols' results by node.

        Raises:
            vicinal.broker.virtual.Stalled: if an agent keeps rejecting a message that it needs, or the run
                takes more than ``limit`` further virtual seconds.
            AgentError: if a protocol or a validator raises.
        """
        self._run_world(self.now + limit)
        self._report_gaps_once()
        with self._code.use():
            return self._index_by_node({name: agent.result for name, agent in self.agents.items()})

    def _run_world(self, limit: float, until: Callable[[], bool] | None = None) -> None:
        if len(self.world.lives) < len(self.configs):  # a test may define a class again to try an upgrade
            prefer_successors(self._code)
        with self._code.use():
            self.world.run(limit, until)

    def _index_by_node(self, results: Mapping[AgentId, Any]) -> dict[Any, Any]:
        return {self._nodes[name]: result for name, result in results.items()}

    def call_later(self, seconds: float, action: Callable[[], None]) -> None:
        """Schedule an action to run after ``seconds`` of virtual time."""
        self.world.network.call_later(seconds, action)

    def kill(self, agent: Hashable, down: float = 1.0, *, forget: bool = False) -> None:
        """Kill an agent now and restart it after ``down`` seconds, or never if ``down`` is infinite.

        With ``forget``, the agent also loses its store.
        """
        self.world.kill(self._find_id(agent), down, forget=forget)

    def leave(self, agent: Hashable) -> None:
        """Make an agent leave the run permanently."""
        self.world.leave(self._find_id(agent))

    def client(self, name: str, on_message: OnMessage = lambda topic, payload: None) -> VirtualClient:
        """Connect an extra client that can observe or inject messages. Topic permissions do not apply."""
        return self.world.network.connect(name, on_message)

    def pause(self, agent: Hashable, seconds: float) -> None:
        """Pause an agent for ``seconds`` of virtual time."""
        self.world.pause(self._find_id(agent), seconds)

    def partition(self, *groups: Iterable[Hashable]) -> None:
        """Drop all messages between these groups of agents until ``heal``. The agents that are not listed
        form one more group. Messages that are already in transit still arrive.

        Raises:
            ValueError: if an agent is unknown or listed twice, or all agents are in one group.
        """
        side = self._number_groups(groups)
        self._outages.append(LinkOutage(self.now, math.inf, side=side))

    def cut(self, first: Hashable, second: Hashable, *, one_way: bool = False) -> None:
        """Drop all messages between two neighbours until ``heal``, or with ``one_way`` only those from
        ``first`` to ``second``. Messages that are already in transit still arrive.

        Raises:
            ValueError: if the agents are not neighbours.
        """
        i, j = self._find_link(first, second)
        self._outages.append(LinkOutage(self.now, math.inf, {(i, j)} if one_way else {(i, j), (j, i)}))

    def heal(self) -> None:
        """Undo every ``partition`` and ``cut``. Faults from the ``faults`` table keep their schedule."""
        self._outages.clear()

    def _delivery_delays(
        self, rng: random.Random, src: str, dst: str, topic: str, now: float
    ) -> Sequence[float]:
        if (
            self._outages
            and src in self.configs
            and dst in self.configs
            and any(outage.blocks_link(src, dst) for outage in self._outages)
        ):
            return ()
        return self._delivery_model(rng, src, dst, topic, now)

    def lockstep(self) -> lockstep.LockstepResult:
        """Run the same protocol in lockstep, stepping all agents in turn without a network or faults. Return
        the outcome, with results keyed by graph node, for comparison with the networked run.
        """
        results, rounds = self._run_in_lockstep()
        with self._code.use():
            return lockstep.LockstepResult(self._index_by_node(results), max(rounds.values()))

    def _run_in_lockstep(self) -> tuple[dict[AgentId, Any], dict[AgentId, int]]:
        """Return each agent's result, and its number of rounds."""
        rounds: dict[AgentId, int] = {}
        with self._code.use():
            # The wrapper keeps a mechanism's vectorised version from standing in for its protocol.
            blocks = [block_of(island, partial(self.protocol)) for island in split_into_islands(self.configs)]
            ended = lockstep.run_block(
                step_islands(blocks, self.configs, rounds), lambda round_, messages: None
            )
        return dict(sorted(ended.results.items())), rounds

    def assert_equals_lockstep(self) -> None:
        """Assert that every agent returned the same result, in the same round, as in a fault-free run without
        a network (see ``lockstep``).

        Raises:
            AssertionError: naming the first agent that differs.
        """
        results, rounds = self._run_in_lockstep()
        for name, result in results.items():
            agent = self.agents[name]
            assert _results_equal(agent.result, result), (
                f"{name} returned {agent.result!r}, in lockstep {result!r}"
            )
            assert agent.protocol_instance.rounds_sent == rounds[name], f"{name} ended in round {agent.round}"
        self._report_gaps_once()

    def _report_gaps_once(self) -> None:
        if not self._has_reported_gaps:
            self._has_reported_gaps = True
            self.world.count_evidence().report()


def refuse_async_agent(protocol: object) -> None:
    """Raise ``TypeError`` if an ``async def`` agent is given in place of a protocol."""
    if inspect.iscoroutinefunction(protocol):
        raise TypeError(
            f"protocol: {getattr(protocol, '__name__', protocol)} is an `async def` agent; expected a "
            "generator function. Run it with vicinal.Simulation, or in processes with vicinal.run"
        )


def _results_equal(first: object, second: object) -> bool:
    """Compare two results exactly, including results that contain arrays."""
    try:
        return bool(first == second)
    # Comparing arrays gives no single truth value, so compare the results as JSON instead.
    except ValueError:
        first_json, second_json = (
            json.dumps(to_plain_data(x), default=lambda array: array.tolist()) for x in (first, second)
        )
        return first_json == second_json
