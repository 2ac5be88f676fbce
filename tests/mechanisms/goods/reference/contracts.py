"""Helpers that compare vicinal's allocation and tax rules with independent formulas on the same messages."""

from typing import TYPE_CHECKING, Any

import numpy as np

from tests.mechanisms.goods.reference import game
from tests.mechanisms.goods.reference.model import Array, Quadratics, Utilities

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from tests.mechanisms.goods.reference.game import Literal

# The tolerance for rounding. Vicinal and the tests' independent formulas add a few terms in different orders.
NEAR = 1e-12


def name(i: int) -> str:
    return f"n{i:03d}"


class SingleAgentUtility:
    """One agent's utility as a vicinal ``Utility``. It wraps the tests' own representation, which stores all
    agents' utilities in arrays.
    """

    def __init__(self, v: Utilities, i: int) -> None:
        self.v, self.i = v, i
        self.goods = v.s.shape[1]
        self.separable = not isinstance(v, Quadratics) or not np.triu(v.H[i], 1).any()

    @property
    def curvature(self) -> tuple[Array, Array]:
        if isinstance(self.v, Quadratics):
            if self.separable:
                return -self.v.H[self.i].diagonal().copy(), -self.v.H[self.i].diagonal().copy()
            low, high = (end[self.i] for end in self.v.curvature)
            return np.full(self.goods, low), np.full(self.goods, high)
        return self.v.low[self.i].copy(), self.v.high[self.i].copy()

    def _all(self, x: Array) -> Array:
        return np.tile(x, (len(self.v.s), 1))

    def value(self, x: Array) -> float:
        return float(self.v.value(self._all(x))[self.i])

    def gradient(self, x: Array) -> Array:
        return self.v.gradient(self._all(x))[self.i].copy()

    def demand(self, price: Array, ridge: Array | float = 0.0) -> Array:
        strength = float(np.max(ridge))
        assert np.all(np.asarray(ridge) == strength), "one ridge for all goods is all that chapter 4 needs"
        return self.v.demand(self._all(price), strength)[self.i].copy()


def messages(literal: Literal, m: tuple[Array, ...]) -> dict[str, Array]:
    """Split the tests' arrays of all agents' messages into one message per agent, in vicinal's layout."""
    return {name(i): game.message(literal, m, i) for i in range(len(m[0]))}


def compare(
    literal: Literal,
    contracts: Mapping[str, Any],
    in_neighbours: Mapping[str, Sequence[str]],
    m: tuple[Array, ...],
) -> None:
    """Assert that vicinal and the reference implementation ``literal`` give the same best responses and
    outcomes.

    Both are evaluated at the message profile ``m``, and must agree to the relative tolerance ``NEAR``.
    """
    said = messages(literal, m)
    reply = literal.best_response(m)  # type: ignore[arg-type]
    x, p, t = literal.allocation(m), literal.price(m), literal.tax(m)  # type: ignore[arg-type]
    # Scale the tolerance by the largest message entry or allocation, because rounding errors grow with the
    # numbers that agents decode from messages.
    size = max(1.0, game.largest(m), game.largest(reply), float(np.abs(x).max()))
    for i, me in enumerate(sorted(contracts)):
        contract = contracts[me]
        view = contract.view({j: said[j] for j in in_neighbours[me]})
        got, outcome = contract.best_response(view), contract.outcome(said[me], view)
        expected = game.message(literal, reply, i)
        assert got.shape == expected.shape
        np.testing.assert_allclose(got, expected, rtol=0, atol=NEAR * size, err_msg=f"best response of {i}")
        np.testing.assert_allclose(outcome.allocation, x[i], rtol=0, atol=NEAR * size, err_msg=f"x_{i}")
        atol = NEAR * max(1.0, float(np.abs(p).max()))
        np.testing.assert_allclose(outcome.price, p[i], rtol=0, atol=atol, err_msg=f"p_{i}")
        np.testing.assert_allclose(
            outcome.tax, t[i], rtol=0, atol=NEAR * max(1.0, abs(t[i])), err_msg=f"t_{i}"
        )
