"""Hash the trace of a simulated run and check invariants after every step.

``SyncInvariantChecker`` compares every message with the lockstep run. Asynchronous runs are checked by
``vicinal._studies.simulate.async_checker``.
"""

import abc
import hashlib
import struct
from typing import TYPE_CHECKING

from vicinal._studies.simulate.instances import hash_message
from vicinal._studies.simulate.scenario_verdict import find_failed_conditions
from vicinal._studies.simulate.stores import RELIABLE_STORE_KINDS
from vicinal.node._driver.states import GONE, JOINING, LINGERING
from vicinal.node.protocol._groups.islands import split_into_islands

if TYPE_CHECKING:
    from vicinal._studies.simulate.cases import SimulationCase
    from vicinal._studies.simulate.instances import ReferenceRun
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.runner._virtual.simulated_agents import SimulatedWorld

_TIME = struct.Struct("<d")
# Abort after this many violations, since a broken run might never end.
MAX_VIOLATIONS = 5

# An agent's progress: (lifecycle state, incarnation, epoch, round). The incarnation counts the agent's own
# restarts, and the epoch counts restarts of the whole computation.
type AgentProgress = tuple[str, int, int, int]


class TooManyViolations(Exception):
    """Raised to abort a run that has reached the maximum number of violations."""


class InvariantChecker(abc.ABC):
    """Base class for the invariant checkers of a simulated run.

    Args:
        case: the case being simulated.
    Attributes:
        violations: descriptions of the violated invariants.
        steps: the number of deliveries and ticks so far.
        finished_at: the time at which the first agent had a result, or None until then.
    """

    # The legitimate reasons for an agent to drop a message in a run with faults and only honest agents. A
    # drop for any other reason is a bug.
    expected_drops: frozenset[str]

    def __init__(self, case: SimulationCase) -> None:
        self.violations: list[str] = []
        self.steps = 0
        self.finished_at: float | None = None
        self._instance = case.instance
        self._store = case.store
        self._may_have_lost_state = False
        self._islands = list(split_into_islands(case.instance.configs))
        self._hash = hashlib.sha256()
        self._world: SimulatedWorld | None = None
        self._progress: dict[AgentId, AgentProgress] = {}

    def attach(self, world: SimulatedWorld) -> None:
        """Set the simulated world to check."""
        self._world = world

    def trace_hash(self) -> str:
        """Return the SHA-256 hash of all deliveries and state changes, in order."""
        return self._hash.hexdigest()

    # -- Callbacks of the Watcher protocol --

    def delivered(self, now: float, dst: AgentId, topic: str, payload: bytes) -> None:
        """Add a delivered message to the trace. The topic identifies the sender."""
        self._hash.update(b"%b%b>%b%b" % (_TIME.pack(now), topic.encode(), dst.encode(), payload))

    def stepped(self, now: float, agent: AgentDriver) -> None:
        """Count an agent's step. If its state changed, trace the change and check the invariants."""
        self.steps += 1
        progress = (agent.state, agent.incarnation, agent.epoch, agent.round)
        before = self._progress.get(agent.id)
        if progress == before:
            return
        self._progress[agent.id] = progress
        line = f"{now!r} {agent.id} {progress[0]} life {progress[1]} epoch {progress[2]} round {progress[3]}"
        self._hash.update(line.encode())
        where = f"{now:.3f} s, agent {agent.id}, epoch {progress[2]}, round {progress[3]}"
        self._check_step(agent, before, where)
        if agent.state in (LINGERING, GONE) and agent.protocol_instance.finished:
            self._check_result(agent, where)
            if self.finished_at is None:
                self.finished_at = now

    def happened(self, now: float, what: str) -> None:
        """Add a fault event to the trace."""
        self._hash.update(f"{now!r} {what}".encode())
        kind, _, rest = what.partition(" ")
        if kind == "amnesia" or (kind == "crash" and self._store not in RELIABLE_STORE_KINDS):
            self._may_have_lost_state = True
        if kind == "amnesia" or (kind == "crash" and self._store == "none"):
            # An agent that lost its state may return to an earlier round, so forget how far it had come.
            self._progress.pop(rest.split(" ")[0], None)

    # -- Invariants --

    def record_violation(self, text: str) -> None:
        """Record a violation, and abort the run if there are too many."""
        self.violations.append(text)
        if len(self.violations) >= MAX_VIOLATIONS:
            raise TooManyViolations

    @abc.abstractmethod
    def _check_step(self, agent: AgentDriver, before: AgentProgress | None, where: str) -> None:
        """Check the invariants after an agent has made progress or restarted.

        This is called when the agent's lifecycle state or round changes, when its process restarts (a new
        incarnation), and when the computation restarts (a new epoch).
        """

    @abc.abstractmethod
    def _check_result(self, agent: AgentDriver, where: str) -> None:
        """Check the result of an agent that has finished."""

    def _compare_result(self, agent: AgentDriver, reference: ReferenceRun, where: str) -> None:
        """Check that an agent stopped in the same round, and with the same result, as in lockstep."""
        if agent.round + 1 != (rounds := reference.count_rounds(agent.id)):
            self.record_violation(f"{where}: stopped; in lockstep it stops in round {rounds - 1}")
        expected = reference.results[agent.id]
        if repr(agent.result) != repr(expected):  # a float's repr is exact, and tells -0.0 from 0.0
            self.record_violation(f"{where}: its result is {agent.result}, in lockstep {expected}")

    def check_final_state(self, world: SimulatedWorld) -> None:
        """Check the invariants that must hold once every agent has finished and left the network."""
        for island in self._islands:
            epochs = {agent.epoch for name, agent in world.agents.items() if name in island}
            if len(epochs) != 1:
                self.record_violation(f"the agents stopped in epochs {sorted(epochs)}")
        for name, agent in world.agents.items():
            if unexpected := set(agent.rejected) - self.expected_drops:
                self.record_violation(f"agent {name} dropped messages as {', '.join(sorted(unexpected))}")

    def _check_conditions(self, world: SimulatedWorld) -> None:
        """Check ``eventually`` after an asynchronous run, unless faults removed an agent or its state."""
        scenario, agents = self._instance.scenario, world.agents
        if scenario is None or self._may_have_lost_state or world.lost:
            return
        if not any(agent.neighbours.absent for agent in agents.values()):
            results = {i: agent.result for i, agent in agents.items()}
            for violation in find_failed_conditions(scenario, self._instance.configs, results):
                self.record_violation(f"at the end: {violation}")


class SyncInvariantChecker(InvariantChecker):
    """An invariant checker for simulated runs in synchronous rounds. It compares every agent's messages and
    result with those of a fault-free run without a network (lockstep).
    """

    expected_drops = frozenset({"duplicate", "stale-epoch", "stale-incarnation", "unannounced-life", "ahead"})

    def __init__(self, case: SimulationCase) -> None:
        super().__init__(case)
        self._reference: ReferenceRun = case.instance.reference_run()
        self._exact = case.store not in ("torn", "full")
        self._peers = {
            i: sorted({*p.in_neighbours, *p.out_neighbours}) for i, p in case.instance.configs.items()
        }

    def _check_step(self, agent: AgentDriver, before: AgentProgress | None, where: str) -> None:
        instance = agent.protocol_instance
        hashes = self._reference.words[agent.id]
        if agent.round >= len(hashes) and (hashes or instance.current_message is not None):
            self.record_violation(f"{where}: continues after the last round, {len(hashes) - 1}")
        elif (message := instance.current_message) is not None and not self._due(
            agent, hash_message(message)
        ):
            self.record_violation(f"{where}: sends a different message than in lockstep")
        if len(instance.recent_messages) > 2:
            self.record_violation(f"{where}: keeps the messages of {len(instance.recent_messages)} rounds")
        if before is not None:
            same_incarnation = before[1] == agent.incarnation
            if (same_incarnation or (self._exact and before[2] == agent.epoch)) and before[2:] > (
                agent.epoch,
                agent.round,
            ):
                self.record_violation(f"{where}: was in epoch {before[2]}, round {before[3]} before")
        if agent.state is not JOINING:
            self._check_neighbour_rounds(agent, where)

    def _due(self, agent: AgentDriver, message_hash: int) -> bool:
        if message_hash == self._reference.words[agent.id][agent.round]:
            return True
        # A message may legitimately change after the computation restarts, because cryptographic commitments
        # then use new nonces. So compare the message with the one from a fault-free run that uses the same
        # restart number (epoch).
        return (
            agent.epoch > 0
            and message_hash == self._instance.message_hashes(agent.epoch)[agent.id][agent.round]
        )

    def _check_neighbour_rounds(self, agent: AgentDriver, where: str) -> None:
        assert self._world is not None
        if not self._exact:
            # An agent that lost its saved state may be several rounds behind its neighbours until the
            # computation restarts.
            return
        for j in self._peers[agent.id]:
            incarnation = self._world.lives.get(j)
            if (
                incarnation is None
                or incarnation.agent.state is JOINING
                or incarnation.agent.epoch != agent.epoch
            ):
                continue
            behind = min(agent, incarnation.agent, key=lambda driver: driver.round)
            if abs(incarnation.agent.round - agent.round) > 1 and not behind.protocol_instance.finished:
                self.record_violation(f"{where}: neighbour {j} is in round {incarnation.agent.round}")

    def _check_result(self, agent: AgentDriver, where: str) -> None:
        self._compare_result(agent, self._reference, where)

    def check_final_state(self, world: SimulatedWorld) -> None:
        """Run the common final checks and verify that the agents stopped together if they do in lockstep."""
        super().check_final_state(world)
        rounds = {agent.round for agent in world.agents.values()}
        if len(rounds) > len(set(map(self._reference.count_rounds, world.agents))):
            self.record_violation(f"the agents stopped in rounds {sorted(rounds)}")
