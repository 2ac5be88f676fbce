"""Generate a simulation test case from a seed: the problem instance, the faults, the kind of storage for the
agents' state, and the speed of the simulated machine.

The cases have 3 to 100 agents, up to 30 % loss, events of every kind, faulty stores and slow machines, but no
hostile agents.
"""

import json
import math
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, NoReturn

from vicinal._caller.request.masked_runs import refuse_masked_sums
from vicinal._studies.simulate.instances import (
    ASYNC_TOPOLOGIES,
    INSTANCES_PER_TOPOLOGY,
    TOPOLOGIES,
    SimulationInstance,
    build_instance,
    choose_by_seed,
    mechanisms_for_topology,
    shuffle_by_seed,
)
from vicinal._studies.simulate.scenario_verdict import add_judge
from vicinal._studies.simulate.stores import RELIABLE_STORE_KINDS, STORE_KINDS
from vicinal.interface import plugins
from vicinal.interface.game import Workload
from vicinal.node._driver.retransmission_timer import JITTER, TIMEOUT_CEILING
from vicinal.node.protocol._rules.stopping import may_return_alone
from vicinal.node.protocol._rules.world import find_world, remove_world
from vicinal.runner._virtual.simulated_cpu import SimulatedCpu
from vicinal.topologies._networks.link_faults import build_delivery_model
from vicinal.topologies.faults import (
    BrokerRestartEvent,
    CrashEvent,
    FaultsSection,
    JoinEvent,
    LeaveEvent,
    StateLossEvent,
    event_end_time,
    schedule,
)

if TYPE_CHECKING:
    from vicinal.topologies import LoadedScenario
    from vicinal.topologies.faults import AnyEvent

# Relative probabilities of drawing each topology and each kind of state storage. Large graphs are the main
# target of the tests, and small ones reach corner cases cheaply.
TOPOLOGY_WEIGHTS = {"tree-31": 4, "er-31": 4, "ring-100": 2, "small": 5, "small-directed": 5}
STORE_WEIGHTS = {"memory": 6, "none": 2, "torn": 3, "full": 1, "disk": 1}

# The following constants determine how long a run may continue after its last fault before it counts as stuck
# (the liveness bound).
MAX_RESEND_SECONDS = TIMEOUT_CEILING * (1.0 + JITTER)  # longest interval between retransmissions, in seconds
LINGER_SECONDS = (
    10.0  # A finished agent waits at most this many seconds for its neighbours' goodbye messages.
)
# Recovery from a fault takes four successive message exchanges: agents announce themselves, retransmit lost
# messages, restart the computation, and announce that they have finished.
RECOVERY_PHASES = 4
# A run on a slow machine may take this many times its expected computing time before it counts as stuck. The
# margin covers the extra work of heartbeats and replayed messages.
CPU_WORK_MARGIN = 4.0
ASYNC_RESTART_FACTOR = (
    3.0  # A restarted asynchronous run may take this many times as long as a fault-free run.
)
# One in this many seeds uses asynchronous mode.
ASYNC_ONE_IN = 6
# One in this many seeds has agents that leave, die permanently or join late.
MEMBERSHIP_ONE_IN = 4
MEMBERS_WEIGHTS = {"tree-31": 2, "er-31": 2, "small": 8}
# Some mechanisms tolerate an agent's departure only if the agent announces it. A test case in which agents
# leave or join uses such a mechanism with this probability. The probability applies only if the agents run in
# synchronous rounds and wait for silent neighbours (on_down = "wait").
LINKED = 0.6
# One in this many seeds simulates a slow machine. Half of those have no other faults.
SLOW_ONE_IN = 5
# These constants limit how long agents may wrongly suspect a neighbour of having died. After the last fault,
# the agents must recover within the time for SUSPICIONS failure detections and EPOCHS restarts of the
# computation. One failure detection takes the agents' configured grace time plus MAX_SILENCE_TIMEOUT
# seconds, the longest timeout for a silent neighbour in ``vicinal.node._driver.failure_detector``.
SUSPICIONS = 10
MAX_SILENCE_TIMEOUT = 16.0
EPOCHS = 8


@dataclass(frozen=True)
class SimulationCase:
    """The complete configuration of one simulated run.

    Attributes:
        seed: the seed that generated the case and also determines all delays.
        instance: the agents and their protocol.
        faults: the message fault rates and slow agents, without events.
        events: the fault events, in time order.
        finale: further events, timed from when the first agent finishes. They include no cuts.
        store: the kind of store that the agents use.
        snapshot_every: the number of rounds between snapshots.
        exits: whether an agent's process ends as soon as the agent has left.
        prompt: whether timers fire exactly at their deadlines instead of every 50 ms.
        spares: whether to suppress state loss once an agent may have left. A new epoch needs all agents, and
            one that has left does not return.
        members: whether agents leave, die permanently or join late.
        slow: the seconds per turn and the longest stall of the shared machine, or None if computing takes no
            time.
    """

    seed: int
    instance: SimulationInstance
    faults: FaultsSection
    events: list[AnyEvent]
    finale: list[AnyEvent]
    store: str
    snapshot_every: int
    exits: bool
    prompt: bool
    spares: bool = True
    members: bool = False
    slow: tuple[float, float] | None = None

    @property
    def last_fault_end(self) -> float:
        """The simulated time at which the last fault ends. Slowed-down agents are ignored, because they stay
        slow for the whole run.
        """
        return max(self.faults.until or 0.0, _last_event_end(self.events))

    def liveness_deadline(self, finale_at: float | None = None) -> float:
        """Return the simulated time by which every agent must have finished and left the network. A run that
        takes longer violates liveness.

        Args:
            finale_at: the time at which the ``finale`` events began, or None if they have not.
        """
        reference, asynchronous = self.instance.reference_run(), self.instance.is_asynchronous
        slowest = build_delivery_model(self.faults, self.events, free=asynchronous).slowest
        faults_end = (
            self.last_fault_end
            if finale_at is None
            else max(self.last_fault_end, finale_at + _last_event_end(self.finale))
        )
        running_time = 2 * reference.rounds * slowest
        if asynchronous:
            running_time = (
                ASYNC_RESTART_FACTOR * reference.seconds * max(self.faults.slow.values(), default=1.0)
            )
        if self.members:
            grace = next(iter(self.instance.configs.values())).grace
            faults_end += SUSPICIONS * (grace + MAX_SILENCE_TIMEOUT)
            running_time = EPOCHS * (running_time + RECOVERY_PHASES * (MAX_RESEND_SECONDS + 2 * slowest))
        if self.slow is not None:
            slowest += self.slow[1]
            running_time += (
                CPU_WORK_MARGIN
                * reference.rounds
                * cpu_steps_per_round(self.instance)
                * SimulatedCpu(self.seed, *self.slow).mean
            )
        return (
            faults_end + RECOVERY_PHASES * (MAX_RESEND_SECONDS + 2 * slowest) + LINGER_SECONDS + running_time
        )

    def create_cpu_model(self) -> SimulatedCpu | None:
        """Create the model of the slow machine that the agents share, or return None if computing takes no
        simulated time in this case.
        """
        return None if self.slow is None else SimulatedCpu(self.seed, *self.slow)

    @property
    def lossless(self) -> bool:
        """Whether a slow machine is the only fault in this case. If so, no message is lost and no
        retransmission is necessary.
        """
        return self.slow is not None and not self.events and not self.finale and not self.faults.loss

    def describe(self) -> dict[str, object]:
        """Return the case's parameters as JSON-serialisable data."""
        config = next(iter(self.instance.configs.values()))
        return {
            "seed": self.seed,
            "instance": self.instance.name,
            "agents": len(_list_agents(self.instance)),
            "store": self.store,
            "snapshot_every": self.snapshot_every,
            "exits": self.exits,
            "prompt": self.prompt,
            **({"machine": self.slow} if self.slow is not None else {}),
            **({"on_down": config.on_down, "grace": config.grace} if self.members else {}),
            "faults": self.faults.model_dump(
                mode="json", exclude={"event", "storm"}, exclude_defaults=True, exclude_none=True
            ),
            "events": [event.model_dump(mode="json") for event in self.events],
            "finale": [event.model_dump(mode="json") for event in self.finale],
        }

    def format_parameters(self) -> str:
        """Format the case's parameters as readable lines."""
        parameters = self.describe()
        del parameters["events"], parameters["finale"]
        schedules = {"events": self.events, "finale": self.finale}
        timed = [
            (key, event.model_dump(mode="json")) for key, events in schedules.items() for event in events
        ]
        return "\n".join(f"  {key}: {json.dumps(value)}" for key, value in [*parameters.items(), *timed])


def generate_case(seed: int, scenarios: Sequence[LoadedScenario] = ()) -> SimulationCase:
    """Generate the simulation case for a seed.

    Args:
        seed: any integer.
        scenarios: scenarios to use instead of random instances. The seed selects one, and its ``[faults]``
            section, if present, replaces the random faults.
    """
    rng = random.Random(f"case {seed}")
    if not scenarios and random.Random(f"members {seed}").randrange(MEMBERSHIP_ONE_IN) == 0:
        return _generate_membership_case(seed)
    if scenarios:
        loaded = scenarios[seed % len(scenarios)]
        instance = instance_from_scenario(loaded)
        scenario_faults = loaded.spec.faults
    else:
        instance = _draw_instance(rng, seed)
        scenario_faults = None
    finale = None
    if scenario_faults is None:
        faults = _generate_faults(rng, instance, seed)
        if rng.random() < 0.5:
            finale = _generate_final_faults(rng, seed)
    else:
        faults = scenario_faults.model_copy(update={"seed": seed})
    store = _draw_store(rng, len(instance.configs))
    events = _schedule_on(instance, faults, seed)
    snapshot_every = 64 if store == "disk" else rng.choice((1, 3, 16, 64, 1000))
    exits = rng.random() < 0.5 and not _may_need_finished_agents(instance, events, store)
    members = _membership_can_change(instance, events)
    case = SimulationCase(
        seed,
        instance,
        faults.model_copy(update={"event": (), "storm": None}),
        events,
        [] if finale is None else _schedule_on(instance, finale, seed),
        store,
        snapshot_every,
        exits,
        prompt=_draw_prompt_timers(rng, len(instance.configs)),
        spares=not members,
        members=members,
    )
    return case if scenarios or instance.is_asynchronous else _maybe_add_slow_machine(case)


def _draw_instance(rng: random.Random, seed: int) -> SimulationInstance:
    topology = _weighted_choice(rng, TOPOLOGY_WEIGHTS)
    asynchronous = topology in ASYNC_TOPOLOGIES and random.Random(f"free {seed}").randrange(ASYNC_ONE_IN) == 0
    mechanism = choose_by_seed(seed, mechanisms_for_topology(topology, free=asynchronous))
    return build_instance(topology, mechanism, rng.randrange(INSTANCES_PER_TOPOLOGY), asynchronous)


def _draw_store(rng: random.Random, agents: int) -> str:
    store = _weighted_choice(rng, STORE_WEIGHTS)
    if store == "disk" and agents > 10:
        # With this many agents, real files would need thousands of fsync calls. The test would then exercise
        # the disk instead of the agents' code.
        return "memory"
    return store


def _draw_prompt_timers(rng: random.Random, agents: int) -> bool:
    """Decide whether the agents' timers fire exactly on time, instead of at the next periodic check.

    Only small graphs may have exact timers. They cause many retransmissions, which would dominate the time to
    simulate 100 agents.
    """
    return agents <= 31 and rng.random() < 0.25


def _list_agents(instance: SimulationInstance) -> list[str]:
    """Return the ids that random faults may hit, which do not include the world's."""
    return sorted(i for i, config in instance.configs.items() if i != find_world(config.rules))


def _schedule_on(instance: SimulationInstance, faults: FaultsSection, seed: int) -> list[AnyEvent]:
    agents = _list_agents(instance)
    edges = [(i, j) for i in agents for j in remove_world(instance.configs[i]).in_neighbours]
    return schedule(faults, agents, edges, seed)


def _may_need_finished_agents(instance: SimulationInstance, events: Sequence[AnyEvent], store: str) -> bool:
    """Return whether finished agents must stay alive, because they may have to repeat the computation.

    A repeat is needed when an agent joins late or is wrongly presumed dead. It is also needed when an agent
    loses its state just before an asynchronous run ends; the simulator cannot predict that end, so it cannot
    avoid such timing. An agent that returns alone may be needed for as long as any other runs.
    """
    if _membership_can_change(instance, events) or _has_early_returns(instance):
        return True
    has_state_loss = any(isinstance(event, StateLossEvent) for event in events)
    return instance.is_asynchronous and (has_state_loss or store not in RELIABLE_STORE_KINDS)


def _has_early_returns(instance: SimulationInstance) -> bool:
    is_allowed = may_return_alone(next(iter(instance.configs.values())))
    return is_allowed and len(set(map(len, instance.reference_run().words.values()))) > 1


def _membership_can_change(instance: SimulationInstance, events: Sequence[AnyEvent]) -> bool:
    """Return whether the set of participating agents can change. It can if an agent leaves, joins or crashes
    permanently, or if agents are configured to continue without silent neighbours.
    """
    return any(config.on_down == "continue" for config in instance.configs.values()) or any(
        isinstance(event, LeaveEvent | JoinEvent)
        or (isinstance(event, CrashEvent) and event.downtime == math.inf)
        for event in events
    )


def cpu_steps_per_round(instance: SimulationInstance) -> int:
    """Estimate the CPU work of one round, in processing steps. Each agent takes one step of its own and one
    for each neighbour.
    """
    return sum(
        1 + len({*config.in_neighbours, *config.out_neighbours}) for config in instance.configs.values()
    )


def _maybe_add_slow_machine(case: SimulationCase) -> SimulationCase:
    """Decide at random whether a test case runs on a simulated slow machine, and return the resulting case.
    One in every ``SLOW_ONE_IN`` seeds gets such a machine.

    For other seeds the case is unchanged. Do not pass an asynchronous case, whose agents would overload the
    machine.
    """
    rng = random.Random(f"machine {case.seed}")
    if rng.randrange(SLOW_ONE_IN):
        return case
    case = replace(
        case, slow=(rng.choice((0.02, 0.1)) / cpu_steps_per_round(case.instance), rng.choice((0.5, 2.0, 5.0)))
    )
    if rng.random() < 0.5:
        return case
    return replace(case, faults=FaultsSection(seed=case.seed), events=[], finale=[])


def _tolerates_agent_loss(instance: SimulationInstance) -> bool:
    """Return whether the agents of this problem instance can still finish if one of them is
    permanently lost.
    """
    return instance.workload.may_lose(dict(next(iter(instance.configs.values())).rules))


def _generate_membership_case(seed: int) -> SimulationCase:
    """Generate a case in which agents leave, die permanently or join late."""
    rng = random.Random(f"who is there {seed}")
    topology = _weighted_choice(rng, MEMBERS_WEIGHTS)
    asynchronous = rng.random() < 0.2
    base_instance = _draw_instance_that_tolerates_loss(rng, seed, topology, asynchronous=asynchronous)
    continues = rng.random() < 0.8  # whether agents continue without a silent neighbour
    grace = rng.choice((2.5, 4.0, 8.0))
    if not continues and not asynchronous:
        base_instance = _maybe_draw_instance_that_needs_notice(seed, topology) or base_instance
    on_down = "continue" if continues else "wait"
    configs = {
        i: replace(base_instance.configs[i], on_down=on_down, grace=grace)
        for i in sorted(base_instance.configs)
    }
    instance = SimulationInstance(
        f"{base_instance.name}/members",
        configs,
        base_instance.workload,
        base_instance.protocol,
        base_instance.reference_run(),
        drawn_scenario=base_instance.drawn_scenario,
    )
    faults = _generate_membership_faults(rng, base_instance, seed, grace=grace, continues=continues)
    store = rng.choice(("memory", "memory", "none", "torn"))
    final_faults = _generate_final_faults(rng, seed) if rng.random() < 0.3 else FaultsSection()
    events = _schedule_on(instance, faults, seed)
    finale = _schedule_on(instance, final_faults, seed)
    if not continues:
        # Agents that wait for silent neighbours learn only from the broker that a neighbour has left, so
        # after a broker crash they might wait forever.
        events = [event for event in events if not isinstance(event, BrokerRestartEvent)]
        finale = [event for event in finale if not isinstance(event, BrokerRestartEvent)]
    return SimulationCase(
        seed,
        instance,
        faults.model_copy(update={"event": (), "storm": None}),
        events,
        finale,
        store,
        rng.choice((1, 3, 16, 64)),
        exits=False,  # finished agents must stay available in case the computation restarts
        prompt=_draw_prompt_timers(rng, len(configs)),
        spares=False,
        members=True,
    )


def _draw_instance_that_tolerates_loss(
    rng: random.Random, seed: int, topology: str, *, asynchronous: bool
) -> SimulationInstance:
    """Draw an instance that can lose an agent. On some graphs a mechanism has none, and the next is tried."""
    mechanisms = [
        name
        for name in mechanisms_for_topology(topology, free=asynchronous)
        if "silence" in plugins.load_mechanism(name).leaving
    ]
    instances = (
        build_instance(topology, name, number, asynchronous)
        for name in shuffle_by_seed(seed, mechanisms)
        for number in rng.sample(range(INSTANCES_PER_TOPOLOGY), INSTANCES_PER_TOPOLOGY)
    )
    return next(filter(_tolerates_agent_loss, instances))


def _maybe_draw_instance_that_needs_notice(seed: int, topology: str) -> SimulationInstance | None:
    """With probability ``LINKED``, draw an instance that tolerates only announced departures."""
    rng = random.Random(f"links {seed}")
    if rng.random() >= LINKED:
        return None
    mechanisms = [
        name
        for name in mechanisms_for_topology(topology, free=False)
        if plugins.load_mechanism(name).leaving == {"leave"}
    ]
    mechanism = choose_by_seed(seed, mechanisms)
    return build_instance(topology, mechanism, rng.randrange(INSTANCES_PER_TOPOLOGY), False)


def _generate_membership_faults(
    rng: random.Random, instance: SimulationInstance, seed: int, *, grace: float, continues: bool
) -> FaultsSection:
    """Generate random faults that may outlast the agents' grace period, and add changes of membership."""
    faults = _generate_faults(rng, instance, seed)
    assert faults.storm is not None
    end = max(faults.until or 0.0, rng.choice((1.0, 10.0, 3.0 * grace)))
    lasts = rng.choice(((0.01, 0.5), (0.1, 3.0), (1.0, 3.0 * grace)))
    return faults.model_copy(
        update={
            "until": end,
            "storm": faults.storm.model_copy(update={"between": (0.0, end), "lasts": lasts}),
            "event": tuple(
                _generate_membership_events(rng, sorted(instance.configs), end, continues=continues)
            ),
        }
    )


def _generate_membership_events(
    rng: random.Random, agents: Sequence[str], end: float, *, continues: bool
) -> Iterator[AnyEvent]:
    """Yield events in which up to half of the agents leave, die or join late. Some join and then leave."""
    for name in rng.sample(agents, rng.randint(1, max(1, min(6, len(agents) // 2)))):
        at = round(rng.uniform(0.0, end), 3)
        kind = rng.choice(("leave", "join", "crash") if continues else ("leave", "join"))
        if kind == "join":
            yield JoinEvent(kind="join", at=at, agents=(name,))
            if rng.random() < 0.7:
                continue
            at, kind = round(at + rng.uniform(0.01, end), 3), "leave"
        if kind == "leave":
            yield LeaveEvent(kind="leave", at=at, agents=(name,))
        else:
            yield CrashEvent(kind="crash", at=at, agents=(name,), down="forever")


def instance_from_scenario(loaded: LoadedScenario) -> SimulationInstance:
    """Convert a scenario to a ``SimulationInstance``. The instance is cached, so equal scenarios compute
    their fault-free reference run only once.
    """
    reason = "it expects repeatable messages; inject faults with [faults] and vicinal run --virtual"
    refuse_masked_sums(loaded, "vicinal simulate", reason)
    key = loaded.hash + loaded._attributes_digest
    if key not in _INSTANCE_CACHE:
        configs = loaded.parts("sim")
        # A mechanism's ``Workload`` generates random problems and checks their results. It is optional here:
        # the scenario supplies the problem, and the mechanism's ordinary checks can test the results.
        workload = loaded.family.workloads().get(loaded.spec.synchrony.mode, Workload(_undrawn))
        workload = add_judge(workload, loaded)
        _INSTANCE_CACHE[key] = SimulationInstance(str(loaded.spec.name), configs, workload, scenario=loaded)
    return _INSTANCE_CACHE[key]


def _undrawn(graph: object, rng: object) -> NoReturn:
    raise AssertionError("the workload of a given scenario is never sampled")


def _last_event_end(events: Sequence[AnyEvent]) -> float:
    """Return the time at which the last event ends. A permanent crash counts as ending immediately."""
    return max((e.at if event_end_time(e) == math.inf else event_end_time(e) for e in events), default=0.0)


def _generate_final_faults(rng: random.Random, seed: int) -> FaultsSection:
    """Generate faults that occur at the end of a run, when some agents may have exited while their
    neighbours are still finishing.
    """
    storm = {
        "between": (0.0, rng.choice((0.05, 0.3, 2.0))),
        "crash": rng.choice((0, 1, 3, 8)),
        "pause": rng.choice((0, 0, 1, 3)),
        "broker_kill": rng.choice((0, 0, 0, 1)),
        "lasts": rng.choice(((0.001, 0.1), (0.01, 1.0), (0.1, 5.0))),
    }
    return FaultsSection.model_validate({"seed": seed, "storm": storm})


_INSTANCE_CACHE: dict[str, SimulationInstance] = {}


def _weighted_choice(rng: random.Random, weights: dict[str, int]) -> str:
    return rng.choices(list(weights), list(weights.values()))[0]


def _generate_faults(rng: random.Random, instance: SimulationInstance, seed: int) -> FaultsSection:
    """Generate random faults. They are spread over roughly the run's expected duration, so that they can hit
    every phase of the protocol.
    """
    loss = rng.choice((0.0, 0.0, 0.05, 0.1, 0.3))
    # Estimate a round's duration as the longest message delay, plus one or two retransmissions if messages
    # can be lost.
    reference = instance.reference_run()
    expected = (
        reference.seconds * (1.0 + loss)
        if instance.is_asynchronous
        else reference.rounds * (0.02 + 0.3 * loss)
    )
    end = round(expected * rng.uniform(0.3, 2.0), 3)
    maybe: Callable[..., Any] = lambda *choices: rng.choice(choices)  # noqa: E731
    agents = _list_agents(instance)
    return FaultsSection.model_validate(
        {
            "seed": seed,
            "loss": loss,
            "duplicate": maybe(0.0, 0.0, 0.2),
            "reorder": maybe(0.0, 0.0, 0.1),
            "delay": maybe(None, None, (0.0, 0.1)),
            "until": end,
            "slow": {rng.choice(agents): maybe(3.0, 10.0)} if rng.random() < 0.15 else {},
            "storm": {
                "between": (0.0, end),
                "crash": maybe(0, 0, 1, 3, 8),
                "amnesia": maybe(0, 0, 0, 1, 2),
                "pause": maybe(0, 0, 1, 3),
                "cut": maybe(0, 0, 1, 3),
                "partition": maybe(0, 0, 1, 2),
                "broker_kill": maybe(0, 0, 0, 1),
                "lasts": maybe((0.01, 0.5), (0.1, 3.0), (1.0, 20.0)),
            },
        }
    )


assert set(STORE_WEIGHTS) == set(STORE_KINDS)
assert set(TOPOLOGY_WEIGHTS) == set(TOPOLOGIES)
