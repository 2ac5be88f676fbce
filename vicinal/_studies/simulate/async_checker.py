"""Check invariants in simulated asynchronous runs. Their messages depend on timing, so they cannot be
compared with the messages of a fault-free run.
"""

from collections import defaultdict
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._studies.simulate.invariant_checker import InvariantChecker

if TYPE_CHECKING:
    from vicinal._studies.simulate.cases import SimulationCase
    from vicinal._studies.simulate.invariant_checker import AgentProgress
    from vicinal.node._driver.agent import AgentDriver
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.runner._virtual.simulated_agents import SimulatedWorld


class AsyncInvariantChecker(InvariantChecker):
    """An invariant checker for simulated asynchronous runs. It checks the agents' results, and that no agent
    stops before the stopping condition holds.

    Each convergence report is stored with its tag, the round of the stopping rule in which it was sent. When
    an agent stops, the checker verifies that in the deciding rounds all agents had converged, or all
    estimates were within the tolerance.
    """

    expected_drops = frozenset(
        {"duplicate", "overtaken", "stale-epoch", "stale-incarnation", "unannounced-life"}
    )

    def __init__(self, case: SimulationCase) -> None:
        super().__init__(case)
        if case.store in ("torn", "full"):
            # With storage that loses state, agents may legitimately drop messages as unparsable. An agent
            # cannot parse a reply if it has forgotten the message that it sent.
            self.expected_drops = self.expected_drops | {"body"}
        self._configs, self._check_guarantees = case.instance.configs, case.instance.guarantee_check
        self._diameter = case.instance.reference_run().diameter
        self._rules = next(iter(self._configs.values())).rules
        workload = case.instance.workload
        self._hops = self._diameter if workload.hops is None else workload.hops(self._configs)
        self._extra, self._windows = workload.extra, workload.windows(dict(self._rules))
        self._invariant, self._unwrap = workload.invariant, workload.unwrap
        # The epochs (attempts at the computation) in which convergence data could not be extracted from the
        # agents' messages. The check for premature stops needs that data, so it skips these epochs.
        self._opaque: set[int] = set()
        # This history is used to check that no agent stopped before convergence. For each attempt at the
        # computation (epoch) and each agent, it lists one entry per step: (step number, round of the
        # termination protocol, the agent's convergence flag or current estimate).
        self._reports: dict[tuple[int, AgentId], list[tuple[int, int, Any]]] = defaultdict(list)

    def _check_step(self, agent: AgentDriver, before: AgentProgress | None, where: str) -> None:
        message = agent.protocol_instance.current_message
        if before is not None and before[1:3] == (agent.incarnation, agent.epoch) and before[3] > agent.round:
            self.record_violation(f"{where}: was in tick {before[3]} before")
        if len(agent.protocol_instance.recent_messages) > 1:
            self.record_violation(f"{where}: keeps {len(agent.protocol_instance.recent_messages)} messages")
        if message is None:
            return
        # A user's protocol need not have a stopping rule that runs in rounds beside it.
        if (
            message := self._unwrap(self._configs[agent.id], message)
        ) is None or "+rounds(" not in message.kind:
            self._opaque.add(agent.epoch)
            return
        history = self._reports[agent.epoch, agent.id]
        # A restarted agent repeats the steps it lost, possibly with different values. Discard the entries
        # that were recorded for those steps before the restart.
        while history and history[-1][0] >= agent.round:
            history.pop()
        tag = message.body[1][0]
        if history and not history[-1][1] <= tag <= history[-1][1] + 1:
            self.record_violation(f"{where}: goes from round {history[-1][1]} of the stopping rule to {tag}")
        history.append((agent.round, tag, None if message.snapshot is None else message.snapshot[2]))
        if self._invariant is not None and (problem := self._invariant(self._configs[agent.id], message)):
            self.record_violation(f"{where}: {problem}")

    def _check_result(self, agent: AgentDriver, where: str) -> None:
        result = agent.result
        if not hasattr(result, "stopped"):
            if not getattr(result, "satisfied", True):
                self.record_violation(f"{where}: ended without having converged")
            return
        if not result.satisfied or result.stopped is None:
            self.record_violation(f"{where}: ended without the stopping rule")
            return
        if agent.epoch not in self._opaque:
            self._check_not_stopped_early(agent.epoch, result.stopped, where)

    def _check_not_stopped_early(self, epoch: int, stopped: int, where: str) -> None:
        """Record a violation if the agents stopped before the stopping condition held."""
        stopping = self._rules.get("stopping", {})
        if self._windows:
            limit = stopping["tolerance"]
            if stopping.get("relative"):
                inputs = [config.private["value"][0] for config in self._configs.values()]
                limit *= max(inputs) - min(inputs)
            # Agents need D rounds to learn whether their estimates agree, where D is the graph's diameter. So
            # check the estimates from D rounds before the stop, on which the decision to stop was based.
            start = stopped - max(1, self._diameter)
            newest = {i: self._of(epoch, i, start)[-1:] for i in self._configs}
            estimates = [e for (e,) in newest.values() if type(e) is float and np.isfinite(e)]
            if len(estimates) < len(self._configs):
                self.record_violation(
                    f"{where}: early stop: in round {start} of the stopping rule an agent had no estimate"
                )
            elif max(estimates) - min(estimates) > limit:
                spread = max(estimates) - min(estimates)
                self.record_violation(
                    f"{where}: early stop: in round {start} estimates were {spread:.3g} apart"
                )
            return
        # Check that all agents had converged in the rounds that justified the stop. Termination detection
        # requires `_extra + 1` consecutive rounds in which all agents have converged. Information takes
        # `_hops` rounds to cross the graph. Let delay = `_hops + _extra`. The stop is announced `delay`
        # rounds after the first converged round, when the detector's counters reach delay + 1. It takes
        # effect another `delay` rounds later.
        first = stopped - 2 * (self._hops + self._extra)
        for round_ in range(first, first + self._extra + 1):
            late = [i for i in self._configs if not all(self._of(epoch, i, round_) or [False])]
            if late:
                self.record_violation(
                    f"{where}: early stop: in round {round_} of the stopping rule {late[0]} had not converged"
                )

    def _of(self, epoch: int, agent: AgentId, round_: int) -> list[object]:
        return [report for _, tag, report in self._reports[epoch, agent] if tag == round_]

    def check_final_state(self, world: SimulatedWorld) -> None:
        """Check the invariants that apply at the end of every simulated run. Then check the results against
        the mechanism's guarantees.
        """
        super().check_final_state(world)
        for violation in self._check_guarantees(
            self._configs, {i: a.result for i, a in world.agents.items()}, []
        ):
            self.record_violation(f"at the end: {violation}")
        self._check_conditions(world)
