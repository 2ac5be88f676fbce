"""Run simulation cases in virtual time and check safety and liveness."""

import gc
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from vicinal._caller.threads.pool_worker import map_in_processes
from vicinal._studies.simulate.async_checker import AsyncInvariantChecker
from vicinal._studies.simulate.cases import SimulationCase, generate_case
from vicinal._studies.simulate.invariant_checker import (
    InvariantChecker,
    SyncInvariantChecker,
    TooManyViolations,
)
from vicinal._studies.simulate.membership_checker import MembershipInvariantChecker
from vicinal._studies.simulate.stores import RELIABLE_STORE_KINDS, SimulatedStoreFactory
from vicinal.broker.virtual import Stalled
from vicinal.node._driver.agent import AgentDriver
from vicinal.node.protocol._measuring.evidence import NO_FAULT_STRUCK, Evidence
from vicinal.node.protocol._rules.world import find_world
from vicinal.runner._virtual.simulated_agents import SimulatedWorld
from vicinal.topologies._networks.link_faults import apply_slowdowns, build_delivery_model, spare_world

if TYPE_CHECKING:
    from vicinal._studies.simulate.instances import ReferenceRun
    from vicinal.topologies import LoadedScenario


# If a run loses no messages, agents should rarely retransmit. The allowed number of retransmissions is this
# fraction of all messages, plus one per link.
MAX_RETRANSMITTED_FRACTION = 0.02


@dataclass(frozen=True)
class SeedResult:
    """The result of simulating one seed.

    Attributes:
        seed: the seed.
        instance: the instance's name.
        violations: descriptions of the violated invariants; empty on success.
        drawn: the case's parameters, as text.
        trace: the hash of the trace.
        ended: the virtual time at which all agents had left or the run was abandoned.
        quiet: the virtual time at which the faults ceased.
        bound: the virtual time by which all agents had to leave.
        rounds: the number of rounds in the reference run.
        steps: the number of deliveries and ticks.
        epochs: the number of times the computation restarted.
        faults: for each scheduled kind of fault event, the number that took effect, which may be 0.
        seconds: the CPU time used, excluding the reference run.
        faults_scheduled: the number of fault events, including those that came too late or had no effect.
    """

    seed: int
    instance: str
    violations: list[str]
    drawn: str
    trace: str
    ended: float
    quiet: float
    bound: float
    rounds: int
    steps: int
    epochs: int
    faults: dict[str, int]
    seconds: float
    faults_scheduled: int = 0


def simulate_case(
    case: SimulationCase, *, make_agent: Callable[..., AgentDriver] = AgentDriver
) -> SeedResult:
    """Run and check one case. Exceptions raised during the run are reported as violations.

    Args:
        case: a case from ``cases.generate_case``.
        make_agent: the driver class or factory.
    """
    reference = case.instance.reference_run()
    started = time.process_time()
    checker = _create_checker(case)
    for violation in reference.broken:
        checker.violations.append(f"fails even in lockstep: {violation}")
    run = _CaseRun(case, checker)
    stores = SimulatedStoreFactory(case.store, case.seed)
    collecting = gc.isenabled()
    # Pause garbage collection for speed: a run allocates millions of small objects but few reference cycles.
    gc.disable()
    try:
        if reference.results:  # if the fault-free run failed, there is nothing to compare with
            run.run(_create_world(case, checker, stores, make_agent))
    except Exception as error:
        # Report any exception from an agent as a violation, so that the remaining seeds still run.
        last = traceback.extract_tb(error.__traceback__)[-1]
        checker.violations.append(
            f"uncaught: {type(error).__name__}: {error} ({last.filename}:{last.lineno})"
        )
    finally:
        stores.close()
        if collecting:
            gc.enable()
    scheduled = [*case.events, *case.finale]
    return SeedResult(
        seed=case.seed,
        instance=case.instance.name,
        violations=checker.violations,
        drawn=case.format_parameters(),
        trace=checker.trace_hash(),
        ended=run.ended,
        quiet=case.last_fault_end,
        bound=run.deadline,
        rounds=reference.rounds,
        steps=checker.steps,
        epochs=run.epochs,
        faults={event.kind: 0 for event in scheduled} | dict(run.faults_struck),
        faults_scheduled=len(scheduled),
        seconds=time.process_time() - started,
    )


class _CaseRun:
    """The phases of one case: its faults, its finale, and the checks at the end.

    Attributes:
        deadline: the virtual time by which all agents must have left. The finale postpones it.
        ended, epochs: as in ``SeedResult``.
        faults_struck: a kind of event -> how many have taken effect.
    """

    def __init__(self, case: SimulationCase, checker: InvariantChecker) -> None:
        self.deadline = case.liveness_deadline()
        self.ended = 0.0
        self.epochs = 0
        self.faults_struck: Counter[str] = Counter()
        self._case = case
        self._checker = checker

    def run(self, world: SimulatedWorld) -> None:
        """Run the case to its end, or until it stalls. The checker keeps the violations."""
        self.faults_struck = world.faults_struck  # shared, so that it is right after an exception too
        try:
            self._run_phases(world)
        except Stalled as error:
            self._checker.violations.append(
                f"liveness: {error}; faults ceased at {self._case.last_fault_end:.3f} s"
            )
        except TooManyViolations:
            pass
        self.ended = world.network.now
        self.epochs = max((agent.epoch for agent in world.agents.values()), default=0)

    def _run_phases(self, world: SimulatedWorld) -> None:
        case, checker = self._case, self._checker
        world.start(case.events)
        world.run(self.deadline, lambda: checker.finished_at is not None)
        self.deadline = case.liveness_deadline(world.network.now)
        world.schedule_faults(case.finale)
        world.run(self.deadline)
        checker.check_final_state(world)
        if case.lossless:
            _check_few_retransmissions(world, checker)
        if isinstance(checker, MembershipInvariantChecker) and not checker.all_finished_and_connected(world):
            # The agents finished with correct results, but faults split them into groups that consider each
            # other absent. The faults are now over, so keep simulating to check that the groups merge again.
            world.run(self.deadline, partial(checker.all_finished_and_connected, world))
            checker.check_final_state(world)


def _create_checker(case: SimulationCase) -> InvariantChecker:
    if case.members:
        return MembershipInvariantChecker(case)
    if case.instance.is_asynchronous:
        return AsyncInvariantChecker(case)
    return SyncInvariantChecker(case)


def _create_world(
    case: SimulationCase,
    checker: InvariantChecker,
    stores: SimulatedStoreFactory,
    make_agent: Callable[..., AgentDriver],
) -> SimulatedWorld:
    reference, asynchronous = case.instance.reference_run(), case.instance.is_asynchronous
    fate = build_delivery_model(case.faults, case.events, free=asynchronous)
    has_world = find_world(next(iter(case.instance.configs.values())).rules)
    world = SimulatedWorld(
        apply_slowdowns(case.instance.configs, case.faults),
        case.instance.protocol,
        case.seed,
        fate=spare_world(fate) if has_world else fate,
        store=stores.make,
        loses_memory=case.store not in RELIABLE_STORE_KINDS,
        snapshot_every=case.snapshot_every,
        watcher=checker,
        exit_when_gone=case.exits,
        prompt=case.prompt,
        may_forget=(lambda name: _can_still_erase_state(world, reference))
        if case.spares and not asynchronous
        else None,
        make_agent=make_agent,
        timed=False,  # the limits on a case's duration allow only for its faults
        machine=case.create_cpu_model(),
    )
    checker.attach(world)
    return world


def _check_few_retransmissions(world: SimulatedWorld, checker: InvariantChecker) -> None:
    """Check that agents rarely retransmitted in a run where the machine was slow but no message was lost.
    Agents that mistook slowness for loss would add to the machine's load.
    """
    sent = sum(agent.traffic.sent for agent in world.agents.values())
    retransmissions = sum(agent.traffic.resent for agent in world.agents.values())
    links = sum(len(agent.peers) for agent in world.agents.values())
    if retransmissions > MAX_RETRANSMITTED_FRACTION * sent + links:
        checker.record_violation(
            f"{retransmissions} retransmissions for {sent} messages, although none was lost"
        )


def _can_still_erase_state(world: SimulatedWorld, reference: ReferenceRun) -> bool:
    """Return whether it is still early enough in the run to erase an agent's state. Enough rounds must remain
    for the computation to restart before any agent finishes.
    """
    newest = max((a.epoch for a in world.agents.values()), default=0)
    furthest_round = max((a.round for a in world.agents.values() if a.epoch == newest), default=0)
    return furthest_round + reference.diameter + 2 < reference.rounds


@dataclass
class SeedTally:
    """Totals over the simulated seeds."""

    seeds: int = 0
    failed: list[SeedResult] = field(default_factory=list)
    rounds: int = 0
    steps: int = 0
    epochs: int = 0
    virtual_seconds: float = 0.0
    cpu_seconds: float = 0.0
    slowest: tuple[float, int] = (0.0, -1)
    tightest: tuple[float, int] = (0.0, -1)
    instances: Counter[str] = field(default_factory=Counter)
    faults: Counter[str] = field(default_factory=Counter)
    faults_scheduled: int = 0

    def add(self, verdict: SeedResult) -> None:
        """Add one seed's result to the totals."""
        self.seeds += 1
        if verdict.violations:
            self.failed.append(verdict)
        self.rounds += verdict.rounds
        self.steps += verdict.steps
        self.epochs += verdict.epochs
        self.virtual_seconds += verdict.ended
        self.cpu_seconds += verdict.seconds
        self.slowest = max(self.slowest, (verdict.seconds, verdict.seed))
        self.tightest = max(self.tightest, (verdict.ended / verdict.bound, verdict.seed))
        self.instances["/".join(verdict.instance.split("/")[:2])] += 1
        self.faults.update(verdict.faults)
        self.faults_scheduled += verdict.faults_scheduled

    def count_evidence(self) -> Evidence:
        """Return what a pass of these seeds rests on."""
        evidence = Evidence()
        if self.faults_scheduled:
            evidence.count(NO_FAULT_STRUCK, self.faults.total())
        return evidence

    def as_dict(self) -> dict[str, object]:
        """Return the totals as a JSON-serialisable dict."""
        return {
            **asdict(self),
            "failed": [asdict(v) for v in sorted(self.failed, key=lambda v: v.seed)],
            "instances": dict(sorted(self.instances.items())),
            "faults": dict(sorted(self.faults.items())),
        }


def run_seed(seed: int, scenarios: Sequence[LoadedScenario] = ()) -> SeedResult:
    """Generate and simulate the case for one seed."""
    return simulate_case(generate_case(seed, scenarios))


def simulate_seeds(
    seeds: Iterable[int], jobs: int, scenarios: Sequence[LoadedScenario] = ()
) -> Iterator[SeedResult]:
    """Simulate seeds in ``jobs`` processes, yielding results in order of completion."""
    work = partial(run_seed, scenarios=scenarios)
    return (result for _, result in map_in_processes(work, seeds, jobs))
