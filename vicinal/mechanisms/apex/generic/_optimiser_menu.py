"""One agent's outcomes, charges and regret, computed by calling the user's optimiser."""

import math
import statistics
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.mechanisms.apex.generic.problem import ApexObjective, ApexProblem
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Vector

OPTIMISER_TOLERANCE = 1e-9


@contextmanager
def add_error_context(agent: str, step: str, hint: str = "") -> Iterator[None]:
    """Re-raise any error from the user's code with added context: the agent's id, what it was doing
    (``step``), and a possible cause (``hint``).
    """
    try:
        yield
    except Exception as error:
        raise AgentError(f"agent {agent}, {step}: {type(error).__name__}: {error}{hint}") from error


def describe_odd_length(inputs: Mapping[str, object]) -> str:
    """Return a hint that names an input whose length differs from the most common one, or "" if none does.

    Such inputs are not refused, because some problems allow them.
    """
    lengths = {
        agent: len(private_input)
        for agent, private_input in inputs.items()
        if isinstance(private_input, list)
    }
    if len(set(lengths.values())) < 2:
        return ""
    usual = statistics.mode(lengths.values())
    odd, other = (next(i for i, n in lengths.items() if (n == usual) == same) for same in (False, True))
    return (
        f"; the input of agent {odd} has {format_count(lengths[odd], 'entry')}, and that of agent {other} "
        f"has {usual}"
    )


def utility_normalisation[T](problem: ApexProblem[T], private: T) -> tuple[float, float]:
    """Return the offset and multiplier that map an agent's utility range to [0, 1]. The multiplier is 0 if
    the utility is constant.
    """
    low, high = map(float, problem.utility_range(private))
    if not 0.0 <= high - low < math.inf:
        raise ValueError(f"utility_range() returned {(low, high)}, which is not a finite interval")
    return low, 1.0 / (high - low) if high > low else 0.0


class OptimiserMenu[T]:
    """The outcomes that an agent can buy in each round, and their prices.

    Args:
        error: the most by which the optimiser may miss the maximum.
    """

    def __init__(self, problem: ApexProblem[T], inputs: Mapping[str, T], agent: str, error: float) -> None:
        self._problem = problem
        self._inputs = inputs
        self._private_input = inputs[agent]
        self._error = error
        self.index = list(inputs).index(agent)
        self._low, self._factor = utility_normalisation(problem, self._private_input)
        self._factors = np.array(
            [utility_normalisation(problem, private_input)[1] for private_input in inputs.values()]
        )
        # VCG charges depend on the best outcome without this agent. For each round, cache the objective
        # function without this agent's bid, and its maximum.
        self._others: list[tuple[ApexObjective[T], float]] = []
        self._objectives: list[ApexObjective[T]] = []
        self.outcomes: list[Vector] = []

    def compute_next_outcome(self, bids: Sequence[float]) -> Vector:
        """Compute, store and return the outcome of the next round, given the bids of all agents."""
        start = self.outcomes[-1] if self.outcomes else None
        weights = self._factors * bids
        self._objectives.append(
            ApexObjective(self._problem, self._inputs, weights, start, len(self.outcomes), self.outcomes)
        )
        self.outcomes.append(self._optimise(self._objectives[-1]))
        return self.outcomes[-1]

    def share(self, outcome: Vector) -> Vector:
        """Return the agent's part of an outcome as a vector."""
        return self._problem.share(outcome, self.index).ravel()

    def utility(self, outcome: Vector) -> float:
        """Return the agent's utility for ``outcome``, rescaled to lie between 0 and 1."""
        raw = float(self._problem.utility(self._private_input, self.share(outcome)))
        scaled = (raw - self._low) * self._factor
        if not -OPTIMISER_TOLERANCE <= scaled <= 1.0 + OPTIMISER_TOLERANCE:
            raise ValueError(
                f"utility() returned {raw}, outside {self._problem.utility_range(self._private_input)}"
            )
        return scaled

    def vcg_charge(self, round_: int, outcome: Vector, bid: float) -> float:
        """Return the agent's VCG charge: the loss that ``outcome`` imposes on everyone else.

        The loss is how far the objective without this agent falls below its maximum (Algorithm 1 of the APEX
        paper).
        """
        while len(self._others) <= round_:
            without = self._objective_with_bid(len(self._others), 0.0)
            self._others.append((without, without(self._optimise(without))))
        without, best = self._others[round_]
        loss = float(best - without(outcome))
        if not math.isfinite(loss):
            raise ValueError(
                "round_regulariser(), principal() or utility() returned a number that is not finite"
            )
        if (shortfall := max(-loss, loss - bid)) > self._error + OPTIMISER_TOLERANCE * max(abs(best), 1.0):
            raise ValueError(
                f"optimise() missed the maximum by at least {shortfall:.3g}; "
                f"correct it or raise mechanism.optimiser_error = {self._error:g}"
            )
        return min(max(loss, 0.0), bid)

    def approximate_vcg_charge(self, bid: float) -> float:
        """Return a second-order approximation of the agent's VCG charge in the latest round (Algorithm 2 of
        the APEX paper). The charge is capped at the bid.
        """
        problem, x = self._problem, self.outcomes[-1]
        gradient = np.asarray(problem.gradient(self._private_input, x, self.index), float).reshape(x.size)
        hessian = np.asarray(problem.hessian(self._objectives[-1], x), float).reshape(x.size, x.size)
        normals = np.asarray(problem.constraints(x), float).reshape(-1, x.size)
        if not all(np.isfinite(array).all() for array in (gradient, hessian, normals)):
            raise ValueError("gradient(), hessian() or constraints() returned a number that is not finite")
        # Rescale the variables so that the Hessian's diagonal entries have magnitude 1. Otherwise a barrier
        # term in the objective makes the Hessian ill-conditioned near the boundary of the feasible set.
        scale = 1.0 / np.sqrt(np.where(hessian.diagonal() < 0.0, -hessian.diagonal(), 1.0))
        tangent = np.diag(scale)
        if normals.size:
            tangent = np.linalg.svd(normals * scale)[2][np.linalg.matrix_rank(normals) :] * scale
        curvatures, axes = np.linalg.eigh(-tangent @ hessian @ tangent.T)
        if (curvatures <= 0.0).any():
            raise ValueError('hessian() is not negative definite on the constraints; use charges = "exact"')
        slopes = bid * self._factor * (tangent @ gradient) @ axes
        return min(0.5 * float((slopes**2 / curvatures).sum()), bid)

    def outcome_with_bid(self, round_: int, bid: float) -> Vector:
        """Return the outcome that a past round would have had if this agent had bid ``bid``."""
        return self._optimise(self._objective_with_bid(round_, bid))

    def utility_and_charge_with_bid(self, round_: int, bid: float) -> tuple[float, float]:
        """Return the utility and the charge that this agent would have had in a past round with ``bid``."""
        outcome = self.outcome_with_bid(round_, bid)
        return self.utility(outcome), self.vcg_charge(round_, outcome, bid)

    def _objective_with_bid(self, round_: int, bid: float) -> ApexObjective[T]:
        weights = self._objectives[round_].weights.copy()
        weights[self.index] = bid * self._factor
        return replace(self._objectives[round_], weights=weights)

    def _optimise(self, objective: ApexObjective[T]) -> Vector:
        objective.weights.flags.writeable = False
        outcome = np.array(self._problem.optimise(objective), float, ndmin=1)
        outcome.flags.writeable = False
        if not np.isfinite(outcome).all():
            raise ValueError(f"optimise() returned {outcome}, which is not finite")
        if self.outcomes and outcome.shape != self.outcomes[0].shape:
            raise ValueError(f"optimise() returned the shape {outcome.shape} after {self.outcomes[0].shape}")
        if not self._problem.feasible(outcome, self._inputs):
            raise ValueError(f"optimise() returned {outcome.tolist()}, which feasible() rejects")
        return outcome
