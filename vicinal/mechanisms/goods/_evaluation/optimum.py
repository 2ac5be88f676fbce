"""The central optimum of a goods problem. It is the reference for checks; agents never use it.

Quadratic utilities have a closed form. For other utilities the optimality conditions set the gradient of a
strictly concave aggregate function, with known curvature bounds, to a constant. The methods that invert a
single agent's gradient solve this equation to rounding accuracy.
"""

import abc
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.utilities import BoundedUtility, Quadratic, QuadraticForm, Utility, UtilityError
from vicinal.node.utilities.inversion import EPS, TOLERANCE, solve_coupled_demand, solve_separable_demand

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector

    Ask = Callable[[AgentId, Utility], Vector]


@dataclass(frozen=True, slots=True)
class Optimum:
    """The allocation that maximises welfare, with its prices.

    Attributes:
        allocation: agent -> x_i*, shape (K,). For a public good it is the same for all agents.
        prices: agent -> grad v_i(x_i*), shape (K,). For private goods this is the multiplier. For a public
            good it is the personal marginal value mu_i*, and these sum to zero.
        welfare: sum of v_i(x_i*), in money.
        multiplier: the market-clearing prices lambda*, shape (K,). Empty for a public good.
    """

    allocation: Mapping[AgentId, Vector]
    prices: Mapping[AgentId, Vector]
    welfare: float
    multiplier: Vector


class GoodsProblem(abc.ABC):
    """A welfare maximisation problem over K goods or features.

    Args:
        goods: K >= 1.
        utilities: agent -> its valuation.
    """

    def __init__(self, goods: int, utilities: Mapping[AgentId, Utility]) -> None:
        self.goods = goods
        self.utilities = {agent: utilities[agent] for agent in sorted(utilities)}

    @abc.abstractmethod
    def optimum(self) -> Optimum:
        """Return the allocation that maximises the sum of all utilities.

        Raises:
            UtilityError: naming the agent, if a utility violates its interface.
        """

    def welfare(self, allocation: Mapping[AgentId, Vector]) -> float:
        """Return the sum of all agents' utilities for this allocation, correctly rounded.

        Raises:
            UtilityError: naming the agent whose utility has no finite value there.
        """
        return math.fsum(
            float(value[0])
            for value in self._evaluate_each_agent(lambda i, u: np.array([u.value(allocation[i])]))
        )

    def _evaluate_each_agent(self, evaluate: Ask) -> list[Vector]:
        """Call ``evaluate`` for each agent in order of ids, adding the agent's id to any UtilityError."""
        answers = []
        for agent, utility in self.utilities.items():
            try:
                answers.append(evaluate(agent, utility))
            except UtilityError as error:
                raise UtilityError(f"agent {agent}: {error}") from error
        return answers

    def _sum_demands(self, price: Vector) -> Vector:
        return correctly_rounded_sum(self._evaluate_each_agent(lambda agent, utility: utility.demand(price)))

    def _sum_gradients(self, x: Vector) -> Vector:
        return correctly_rounded_sum(self._evaluate_each_agent(lambda agent, utility: utility.gradient(x)))

    def _solve_for_total(
        self, total: Callable[[Vector], Vector], target: Vector, slopes: tuple[Vector, Vector], start: Vector
    ) -> Vector:
        """Find the point at which the function ``total`` equals ``target``.

        ``total`` must be the gradient of a concave function. ``slopes`` holds the lower and upper bounds on
        that function's curvature.
        """
        ridge = np.zeros(self.goods)
        # Limit the requested accuracy to what floating-point arithmetic allows: machine epsilon times the
        # magnitudes of the two sides of the equation.
        accuracy = EPS * (np.abs(target) + np.abs(total(start)))
        # Tell the solver how noisy total demand can be, since each agent's demand is itself found
        # numerically.
        noise = TOLERANCE * (1.0 + float(np.abs(start).max())) * float(slopes[1].max())
        if all(utility.separable for utility in self.utilities.values()):
            return solve_separable_demand(total, target, ridge, slopes, start, accuracy, noise)
        bounds = float(slopes[0].min()), float(slopes[1].max())
        return solve_coupled_demand(total, target, ridge, bounds, start, accuracy, noise)


class PrivateGoodsProblem(GoodsProblem):
    """The problem of dividing K private goods among the agents so that their total utility is maximal.

    It is max sum v_i(x_i) subject to sum x_i = c (thesis section 4.2.1, (4.4)).

    Neither x nor the multiplier is sign-constrained.

    Args:
        capacities: c, shape (K,), finite.
        utilities: agent -> its valuation of K goods.
    """

    def __init__(self, capacities: Sequence[float], utilities: Mapping[AgentId, Utility]) -> None:
        self.capacities = np.asarray(capacities, dtype=np.float64)
        super().__init__(self.capacities.size, utilities)

    def optimum(self) -> Optimum:
        """Return the optimal allocation, at which every agent's marginal value equals one common price and
        the shares add up to the capacities.

        Raises:
            UtilityError: naming the agent, if a utility violates its interface.
        """
        is_bounded = any(isinstance(utility, BoundedUtility) for utility in self.utilities.values())
        multiplier = self._bisect_clearing_prices() if is_bounded else self._multiplier()
        shares = self._evaluate_each_agent(lambda agent, utility: utility.demand(multiplier))
        allocation = dict(zip(self.utilities, shares, strict=True))
        return Optimum(
            allocation, dict.fromkeys(self.utilities, multiplier), self.welfare(allocation), multiplier
        )

    def _bisect_clearing_prices(self) -> Vector:
        """Find by bisection, for each good, the price at which the bounded demands add up to the capacity."""

        low = high = np.zeros(self.goods)
        step = 1.0
        while True:
            too_little = self._sum_demands(low) < self.capacities
            too_much = self._sum_demands(high) > self.capacities
            if not (too_little.any() or too_much.any()):
                break
            if not step < 1e300:
                raise UtilityError(f"no prices at which demands add up to {self.capacities.tolist()}")
            low = np.where(too_little, low - step, low)
            high = np.where(too_much, high + step, high)
            step = 2.0 * step
        while True:
            middle = 0.5 * (low + high)
            if ((middle == low) | (middle == high)).all():
                return high
            exceeds = self._sum_demands(middle) > self.capacities
            low, high = np.where(exceeds, middle, low), np.where(exceeds, high, middle)

    def _multiplier(self) -> Vector:
        diagonals, forms = _quadratic_coefficients(self.utilities.values())
        # Separable quadratic utilities give a closed form, because each demand is linear in the price:
        # (marginal value at 0 - price) / curvature.
        if diagonals is not None:
            weights = [-0.5 / u.theta for u in diagonals]
            intercepts = [a * u.sigma for a, u in zip(weights, diagonals, strict=True)]
            return (correctly_rounded_sum(intercepts) - self.capacities) / correctly_rounded_sum(weights)
        # Other quadratic utilities also give linear demands, with the negated Hessian as the curvature.
        if forms is not None:
            inverses = [np.asarray(np.linalg.inv(h)) for h, _ in forms]
            intercepts = [a @ sigma for a, (_, sigma) in zip(inverses, forms, strict=True)]
            return _solve_with_refinement(
                correctly_rounded_sum(inverses), correctly_rounded_sum(intercepts) - self.capacities
            )
        equal_share = self.capacities / len(self.utilities)
        bounds = [u.curvature for u in self.utilities.values()]
        return self._solve_for_total(
            self._sum_demands,
            self.capacities,
            (
                correctly_rounded_sum([1.0 / high for _, high in bounds]),
                correctly_rounded_sum([1.0 / low for low, _ in bounds]),
            ),
            start=self._sum_gradients(equal_share) / len(self.utilities),
        )


class PublicGoodsProblem(GoodsProblem):
    """The problem of choosing one public good x with P features that maximises the sum of the agents'
    utilities v_i(x) (thesis section 4.2.2, (4.6)).

    Args:
        features: P >= 1.
        utilities: agent -> its valuation of P features.
    """

    def __init__(self, features: int, utilities: Mapping[AgentId, Utility]) -> None:
        super().__init__(features, utilities)

    def optimum(self) -> Optimum:
        """Return the optimal level of the public good, at which the agents' marginal values sum to zero.

        Raises:
            UtilityError: naming the agent, if a utility violates its interface.
        """
        x = self._features()
        allocation = dict.fromkeys(self.utilities, x)
        marginal_values = self._evaluate_each_agent(lambda agent, utility: utility.gradient(x))
        return Optimum(
            allocation,
            dict(zip(self.utilities, marginal_values, strict=True)),
            self.welfare(allocation),
            multiplier=np.empty(0),
        )

    def _features(self) -> Vector:
        diagonals, forms = _quadratic_coefficients(self.utilities.values())
        if diagonals is not None:
            return (
                -0.5
                * correctly_rounded_sum([u.sigma for u in diagonals])
                / correctly_rounded_sum([u.theta for u in diagonals])
            )
        if forms is not None:
            total = correctly_rounded_sum([h for h, _ in forms])
            return _solve_with_refinement(total, correctly_rounded_sum([sigma for _, sigma in forms]))
        bounds = [u.curvature for u in self.utilities.values()]
        return self._solve_for_total(
            self._sum_gradients,
            np.zeros(self.goods),
            (
                correctly_rounded_sum([low for low, _ in bounds]),
                correctly_rounded_sum([high for _, high in bounds]),
            ),
            start=np.zeros(self.goods),
        )


def _quadratic_coefficients(
    utilities: Iterable[Utility],
) -> tuple[list[Quadratic] | None, list[tuple[Matrix, Vector]] | None]:
    """Extract the coefficients of quadratic utilities, from which the optimum is computed in closed form.

    Return two lists. The first holds the utilities as separable ``Quadratic`` objects, and the second as
    pairs (-Hess v, grad v(0)). Each list is None unless every utility has that form.
    """
    diagonals, forms = [], []
    for utility in utilities:
        if isinstance(utility, Quadratic):
            diagonals.append(utility)
            forms.append((np.diag(-2.0 * utility.theta), utility.sigma))
        elif isinstance(utility, QuadraticForm):
            forms.append((-utility.hessian, utility.sigma))
        else:
            return None, None
    return (diagonals if len(diagonals) == len(forms) else None), forms


def _solve_with_refinement(matrix: Matrix, target: Vector) -> Vector:
    """Solve the linear system ``matrix @ z = wanted`` for z, with one step of iterative refinement."""
    z = np.linalg.solve(matrix, target)
    return np.asarray(z + np.linalg.solve(matrix, target - matrix @ z))


def correctly_rounded_sum(rows: Sequence[Vector] | Matrix) -> Vector:
    """Add arrays of one shape. Each entry is correctly rounded, so their order does not matter."""
    stacked = np.asarray(rows)
    sums = [math.fsum(column) for column in stacked.reshape(len(rows), -1).T.tolist()]
    return np.array(sums).reshape(stacked.shape[1:])
