"""The price search "admm": ADMM for the sharing problem, run as a fixed-point iteration with Anderson
acceleration.

Each agent keeps a ``state`` per own limit and period, and all agents know its weighted sum ``total``. Agents
branch only on numbers that came down the tree, so they stay in step on different processors.
"""

from collections.abc import Generator
from dataclasses import replace
from typing import Any

import numpy as np

from vicinal.mechanisms.convex._protocol.clarabel_solver import prepare_quadratic_solver, solve_best_response
from vicinal.mechanisms.convex._protocol.convex_program import (
    Array,
    ConvexProgram,
    largest_entry,
    measure_violation,
)
from vicinal.mechanisms.convex._protocol.price_search import (
    RESCALE_THRESHOLD,
    CommonScales,
    PriceSearchState,
    PriceSearchTask,
    SharedLimits,
    agree_on_scales,
    solve_linear_or_nan,
)
from vicinal.mechanisms.convex._protocol.settled_prices import SETTLING_MARGIN, is_small_move
from vicinal.node.consensus._tree_aggregation import AggregationReply, TreeAggregation

_MAX_STEPS = 3000
_ANDERSON_MEMORY = 10
_PROOF_WAIT = 5  # iterations between two tests of optimality
_PROBE_WAIT = 25  # iterations between two tests of infeasibility
_PENALTY_WAIT = 20  # iterations between two changes of the penalty
# Beyond an optimal state, the search aims at one that is so many times finer. It ends at the usual accuracy
# if the prices have hardly moved since the last, and otherwise at the finest.
_REFINEMENT = 10.0
_USUAL_ACCURACY = 1e-8
_FINEST_ACCURACY = 1e-10
# Only a small agent makes a small overload matter. It counts in full if the limit is so many times as large.
_SMALL_AGENT_RATIO = 1e3
# It may take so many more steps while it lacks the usual accuracy, and afterwards as many as it has taken.
_MAX_SETTLING_STEPS = 400
# With cones, the solvers' noise often keeps it from that accuracy. So it ends after so many noisy steps
# whose prices are still those of the last optimal state. Without cones, further steps do improve the prices.
_MAX_NOISY_STEPS = 3
# Prices drift if their scaled move differs from that at the last tuning by less than this share.
_DRIFT_SHARE = 0.1


def run_admm(task: PriceSearchTask) -> Generator[TreeAggregation | PriceSearchState, Any]:
    """Run ADMM for one agent. Yield requests for sums over all agents, and the state after each iteration."""
    program = task.program
    limits = task.limits
    weights = task.coefficients[:, None]
    scales, (squares, (use_scale_sum, agents)) = yield from agree_on_scales(
        task, weights * weights, np.array([program.use_scale, 1.0])
    )
    # If the limits are soft (they may be exceeded), the search minimises the excess load instead of the cost.
    # The objective is then measured in units of load instead of money.
    if task.soft:
        scales = replace(
            scales,
            money=largest_entry(scales.size) / agents,
            least_turnover=float(scales.size.min()) / agents,
        )
    method, next_proof = _AdmmState(task, scales, squares, use_scale_sum / agents or 1.0), 0
    tolerance, last_price = task.tolerance, np.zeros(limits.lower.shape)
    noisy_steps_left = np.inf
    overload_weight = min(1.0, largest_entry(scales.size) / (_SMALL_AGENT_RATIO * scales.resolution))
    for step in range(1, _MAX_STEPS + 1):
        state = yield from method.solve_proximal_step(step)
        excess = limits.excess(state.load)
        violation = 0.0 if task.soft else largest_entry(np.abs(excess) / scales.size)
        feasible = violation <= task.tolerance and overload_weight * violation <= tolerance
        slack, allowed = _measure_slack(task, state, excess, tolerance)
        if feasible and slack <= allowed and step >= next_proof and method.violation <= task.tolerance:
            regret, total, gains = yield from _sum_regrets(program, state.z, task.coefficients @ state.price)
            next_proof = step + _PROOF_WAIT
            # Also test the sum of the positive regrets. Rounding can make one agent's regret negative, which
            # would cancel another agent's regret in the plain total.
            if total is not None and (gap := max(abs(total), gains) + slack) <= allowed:
                accuracy = max(gap / state.money, overload_weight * violation)
                more = step if accuracy <= _USUAL_ACCURACY else _MAX_SETTLING_STEPS
                state = replace(
                    state, status="optimal", gap=gap, verified=regret <= allowed, settling_steps=more
                )
        # Record the duality gap as the error of the search. The gap is known only in the last iteration, so
        # earlier iterations record ADMM's residual instead.
        error = (
            state.gap / state.turnover
            if state.status == "optimal"
            else method.residual_norm**0.5 / largest_entry(scales.size)
        )
        task.observe(program.use(state.z), max(error, violation))
        yield state
        if state.status == "optimal":
            if accuracy <= (_USUAL_ACCURACY if _is_near(state, limits, last_price) else _FINEST_ACCURACY):
                return
            tolerance = max(max(error, overload_weight * violation) / _REFINEMENT, _FINEST_ACCURACY)
            last_price, noisy_steps_left = state.price, _MAX_NOISY_STEPS
            method.begin_settling()
        elif task.has_cones and method.is_noisy and _is_near(state, limits, last_price):
            noisy_steps_left -= 1
            if not noisy_steps_left:
                return
        if step % _PROBE_WAIT == 0 and (yield from _is_futile(method, state, excess, violation)):
            return
        method.advance(step, state.load)


def _measure_slack(
    task: PriceSearchTask, state: PriceSearchState, excess: Array, tolerance: float
) -> tuple[float, float]:
    """Return the limits' part of the duality gap, and the largest gap that the tolerance allows."""
    unused = task.limits.monetary_value(state.price) - state.price * state.load
    overload = task.lengths * np.abs(excess)
    slack = float(np.abs(unused + task.soft * overload).sum())
    allowed = tolerance * state.turnover
    # With soft limits, the search minimises the excess load. If that excess is small, tighten the
    # tolerance so that the excess still has a small relative error.
    if task.soft:
        allowed = float(np.clip(task.tolerance * overload.sum(), 1e-3 * allowed, allowed))
    return slack, allowed


def _is_futile(
    method: _AdmmState, state: PriceSearchState, excess: Array, violation: float
) -> Generator[TreeAggregation, AggregationReply, bool]:
    """Return whether the search needs other scales, or the shared limits cannot be met at all."""
    task, size = method.task, largest_entry(method.scales.size)
    if task.may_rescale and state.used < RESCALE_THRESHOLD * size:
        return True
    if not (task.suspicious and violation > task.tolerance):
        return False
    # Every agent ignores its cost and reduces a weighted sum of the limits' violations as far as it can. If
    # that sum stays positive, the problem is infeasible. The weights are the direction in which the prices of
    # an infeasible problem diverge.
    direction = excess / method.squares / largest_entry(np.abs(excess / method.squares))
    price = task.coefficients @ direction
    _, relief, _ = yield from _sum_regrets(task.program.scale_cost(0.0), state.z, price)
    return relief is not None and bool((direction * excess).sum() - relief > task.tolerance * size)


def _is_near(state: PriceSearchState, limits: SharedLimits, last_price: Array) -> bool:
    """Return whether the prices have hardly moved from ``last_price``."""
    return is_small_move(state, limits, last_price, state.price - last_price, SETTLING_MARGIN)


def _sum_regrets(
    program: ConvexProgram, z: Array, price: Array
) -> Generator[TreeAggregation, AggregationReply, tuple[float, float | None, float]]:
    """Return this agent's regret, the total regret of all agents, and the total of the positive regrets.

    Regret is what an agent would save by switching from its schedule ``z`` to its best response to ``price``.
    The total is None if any agent's solver failed.
    """
    best = solve_best_response(program, price)
    regret = (
        program.cost(z) - program.cost(best.z) + float(price @ program.U @ (z - best.z))
        if best.solved
        else 0.0
    )
    (totals,), (failed,) = yield TreeAggregation(
        [np.array([regret, max(regret, 0.0)])], [float(not best.solved)]
    )
    return regret, None if failed else float(totals[0]), float(totals[1])


def _anderson_weights(sums: list[Array]) -> list[Array]:
    """Compute the weights with which Anderson acceleration combines past iterates.

    They solve a regularised system with the Gram matrix in ``sums``. Only the root of the spanning tree calls
    this.
    """
    load, totals, overlap, gram, (spread,) = sums
    ridge = 1e-8 * (spread + gram.trace()) + 1e-300
    return [load, totals, solve_linear_or_nan(gram + ridge * np.eye(len(gram)), overlap)]


class _AdmmState:
    """One agent's ADMM state.

    Each shared limit bounds a weighted sum of the agents' use. ``squares`` holds the sum of the squared
    weights for each limit.
    """

    def __init__(self, task: PriceSearchTask, scales: CommonScales, squares: Array, mean_use: float) -> None:
        self.task = task
        self.scales = scales
        self.squares = squares
        self.weights = task.coefficients[:, None]
        self.member = self.weights != 0
        self.state: Array = np.zeros(task.limits.lower.shape)
        self.total: Array = np.zeros(task.limits.lower.shape)
        # The unaccelerated iterate is kept in case the accelerated one increases the residual.
        self.fallback: tuple[Array, Array, float] | None = None
        self.next_tuning = float(_PENALTY_WAIT)
        self.last_move: Array = np.zeros(task.limits.lower.shape)
        self.is_settling = False
        self.first_penalty = scales.money / (mean_use * mean_use)
        self._set_penalty(self.first_penalty)

    def begin_settling(self) -> None:
        """Solve to rounding from now on. The usual noise would hide the room of a nearly full limit."""
        if not self.is_settling:
            self.is_settling = True
            self._prepare_solver()

    def _prepare_solver(self) -> None:
        program = self.task.program
        square = program.P + self.penalty * self.member.sum() * program.U.T @ program.U
        self.minimise = prepare_quadratic_solver(program, square / self.scales.money, finest=self.is_settling)

    def _set_penalty(self, penalty: float) -> None:
        self.penalty = penalty
        self._prepare_solver()
        # Anderson acceleration extrapolates from these past iterations. Each entry holds three things from
        # one iteration: the new ``self.state``, the residual and the new ``self.total``.
        self.history: list[Array] = []
        # With exact solvers, the next ``residual_norm`` is at most this. Only a step without acceleration and
        # with the same penalty has such a bound.
        self.residual_bound = np.inf

    @property
    def is_noisy(self) -> bool:
        """Whether the residual has grown by so much that the solvers' errors must be of its own size."""
        return bool(self.residual_norm > 2 * self.residual_bound)

    def _scaled_price(self) -> Array:
        """Return ADMM's scaled dual variables, which are the prices divided by the penalty parameter.

        When the search minimises the excess over the limits, no price is beyond its period's relative length.
        """
        max_dual = self.task.lengths / self.penalty if self.task.soft else np.inf
        return np.asarray(np.clip(self.task.limits.excess(self.total) / self.squares, -max_dual, max_dual))

    def solve_proximal_step(
        self, step: int
    ) -> Generator[TreeAggregation, AggregationReply, PriceSearchState]:
        """Solve this agent's proximal problem, sum loads and residuals over all agents, and return the
        iterate.
        """
        program = self.task.program
        weights = self.weights
        dual = self._scaled_price()
        pull = (self.member * program.u - self.state + 2 * weights * dual).sum(0)
        minimum = self.minimise((program.q + self.penalty * pull @ program.U) / self.scales.money)
        use, price = program.use(minimum.z), self.penalty * dual
        residual = self.member * use - self.state + weights * dual
        self.history = [
            *self.history[-_ANDERSON_MEMORY:],
            np.array([self.state + residual, residual, self.total]),
        ]
        changes = np.diff(self.history, axis=0).reshape(-1, 3, residual.size)
        states, residuals = changes[:, 0], changes[:, 1]
        spent = abs(program.cost(minimum.z)) + np.abs(self.task.coefficients @ price) @ np.abs(use)
        sums = [
            weights * use,
            np.array(
                [
                    (residual * residual).sum(),
                    self.member.sum() * use @ use,
                    spent,
                    largest_entry(np.abs(weights * use)),
                ]
            ),
            residuals @ residual.ravel(),
            residuals @ residuals.T,
            np.array([(states * states).sum()]),
        ]
        (load, totals, self.mix), (self.violation,) = yield TreeAggregation(
            sums,
            [measure_violation(program, minimum.z)],
            _anderson_weights,
            [term.shape for term in sums[:3]],
            threshold=self.task.tolerance,
        )
        self.residual_norm, self.use_norm, turnover, used = totals.tolist()
        turnover, used = max(turnover, self.scales.least_turnover), max(used, self.scales.resolution)
        return PriceSearchState(
            minimum.z,
            price,
            load,
            self.scales.size,
            steps=step,
            turnover=turnover,
            used=used,
            least_turnover=self.scales.least_turnover,
        )

    def advance(self, step: int, load: Array) -> None:
        """Move to the next ADMM iterate, or undo the last accelerated step if it increased the residual."""
        fallback, self.fallback = self.fallback, None
        if fallback is not None and self.residual_norm > fallback[2]:
            self.state, self.total, self.residual_bound = fallback
            self.history = []
            return
        dual, before = self._scaled_price(), self.total
        self.state, self.total = self.history[-1][0], load + self.squares * dual
        self.history[-1][2] = self.total
        self.residual_bound = self.residual_norm
        if step >= self.next_tuning:
            changed = self._tune_penalty(dual, self.total - before)
            self.next_tuning = (1.2 * step if changed else step) + _PENALTY_WAIT
        if len(self.history) > 2:
            self.fallback = self.state, self.total, self.residual_norm
            self.residual_bound = np.inf
            # Avoid BLAS, whose rounding depends on the processor: all agents must compute the same ``total``.
            shift = (self.mix[:, None, None, None] * np.diff(self.history, axis=0)).sum(0)
            self.state, self.total = self.state - shift[0], self.total - shift[2]

    def _tune_penalty(self, old: Array, moved: Array) -> bool:
        """Adjust the ADMM penalty to balance the relative primal and dual residuals. Return whether it
        changed.

        Beside a nearly full limit or device, the prices drift: no schedule responds, and each step moves them
        by the penalty times the little room. While they settle, a drift therefore raises the penalty until
        they move by their own size between two tunings.
        """
        new = self._scaled_price()
        primal = (self.squares * (new - old) ** 2).sum()
        scale = max((self.squares * new**2).sum(), 1e-30 * self.use_norm, 1e-200)
        dual = (self.residual_norm - 2 * ((new - old) * moved).sum() + primal) / scale
        factor = float(np.clip(np.sqrt(np.sqrt(primal / (self.use_norm or 1) / max(dual, 1e-60))), 0.2, 5))
        change, self.last_move = new - old - self.last_move, new - old
        if self.is_settling and (self.squares * change**2).sum() < _DRIFT_SHARE**2 * primal:
            factor = max(factor, float(np.sqrt(scale / primal)) / _PENALTY_WAIT)
        # Allow the ADMM penalty to move many orders of magnitude from its initial value. This is needed
        # because the initial value is far too small if some agent has a large fixed load.
        if 0.5 < factor < 2 or not 1e-6 < self.penalty * factor / self.first_penalty < 1e12:
            return False
        self.state = self.state + self.weights * new * (1 / factor - 1)
        self.total = self.total + self.squares * new * (1 / factor - 1)
        self._set_penalty(self.penalty * factor)
        return True
