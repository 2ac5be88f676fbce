"""The optimisation problem that a user supplies to APEX."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from numpy.typing import ArrayLike

    from vicinal.node.protocol.numbers import Vector


class ApexProblem[T]:
    """The methods that define outcomes and utilities. An outcome is an array of a fixed shape."""

    def optimise(self, objective: ApexObjective[T]) -> ArrayLike:
        """Return a feasible outcome that maximises ``objective``. The result must be deterministic."""
        raise NotImplementedError("implement optimise()")

    def utility(self, private: T, allocation: Any) -> float:
        """Return the utility of an agent's ``share`` of an outcome, in any unit."""
        raise NotImplementedError("implement utility()")

    def utility_range(self, private: T) -> tuple[float, float]:
        """Return a lower and an upper bound on an agent's utility. APEX rescales this range to [0, 1]."""
        raise NotImplementedError("implement utility_range()")

    def share(self, outcome: Vector, index: int) -> Vector:
        """Return the part of an outcome that concerns the agent at ``index``; by default all of it."""
        return outcome

    def principal(self, outcome: Vector) -> float:
        """Return the part of the objective that belongs to no agent: the mechanism designer's own utility for
        the outcome, plus any regulariser that is the same in all rounds.

        The value is measured in multiples of one round's mean token budget. The designer's utility is also
        called f0.
        """
        return 0.0

    def round_regulariser(self, objective: ApexObjective[T], outcome: Vector) -> float:
        """Return the regulariser R_t of the paper, in the unit of ``principal``.

        It may depend on ``objective.round``, ``objective.start`` and ``objective.history``. It must not
        depend on the inputs or weights, because each agent's charge compares
        two objectives with the same R_t.
        """
        return 0.0

    def feasible(self, outcome: Vector, inputs: Mapping[str, T]) -> bool:
        """Return whether an outcome is in the outcome set. It is called on every result of ``optimise``."""
        raise NotImplementedError("implement feasible()")

    def gradient(self, private: T, outcome: Vector, index: int) -> ArrayLike:
        """Return the gradient of an agent's utility with respect to the whole outcome."""
        raise NotImplementedError("quadratic charges need gradient()")

    def hessian(self, objective: ApexObjective[T], outcome: Vector) -> ArrayLike:
        """Return the Hessian of the objective with respect to the flattened outcome."""
        raise NotImplementedError("quadratic charges need hessian()")

    def constraints(self, outcome: Vector) -> ArrayLike:
        """Return the normals of the linear constraints that are active at an outcome, one per row."""
        raise NotImplementedError("quadratic charges need constraints(); return [] if there are none")


@dataclass(frozen=True, eq=False)
class ApexObjective[T]:
    """The objective that the optimiser maximises in one round. It is ``ApexProblem.principal`` plus
    ``ApexProblem.round_regulariser`` plus the sum of the agents' utilities, each weighted by the agent's bid.

    Attributes:
        inputs: each agent's reported input, by ascending id.
        weights: in the same order, each agent's bid divided by the width of its utility range.
        start: the previous round's outcome, or None in the first round.
        round: the number of earlier rounds.
    """

    _problem: ApexProblem[T]
    inputs: Mapping[str, T]
    weights: Vector
    start: Vector | None
    round: int = 0
    _outcomes: Sequence[Vector] = field(default=(), repr=False)  # of the whole run, so it keeps growing

    @property
    def history(self) -> Sequence[Vector]:
        """The outcomes of all earlier rounds, in order."""
        return self._outcomes[: self.round]

    def __call__(self, outcome: Vector) -> float:
        """Evaluate the objective."""
        problem = self._problem
        public = problem.principal(outcome) + problem.round_regulariser(self, outcome)
        return public + math.fsum(
            self.weights[k] * problem.utility(private_input, problem.share(outcome, k).ravel())
            for k, private_input in enumerate(self.inputs.values())
        )
