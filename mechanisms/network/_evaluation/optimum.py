"""Compute the central planner's optimum, the reference solution for network runs.

The solver is an interior-point method that is independent of the price dynamics, followed by Newton's method
on the active constraints. It first tries predictor-corrector steps, which nearly always converge. They can
cycle if a utility saturates, because the curvature then changes quickly. In that case it follows the central
path by Newton's method with a line search, which converges for every strictly convex function.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, cast

import numpy as np

from vicinal.mechanisms.network._evaluation.rescaling import rescale_program, restrict_to_saturated
from vicinal.mechanisms.network._evaluation.welfare_program import WelfareProgram
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from vicinal.mechanisms.network._protocol.contracts.contract import NetworkContract
    from vicinal.mechanisms.network._protocol.contracts.valuations import Valuation
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector

MAX_ITERATIONS = 200
# The solver's result is inaccurate for agents with negligible marginal utility, so the problem is solved
# again for those agents alone. This is the maximum number of such refinements. Each adds at least seven
# digits of accuracy.
_MAX_LEVELS = 40
# The largest relative error in the optimality (KKT) conditions that the solver accepts.
ACCEPTABLE_RESIDUAL = 1e-7
# The error that the solver aims for, about the size of rounding error. The extra accuracy matters when
# utilities are nearly flat, because even a price as small as ``ACCEPTABLE_RESIDUAL`` can then determine the
# allocation.
TARGET_RESIDUAL = 1e-13
# An agent counts as nearly saturated if its marginal utility is below this fraction of the largest marginal
# utility at the solver's starting point.
SATURATION_FRACTION = 1e-3
# Settings of the barrier method. The barrier weight is multiplied by FALL until it reaches END times the
# problem's scale of money. At most STEPS Newton steps are taken for each weight.
BARRIER_DECREASE = 0.1
FINAL_BARRIER_WEIGHT = 1e-16
MAX_BARRIER_STEPS = 60


class WelfareProgramNotSolved(Exception):
    """The planner's problem could not be solved accurately enough to verify a run."""


@dataclass(frozen=True, slots=True)
class NetworkOptimum:
    """The allocation that maximises the agents' total utility, and its Lagrange multipliers.

    Attributes:
        allocation: agent -> x_i*.
        prices: link or row -> its multiplier.
        welfare: sum of v_i(x_i*).
        residual: the largest violation of a KKT condition, relative to the size of its terms.
        receivers: in multicast, link -> receiver -> the multiplier of a x <= m_k.
    """

    allocation: Mapping[AgentId, float]
    prices: Mapping[str, float]
    welfare: float
    residual: float
    receivers: Mapping[str, Mapping[AgentId, float]] = field(default_factory=dict)


def build_welfare_program(contracts: Mapping[AgentId, NetworkContract]) -> WelfareProgram:
    """Build the welfare maximisation problem from the links and constraints that the agents know.

    Raises:
        TypeError: if the contracts belong to different mechanisms.
    """
    kinds = {type(contract) for contract in contracts.values()}
    if len(kinds) != 1:
        raise TypeError(f"one mechanism expected, got {sorted(kind.__name__ for kind in kinds)}")
    first = next(iter(contracts.values()))
    if isinstance(first, LinearContract):
        return _build_linear_program(cast("Mapping[AgentId, LinearContract]", contracts))
    if isinstance(first, UnicastContract):
        return _build_unicast_program(cast("Mapping[AgentId, UnicastContract]", contracts))
    if isinstance(first, MulticastContract):
        return _build_multicast_program(cast("Mapping[AgentId, MulticastContract]", contracts))
    raise TypeError(f"not a network contract: {type(first).__name__}")


def _build_unicast_program(contracts: Mapping[AgentId, UnicastContract]) -> WelfareProgram:
    """Build the program with one variable per agent and one constraint per link."""
    columns = {i: k for k, i in enumerate(sorted(contracts))}
    links = {name: link for contract in contracts.values() for name, link in contract.links.items()}
    names = sorted(links)
    entries = [{columns[i]: a for i, a in links[name].coefficients.items()} for name in names]
    return WelfareProgram(
        tuple((i,) for i in columns),
        _dense_matrix(entries, len(columns)),
        np.array([links[name].capacity for name in names]),
        tuple(names),
        np.array([_choose_starting_rate(i, contracts[i]) for i in columns]),
    )


def _build_multicast_program(contracts: Mapping[AgentId, MulticastContract]) -> WelfareProgram:
    """Build the program with one variable per agent, and one for each group's use of each link.

    A group's use is at least that of each of its receivers, and the groups' uses share the link's capacity.
    """
    columns = {i: k for k, i in enumerate(sorted(contracts))}
    links = {name: link for contract in contracts.values() for name, link in contract.links.items()}
    sharing: list[tuple[AgentId, ...]] = [(i,) for i in columns]
    start = [_choose_starting_rate(i, contracts[i]) for i in columns]
    entries: list[dict[int, float]] = []
    limits: list[float] = []
    names: list[str] = []
    ties: dict[int, tuple[str, AgentId]] = {}
    for name in sorted(links):
        link = links[name]
        groups = link.users_by_group()
        total_use = {}
        for receivers in groups.values():
            group_column = len(sharing)
            sharing.append(())
            start.append(0.5 * link.capacity / len(groups))
            total_use[group_column] = 1.0
            for i in receivers:
                ties[len(entries)] = (name, i)
                entries.append({columns[i]: link.coefficients[i], group_column: -1.0})
                limits.append(0.0)
                names.append("")
        entries.append(total_use)
        limits.append(link.capacity)
        names.append(name)
    rows = _dense_matrix(entries, len(sharing))
    return WelfareProgram(tuple(sharing), rows, np.array(limits), tuple(names), np.array(start), ties)


def _choose_starting_rate(agent: AgentId, contract: UnicastContract | MulticastContract) -> float:
    """Return a strictly feasible rate. Multicast groups start with equal parts of half of each link's
    capacity, and this rate uses at most half of such a part.
    """
    return min(
        0.25 * link.capacity / (link.coefficients[agent] * len(link.members))
        for link in contract.links.values()
    )


def _build_linear_program(contracts: Mapping[AgentId, LinearContract]) -> WelfareProgram:
    sharing = sorted({c.group.members if c.group is not None else (i,) for i, c in contracts.items()})
    at = {i: k for k, members in enumerate(sharing) for i in members}
    rows = {name: row for c in contracts.values() for name, row in c.rows.items()}
    entries = [{at[on[0]]: a for a, on in rows[name].reduced} for name in sorted(rows)]
    # Give every allocation an upper bound. An allocation that appears in no constraint would otherwise be
    # unbounded.
    ceilings = [min(contracts[i].highest for i in members) for members in sharing]
    limits = [rows[name].capacity for name in sorted(rows)]
    matrix = np.vstack([_dense_matrix(entries, len(sharing)), np.eye(len(sharing))])
    names = (*sorted(rows), *("" for _ in sharing))
    start = np.array(
        [
            0.75 * (contracts[members[0]].lowest or min(contracts[i].equal_share for i in members))
            for members in sharing
        ]
    )
    return WelfareProgram(tuple(sharing), matrix, np.array([*limits, *ceilings]), names, start)


def _dense_matrix(entries: Sequence[Mapping[int, float]], width: int) -> Matrix:
    matrix = np.zeros((len(entries), width))
    for row, entry in enumerate(entries):
        matrix[row, list(entry)] = list(entry.values())
    return matrix


def solve_welfare_program(problem: WelfareProgram, valuations: Mapping[AgentId, Valuation]) -> NetworkOptimum:
    """Return the allocation that maximises the sum of the agents' utilities, with its link prices.

    Raises:
        WelfareProgramNotSolved: if the KKT conditions are violated by more than 1e-7 of the size of their
            terms.
    """
    x, prices, residual = _solve_by_levels(problem, valuations, _MAX_LEVELS)
    allocation = {i: float(x[k]) for k, members in enumerate(problem.sharing) for i in members}
    receivers: dict[str, dict[AgentId, float]] = {}
    for row, (name, j) in problem.ties.items():
        receivers.setdefault(name, {})[j] = float(prices[row])
    return NetworkOptimum(
        {i: allocation[i] for i in sorted(allocation)},
        {name: float(p) for name, p in zip(problem.names, prices, strict=True) if name},
        math.fsum(valuations[i].value(x_i) for i, x_i in allocation.items()),
        residual,
        receivers,
    )


def _solve_by_levels(
    problem: WelfareProgram, valuations: Mapping[AgentId, Valuation], levels: int
) -> tuple[Vector, Vector, float]:
    """Solve the welfare problem. Return the allocations, the prices and the error in the optimality
    conditions.

    The allocations of agents with negligible marginal utility are refined recursively, at most ``levels``
    deep.
    """
    scaled, utilities, amount, price_units = rescale_program(problem, valuations)
    planner = _WelfareSolver(scaled, utilities)
    best, residual = planner.better_of_polished(planner.run_predictor_corrector())
    if not residual <= TARGET_RESIDUAL:
        last = None
        for point in planner.follow_central_path():
            found, off = planner.better_of_polished(point, last)
            # Among solutions that are exact up to rounding, prefer the last one. It comes from the smallest
            # barrier weight, which separates active from inactive constraints most clearly.
            if off <= TARGET_RESIDUAL or not residual <= off:
                best, residual = found, off
            last = point
    if not residual <= ACCEPTABLE_RESIDUAL:
        raise WelfareProgramNotSolved(f"the planner's KKT conditions are violated by {residual:.3g}")
    x, prices = np.maximum(best[0], 0.0) * amount, best[1] * price_units
    negligible = ACCEPTABLE_RESIDUAL * planner._price_scale(planner.slope(best[0]))
    saturated = np.array([bool(vs) and all(v.increasing for v in vs) for vs in planner._valuations])
    saturated &= (planner.slope(best[0]) < negligible) & (x > 0.0)
    if levels and (rest := restrict_to_saturated(problem, x, saturated)) is not None:
        smaller, rows, columns = rest
        x[columns], finer, off = _solve_by_levels(smaller, valuations, levels - 1)
        prices[rows] = np.where(best[1][rows] < negligible, finer, prices[rows])
        residual = max(residual, off)
    return x, prices, residual


Iterate = tuple["Vector", "Vector", "Vector"]


class _WelfareSolver:
    """An interior-point solver for one welfare maximisation problem. Each iterate (a ``Iterate``) holds the
    amounts x, the constraints' prices, and the multipliers of x >= 0.
    """

    def __init__(self, problem: WelfareProgram, valuations: Mapping[AgentId, Valuation]) -> None:
        self.problem = problem
        self.rows, self.limits = problem.rows, problem.limits
        self._valuations = [[valuations[i] for i in members] for members in problem.sharing]
        self._steepest = float(np.abs(self.slope(problem.start)).max()) or 1.0

    def slope(self, x: Vector) -> Vector:
        return np.array(
            [sum(v.slope(t) for v in vs) for vs, t in zip(self._valuations, x.tolist(), strict=True)]
        )

    def curvature(self, x: Vector) -> Vector:
        return np.array(
            [sum(v.curvature(t) for v in vs) for vs, t in zip(self._valuations, x.tolist(), strict=True)]
        )

    def _price_scale(self, slope: Vector) -> float:
        """Return the largest marginal utility, as a scale for prices. The result is kept above a small
        minimum, because marginal utilities near 0 are only rounding noise.
        """
        return max(float(np.abs(slope).max()), SATURATION_FRACTION * self._steepest) + 1e-300

    def residual(self, x: Vector, prices: Vector, bounds: Vector) -> float:
        slope = self.slope(x)
        scale = self._price_scale(slope)
        size = max(float(np.abs(x).max()), 1e-9 * float(self.problem.start.min()))
        slack = self.limits - self.rows @ x
        free = np.abs(slope - self.rows.T @ prices + bounds).max() / scale
        over = max(0.0, float((-slack).max()), float((-x).max())) / size
        loose = max(float((prices * np.abs(slack)).max()), float((bounds * np.abs(x)).max())) / (scale * size)
        signs = max(0.0, float((-prices).max()), float((-bounds).max())) / scale
        return max(float(free), over, loose, signs)

    # Suppress overflow warnings. An overflow ends the search, and the result's accuracy is checked later.
    @np.errstate(over="ignore", invalid="ignore", divide="ignore")
    def run_predictor_corrector(self) -> Iterate:
        """Take predictor-corrector steps until the residual stops falling, and return the best point."""
        x = self.problem.start.copy()
        scale = max(1e-9, float(np.abs(self.slope(x)).max()))
        matrix = np.vstack([self.rows, -np.eye(x.size)])
        limits = np.concatenate([self.limits, np.zeros(x.size)])
        m = self.limits.size
        slack = limits - matrix @ x
        dual = scale * float(np.median(slack)) / slack
        best = (x, dual[: self.limits.size], dual[self.limits.size :])
        least = math.inf
        since = 0
        for _ in range(MAX_ITERATIONS):
            gradient = -self.slope(x) + matrix.T @ dual
            hessian = self.curvature(x)
            missing = matrix @ x + slack - limits

            def step(target: Vector) -> tuple[Vector, Vector, Vector]:
                weights = dual / slack  # noqa: B023 - called within this iteration only
                # The constraints x >= 0 contribute only to the diagonal of the Newton system.
                system = (self.rows.T * weights[:m]) @ self.rows + np.diag(hessian + weights[m:])  # noqa: B023
                right = -gradient - matrix.T @ (weights * missing + target / slack)  # noqa: B023
                dx = np.linalg.solve(system, right)
                ds = -missing - matrix @ dx  # noqa: B023
                return dx, ds, (target - dual * ds) / slack  # noqa: B023

            try:
                dx, ds, dd = step(-dual * slack)
                mean = float(dual @ slack) / slack.size
                if not mean > 0.0:
                    break  # the complementarity gap is 0, and the corrector would divide by it
                reach = min(_max_step_length(slack, ds), _max_step_length(dual, dd))
                then = float((dual + reach * dd) @ (slack + reach * ds)) / slack.size
                target = (then / mean) ** 3 * mean - dual * slack - ds * dd
                dx, ds, dd = step(target)
            except np.linalg.LinAlgError:
                break  # the system is singular; the caller checks the residual
            reach = 0.995 * min(_max_step_length(slack, ds), _max_step_length(dual, dd))
            x, slack, dual = x + reach * dx, slack + reach * ds, dual + reach * dd
            found = (x, dual[: self.limits.size], dual[self.limits.size :])
            residual = self.residual(*found)
            if residual < least:
                best = found
                least = residual
                since = 0
            else:
                since += 1
            # Stop once the error is small and no longer falls. Near the optimum the equations are
            # ill-conditioned, so further steps would only make the error fluctuate. ``polish_on_active_set``
            # refines the result later.
            if least < 1e-9 and since >= 3:
                break
            if residual < 1e-13 or not np.isfinite(residual) or residual > 1e3 * max(least, 1e-9):
                break
        return best

    @np.errstate(over="ignore", invalid="ignore", divide="ignore")
    def follow_central_path(self) -> Iterator[Iterate]:
        """Yield ever more accurate solutions of the welfare problem by the logarithmic barrier method.

        Each minimises -sum v_i - weight * sum log(slack), for a smaller barrier weight than the last.
        """
        x = self.problem.start.copy()
        matrix = np.vstack([self.rows, -np.eye(x.size)])
        limits = np.concatenate([self.limits, np.zeros(x.size)])
        m = self.limits.size
        money = float(np.abs(self.slope(x)) @ np.abs(x))
        weight, slack = money, limits - matrix @ x
        while weight > FINAL_BARRIER_WEIGHT * money:
            weight *= BARRIER_DECREASE
            for _ in range(MAX_BARRIER_STEPS):
                gradient = -self.slope(x) + matrix.T @ (weight / slack)
                bent = (matrix.T * (weight / slack**2)) @ matrix + np.diag(self.curvature(x))
                size = 1.0 / np.sqrt(np.diag(bent))
                try:
                    step = -size * np.linalg.solve(size[:, None] * bent * size, size * gradient)
                except np.linalg.LinAlgError:
                    return  # the system has become singular
                falls = -float(gradient @ step)
                narrower = -matrix @ step
                part = min(1.0, 0.99 * _max_step_length(slack, narrower, math.inf))
                value = self._barrier(x, slack, weight)
                # Backtracking line search with the Armijo condition, allowing for rounding.
                while part > 1e-12:
                    found = self._barrier(x + part * step, slack + part * narrower, weight)
                    if found <= value - 0.1 * part * falls + 1e-15 * (abs(value) + money):
                        break
                    part *= 0.5
                # Update each constraint's slack incrementally. Recomputing a slack near 0 as capacity minus
                # load would give only rounding error.
                x, slack = x + part * step, slack + part * narrower
                if not falls > 1e-8 * weight:
                    break  # convergence is quadratic, so the remaining error is negligible
            yield x, weight / slack[:m], weight / slack[m:]

    def _barrier(self, x: Vector, slack: Vector, weight: float) -> float:
        worth = math.fsum(v.value(t) for vs, t in zip(self._valuations, x.tolist(), strict=True) for v in vs)
        return -worth - weight * float(np.log(slack).sum())

    @np.errstate(over="ignore", invalid="ignore")
    def better_of_polished(self, found: Iterate, last: Iterate | None = None) -> tuple[Iterate, float]:
        """Try to refine a solution with Newton's method. Return the more accurate of the original and the
        refined solution, and its KKT residual.
        """
        residual, polished = self.residual(*found), self.polish_on_active_set(*found, last)
        if polished is not None and (off := self.residual(*polished)) < max(
            residual, TARGET_RESIDUAL * (last is not None)
        ):
            return polished, off
        return found, residual

    def polish_on_active_set(
        self, x: Vector, prices: Vector, bounds: Vector, last: Iterate | None = None
    ) -> Iterate | None:
        """Refine a point by Newton's method on the KKT equations of its active set; None on failure.

        Args:
            x, prices, bounds: the point.
            last: the previous point on the central path. If given, a constraint is active if its slack fell
                faster than its price, which works for tiny prices. Otherwise their sizes are compared.
        """
        slack = self.limits - self.rows @ x
        scale, size = self._price_scale(self.slope(x)), float(np.abs(x).max())
        tight, gone = prices / scale > np.abs(slack) / size, bounds / scale > x / size
        if last is not None:
            before = self.limits - self.rows @ last[0]
            tight, gone = prices * np.abs(before) > np.abs(slack) * last[1], bounds * last[0] > x * last[2]
        scarce, free = np.flatnonzero(tight), np.flatnonzero(~gone)
        x, prices = np.where(gone, 0.0, x), np.where(tight, prices, 0.0)
        rows = self.rows[np.ix_(scarce, free)]
        for _ in range(8):
            slope = self.slope(x)
            if not np.isfinite(slope).all():
                return None  # Give up: an agent's allocation is 0, where its utility has infinite slope.
            errors = np.concatenate(
                [slope[free] - rows.T @ prices[scarce], (self.limits - self.rows @ x)[scarce]]
            )
            system = np.block(
                [[-np.diag(self.curvature(x)[free]), -rows.T], [-rows, np.zeros((scarce.size, scarce.size))]]
            )
            try:
                change = np.linalg.solve(system, -errors)
            # Linearly dependent constraints make the system singular. Any solution will do, so use least
            # squares.
            except np.linalg.LinAlgError:
                change = np.linalg.lstsq(system, -errors, rcond=None)[0]
            x, prices = x.copy(), prices.copy()
            x[free] += change[: free.size]
            prices[scarce] += change[free.size :]
            if not np.isfinite(x).all() or (x < -1e-6 * size).any():
                return None
            if float(np.abs(change[: free.size]).max(initial=0.0)) <= 1e-16 * size:
                break
        return x, prices, np.maximum(0.0, self.rows.T @ prices - self.slope(x)) * (x <= 0.0)


def _max_step_length(values: Vector, change: Vector, most: float = 1.0) -> float:
    """Return the largest step length, capped at ``most``, for which ``values + step * change`` is >= 0."""
    falling = change < 0.0
    return min(most, float((-values[falling] / change[falling]).min())) if falling.any() else most
