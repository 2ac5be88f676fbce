"""What ``vicinal check`` adds to a run's own checks of goods, however the agents have found the outcome."""

import math
from collections.abc import Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.interface.checks import FEASIBILITY, RATIONALITY, Check, inapplicable, measured, unchecked
from vicinal.mechanisms._recorded_checks import CENTRAL_SOLVER, check_recorded_taxes, compare_central_solvers
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game.outcome import allocation_error_scale
from vicinal.mechanisms.goods._evaluation.checking import convex_planner, reported_outcomes
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem, error_scale_and_tolerance
from vicinal.mechanisms.goods._evaluation.optimum import correctly_rounded_sum
from vicinal.mechanisms.goods._evaluation.searched_optimum import PriceSearchProblem
from vicinal.mechanisms.goods._protocol.price_search.participant import equal_share
from vicinal.mechanisms.goods._protocol.scales import (
    compute_scales_centrally,
    fill_promised_scale,
    has_joint_limits,
)
from vicinal.mechanisms.goods._protocol.schema import goods_results
from vicinal.node.utilities import BoundedUtility
from vicinal.node.utilities._bundles.utility import limit_reach

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.node.protocol.numbers import Matrix


class OutcomeChecks:
    """A recorded run with the optimum and the scales that its checks share. A subclass knows the messages.

    Attributes:
        largest, accuracy: the divisor of an error in an amount, and the largest such error that is allowed.
        scale: the amount to which the agents' own tolerance is relative.
        amount, money: the largest amount of each good, and what such a bundle costs.
    """

    def __init__(self, run: RecordedRun) -> None:
        self.run = run
        self.agents = run.agents
        self.rules = goods_rules(run.rules)
        self.results = goods_results(run.results)
        self.game = run.loaded.game()
        self.public = "features" in self.rules
        self.share = equal_share(self.rules, len(run.agents))
        self.allocation, self.taxes = reported_outcomes.read_allocations_and_taxes(run, len(self.share))
        self.problem = build_welfare_problem(self.rules, self.game.private)
        self.utilities = self.problem.utilities
        self.optimum = self.problem.optimum()
        self.scales = compute_scales_centrally(self.rules, self.game.private.values())
        if isinstance(self.problem, PriceSearchProblem):
            self.scales = self.problem.scales_at(self.optimum.allocation[run.agents[0]])

        largest = float(np.abs(list(self.optimum.allocation.values())).max())
        promised = fill_promised_scale(self.rules, self.scales, largest)
        self.largest, self.accuracy = error_scale_and_tolerance(promised, len(run.agents), largest)
        self.scale = allocation_error_scale(promised, len(run.agents))
        self.amount = np.abs([self.scales.amount, *self.optimum.allocation.values()]).max(axis=0)
        if has_joint_limits(self.rules):
            self.scales = self.scales.at_amounts(self.amount)
        price = np.abs([self.scales.price_error_floor, *self.optimum.prices.values()]).max(axis=0)
        self.money = float((price * self.amount).sum())

    def check_reported_results(self) -> Check:
        """Compare the reported allocations, prices and taxes with what the rules give."""
        raise NotImplementedError

    def check_messages(self) -> Iterator[Check]:
        """Yield the checks of the agents' recorded messages."""
        raise NotImplementedError

    def list_converged_allocations(self) -> list[Matrix]:
        """Return the recorded allocations of the rounds in which all agents had converged."""
        return []

    def payoff(self, agent: str) -> float:
        return self.utilities[agent].value(self.allocation[agent]) - self.taxes[agent]

    def check_feasibility(self) -> Check:
        """Check that shares add up to the capacities, or that all agents get the same public good."""
        recorded = self.list_converged_allocations()
        allocations = [np.array([self.allocation[i] for i in self.agents]), *recorded]
        if self.public:
            errors = np.ptp(allocations, axis=1)
            quantity = "spread of the level among agents"
        else:
            excess = np.array(list(map(correctly_rounded_sum, allocations))) - self.rules["capacities"]
            errors = np.maximum(excess, 0.0) if self.rules.get("at_most") else np.abs(excess)
            quantity = "distance of the shares' sum from a capacity"
        rounds = f"and in {format_count(len(recorded), 'recorded round')} in which all had converged"
        if missing := self.run.missing_rounds():
            rounds = f"because {missing}"
        return measured(
            FEASIBILITY,
            float(errors.max()) / self.largest,
            self.accuracy * (2 if self.public else len(self.agents)),
            f"largest {quantity}, relative to the largest amount, at the end {rounds}; the limit follows "
            "from that of efficiency",
        )

    def check_recorded_taxes(self) -> Iterator[Check]:
        paid = math.fsum(
            float(np.abs(self.optimum.prices[i] * self.allocation[i]).sum()) for i in self.agents
        )
        return check_recorded_taxes(self.run, max(paid, self.money), self.accuracy)

    def check_individual_rationality(self) -> Check:
        """Check that no agent is worse off than with a free equal share, or with no public good."""
        losses = []
        for i, utility in self.utilities.items():
            share = self.share
            if self.rules.get("at_most"):
                nearby = limit_reach(utility, self.allocation[i]) if has_joint_limits(self.rules) else utility
                share = np.minimum(share, nearby.demand(np.zeros(utility.goods)))
            if not isinstance(utility, BoundedUtility) or utility.allows(share):
                payoff = self.payoff(i)
                losses.append(((utility.value(share) - payoff) / max(self.money, abs(payoff)), i))
        if not losses:
            return inapplicable(
                RATIONALITY, "an equal share, the outside option, is outside every agent's bounds"
            )
        worst, agent = max(losses)
        outside = "no public good" if self.public else "a free equal share"
        reason = f"largest relative loss against {outside} ({agent})"
        if excluded := len(self.utilities) - len(losses):
            reason += (
                f"; not guaranteed for {format_count(excluded, 'agent')} whose bounds exclude that share"
            )
        return measured(RATIONALITY, worst, self.accuracy, reason)

    def check_central_solver(self) -> Check:
        """Compare the optimum by which the run is judged with the solution of a convex program."""
        private, rules = self.game.private, self.rules
        if rules.get("joint_prices"):
            return inapplicable(CENTRAL_SOLVER, "utilities of several goods are checked by their values")
        try:
            if self.public:
                best = convex_planner.solve_public_good(private, rules["features"])
            else:
                capacities = np.array(rules["capacities"], dtype=np.float64)
                best = convex_planner.solve_private_goods(private, capacities, at_most="at_most" in rules)
        except convex_planner.UtilityNotExpressible as error:
            return inapplicable(CENTRAL_SOLVER, str(error))
        except convex_planner.OptimumNotFound as error:
            return unchecked(CENTRAL_SOLVER, str(error))
        gain = self.problem.welfare(best) - self.optimum.welfare
        return compare_central_solvers(gain / max(self.money, abs(self.optimum.welfare)))
