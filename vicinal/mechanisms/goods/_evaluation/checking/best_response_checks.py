"""The checks of the recorded messages of agents that have played best responses."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.errors import UserError
from vicinal.interface.checks import DEVIATION, NASH, Check, inapplicable, measured, unchecked
from vicinal.mechanisms.goods._evaluation.checking import reported_outcomes
from vicinal.mechanisms.goods._evaluation.checking.contraction_rate import check_contraction_rate
from vicinal.mechanisms.goods._evaluation.checking.deviation_search import STEP_SIZES, find_best_deviation
from vicinal.mechanisms.goods._evaluation.checking.outcome_checks import OutcomeChecks
from vicinal.mechanisms.goods._evaluation.checking.rebuilt_contracts import (
    message_rounding_error,
    rebuild_contracts,
)

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.node.protocol.numbers import Matrix

# A relative gain from deviating up to this value is treated as rounding error. A payoff has terms that
# cancel, and the check adds them in a different order than the agents do, which causes tiny apparent gains. A
# faulty tax rule would allow far larger gains.
MAX_RELATIVE_GAIN = 1e-9
# The numerical search for profitable deviations covers at most this many agents, evenly spread over the ids.
# The closed-form best response is tried for all agents.
MAX_SEARCHED_AGENTS = 2000


class BestResponseChecks(OutcomeChecks):
    """A recorded run with the contracts that its agents have agreed on."""

    def __init__(self, run: RecordedRun) -> None:
        try:
            self.rebuilt = rebuild_contracts(run.loaded.game())
        except ValueError as error:
            raise UserError(f"{run.loaded.path}: the agents would refuse to run: {error}") from None
        super().__init__(run)
        self.messages = reported_outcomes.read_final_messages(run, self.rebuilt.contracts)

    def check_reported_results(self) -> Check:
        drift = reported_outcomes.bound_message_drift(self.rebuilt, free=self.run.free)
        return reported_outcomes.check_recomputed_outcomes(
            self.results, self.game.graph, self.rebuilt.contracts, self.share, self.scales, drift
        )

    def check_messages(self) -> Iterator[Check]:
        if "contract" in self.rules:  # the run's own checks search for deviations
            yield inapplicable(
                NASH, "the thesis has the equilibrium in closed form only for its own contract"
            )
            return
        yield check_contraction_rate(self.run, self.rebuilt, self.messages)
        yield self.check_equilibrium()
        yield self.check_deviations()

    def list_converged_allocations(self) -> list[Matrix]:
        if self.run.free or self.run.missing_rounds():
            return []
        rounds, allocations = self.run.complete("allocation")
        return list(allocations[np.isin(rounds, self._list_converged_rounds())])

    def is_outcome_recorded(self) -> bool:
        last_round = self.run.complete("tax")[0][-1:]
        return super().is_outcome_recorded() or bool(np.isin(last_round, self._list_converged_rounds()).all())

    def _list_converged_rounds(self) -> list[int]:
        rounds, residuals = self.run.complete("residual")
        threshold = max(self.rebuilt.threshold, message_rounding_error(self.rebuilt, self.messages))
        return list(map(int, rounds[(residuals <= threshold).all(axis=(1, 2))]))

    def allow_infeasibility(self) -> float:
        if self.public:
            return super().allow_infeasibility()
        # Each agent stops within its own tolerance, which may be finer than the limit of efficiency.
        return float(self.rules["stopping"]["tolerance"]) * self.scale * len(self.agents) / self.largest

    def check_equilibrium(self) -> Check:
        """Compare the agents' final messages with the closed-form equilibrium."""
        rebuilt = self.rebuilt
        if self.rules.get("bounded"):
            return unchecked(
                NASH, "with floors or ceilings the accuracy is proved for allocations, not for messages"
            )
        equilibrium = rebuilt.nash(self.optimum)
        distance = rebuilt.size({i: self.messages[i] - equilibrium[i] for i in self.agents})
        slack = message_rounding_error(rebuilt, equilibrium)
        tolerance = rebuilt.reach * max(1.0, slack / rebuilt.threshold) + slack
        return measured(
            NASH,
            distance,
            tolerance,
            f"distance of the final messages from the closed-form Nash message in the {rebuilt.norm}; "
            f"the limit follows from the agents' residual threshold {rebuilt.threshold:.2e}",
        )

    def check_deviations(self) -> Check:
        """Compare each agent's payoff with the best it could get while the other messages stay fixed."""
        agent_count = len(self.agents)
        count = min(agent_count, MAX_SEARCHED_AGENTS)
        searched = {self.agents[k * agent_count // count] for k in range(count)}
        worst = -math.inf
        tried = 0
        flaw = None
        description, tolerance = "", self._allowed_gain()
        for k, i in enumerate(self.agents):
            contract = self.rebuilt.contracts[i]
            view = self.rebuilt.view(i, self.messages)
            neighbour_messages: list[Matrix] = [self.messages[j] for j in self.rebuilt.in_neighbours[i]]
            best = find_best_deviation(
                contract,
                view,
                self.messages[i],
                neighbour_messages,
                [k, agent_count],
                search=i in searched,
                amount=self.scale,
                money=self.scales.tax_error_floor,
            )
            payoff = self.payoff(i)
            tried += best.tried
            gain = (best.payoff - payoff) / best.scale
            if gain > worst:
                worst = gain
                description = (
                    f"{i} has payoff {payoff:.9g} and would gain {best.payoff - payoff:.1e} by {best.how}"
                )
            if flaw is None and -gain > tolerance:
                flaw = (
                    f"agent {i} reports a payoff of {payoff:.9g}, {payoff - best.payoff:.1e} more than "
                    "the best message found gives"
                )
        scope = (
            "every agent"
            if len(searched) == agent_count
            else f"{format_count(len(searched), 'agent')}, the closed form for all"
        )
        return measured(
            DEVIATION,
            worst,
            tolerance,
            f"largest gain relative to the terms of the payoff: {description}; "
            f"best responses in closed form and {tried:,} messages searched, "
            f"sizes {STEP_SIZES[0]:g} to {STEP_SIZES[-1]:g}, for {scope}; "
            f"{self._explain_allowed_gain()}",
            flaw,
        )

    def _allowed_gain(self) -> float:
        if self.run.free or self.rules.get("bounded"):
            return MAX_RELATIVE_GAIN + 2.0 * self.accuracy
        # Agents stop at a small distance r from their best responses, so a deviation can still gain up to
        # c * r^2 / 2, where c is the payoff's curvature. Tolerate that gain. The utility contributes to c,
        # and so do two parts of the tax. These are the penalties for inaccurate relaying (curvature 2 each),
        # and the penalty on the gap between an agent's demand and a neighbour's copy of it.
        first = self.rebuilt.contracts[self.agents[0]]
        delta, penalty = np.asarray(first.delta), np.max(first.penalty)  # type: ignore[attr-defined]
        stiffness = float(np.max(delta if self.public else 1.0 / delta) + 4.0 * penalty)
        curvature = max(float(u.curvature[1].max()) for u in self.utilities.values()) + stiffness
        numbers = max(message.size for message in self.messages.values())
        return (
            MAX_RELATIVE_GAIN
            + 0.5 * curvature * numbers * self.rebuilt.threshold**2 / self.scales.tax_error_floor
        )

    def _explain_allowed_gain(self) -> str:
        if self.run.free:
            return "the limit allows for final messages from different ticks in asynchronous mode"
        if self.rules.get("bounded"):
            return "the limit allows a share to exceed its bound by the run's tolerance"
        return "the limit allows for rounding and for a residual within the threshold"
