"""What ``vicinal check`` adds to a run's own checks of goods, however the agents have found the outcome."""

import math
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.interface.checks import FEASIBILITY, RATIONALITY, Check, inapplicable, measured, shown, unchecked
from vicinal.mechanisms._recorded_checks import (
    CENTRAL_SOLVER,
    RECORDED_TAXES,
    check_recorded_taxes,
    compare_central_solvers,
)
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game.outcome import allocation_error_scale
from vicinal.mechanisms.goods._evaluation.checking import convex_planner, reported_outcomes
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem, error_scale_and_tolerance
from vicinal.mechanisms.goods._evaluation.optimum import correctly_rounded_sum
from vicinal.mechanisms.goods._evaluation.searched_optimum import PriceSearchProblem
from vicinal.mechanisms.goods._protocol.level_floors import (
    find_level_origins,
    has_level_floor,
    read_level_floors,
)
from vicinal.mechanisms.goods._protocol.price_search.participant import equal_share
from vicinal.mechanisms.goods._protocol.scales import (
    FINEST_ACCURACY,
    compute_scales_centrally,
    fill_promised_scale,
    has_joint_limits,
)
from vicinal.mechanisms.goods._protocol.schema import goods_results
from vicinal.node.utilities import BoundedUtility
from vicinal.node.utilities._bundles.utility import limit_reach

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.node.protocol.numbers import Matrix, Vector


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

    def allow_infeasibility(self) -> float:
        """Return the limit of ``feasibility``, relative to the largest amount."""
        return self.accuracy * (2 if self.public else len(self.agents))

    def is_outcome_recorded(self) -> bool:
        """Return whether the last recorded round is late enough to hold the outcome."""
        return self.run.loaded.spec.record.every <= 1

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
            self.allow_infeasibility(),
            f"largest {quantity}, relative to the largest amount, at the end {rounds}; the limit follows "
            "from the tolerance",
        )

    def check_recorded_taxes(self) -> Iterable[Check]:
        if not self.is_outcome_recorded():
            return [unchecked(RECORDED_TAXES, "record.every has left out the rounds after convergence")]
        paid = math.fsum(
            float(np.abs(self.optimum.prices[i] * self.allocation[i]).sum()) for i in self.agents
        )
        return check_recorded_taxes(self.run, max(paid, self.money), self.accuracy, self._list_recorded_flaws)

    def _list_recorded_flaws(self, amounts: Matrix, taxes: Vector) -> Iterator[str]:
        """Describe each agent whose last recorded round is not its outcome, or leaves it with a loss."""
        # That round may be a step away from the outcome, so the two need agree only to half the digits.
        precision = math.sqrt(self.accuracy)
        payments = max(self.money, math.fsum(map(abs, self.taxes.values())))
        # A level of 0 keeps the rounding error of the floor from which the search has set out.
        rounding = FINEST_ACCURACY * np.abs(find_level_origins(self.rules)).max() if self.public else 0.0
        for i, x, tax in zip(self.agents, amounts, taxes.tolist(), strict=True):
            if abs(tax - self.taxes[i]) > precision * payments:
                yield f"agent {i} has recorded another tax than it reports"
            elif np.abs(x - self.allocation[i]).max() > max(precision * self.largest, rounding):
                yield f"agent {i} has recorded another amount than it reports"
            elif "contract" not in self.rules and (self._measure_loss(i, x, tax) or 0.0) > self.accuracy:
                yield f"agent {i} loses by taking part in the last recorded round"

    def _measure_loss(self, agent: str, x: Vector, tax: float) -> float | None:
        """Return an agent's relative loss against its outside option, or None if its bounds exclude that."""
        utility, share = self.utilities[agent], self.share
        if self.rules.get("at_most"):
            nearby = limit_reach(utility, x) if has_joint_limits(self.rules) else utility
            share = np.minimum(share, nearby.demand(np.zeros(utility.goods)))
        if self.public:
            share = find_level_origins(self.rules)
        if isinstance(utility, BoundedUtility) and not utility.allows(share):
            return None
        payoff = utility.value(x) - tax
        outside = utility.value(share)
        if self.public:  # no agent can avoid its price for the level at which the search sets out
            outside -= float(share @ self.optimum.prices[agent])
        return (outside - payoff) / max(self.money, abs(payoff))

    def check_individual_rationality(self) -> Check:
        """Check that no agent is worse off than with a free equal share, or with no public good."""
        losses = [
            (loss, i)
            for i in self.agents
            if (loss := self._measure_loss(i, self.allocation[i], self.taxes[i])) is not None
        ]
        if not losses:
            return inapplicable(
                RATIONALITY, "an equal share, the outside option, is outside every agent's bounds"
            )
        worst, agent = max(losses)
        outside = "no public good" if self.public else "a free equal share"
        if self.public and find_level_origins(self.rules).any():
            outside = "the floor at its own price"
        reason = f"largest relative loss against {outside} ({agent})"
        if excluded := len(self.utilities) - len(losses):
            reason += (
                f"; not guaranteed for {format_count(excluded, 'agent')} whose bounds exclude that share"
            )
        if "contract" in self.rules:  # it may give the agents other rights than the thesis does
            return shown(RATIONALITY, worst, f"{reason}; not required of your own contract")
        return measured(RATIONALITY, worst, self.accuracy, reason)

    def check_central_solver(self) -> Check:
        """Compare the optimum by which the run is judged with the solution of a convex program."""
        private, rules = self.game.private, self.rules
        if rules.get("joint_prices"):
            return inapplicable(CENTRAL_SOLVER, "utilities of several goods are checked by their values")
        try:
            if self.public:
                floors = read_level_floors(rules) if has_level_floor(rules) else None
                best = convex_planner.solve_public_good(private, rules["features"], floors)
            else:
                capacities = np.array(rules["capacities"], dtype=np.float64)
                best = convex_planner.solve_private_goods(private, capacities, at_most="at_most" in rules)
        except convex_planner.UtilityNotExpressible as error:
            return inapplicable(CENTRAL_SOLVER, str(error))
        except convex_planner.OptimumNotFound as error:
            return unchecked(CENTRAL_SOLVER, str(error))
        gain = self.problem.welfare(best) - self.optimum.welfare
        return compare_central_solvers(gain / max(self.money, abs(self.optimum.welfare)))
