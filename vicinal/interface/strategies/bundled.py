"""The built-in strategies for deviating from a mechanism. Each has a parameter, ``size``, and most behave
honestly at one particular value of it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.strategies.strategy import Lie, Strategy, StrategyContext, positive, share

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Matrix, Vector


class Scale(Strategy):
    """Misreport the utility as ``size`` times its true value; size > 0, honest at 1."""

    honest = 1.0
    sizes = (0.4, 0.55, 0.7, 0.8, 0.9, 1.0, 1.1, 1.25, 1.5, 2.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(positive(size), seed)

    def lie(self, public: bool) -> Lie:
        """Report the utility size * v(x)."""
        return Lie(scale=self.size)


class Shift(Strategy):
    """Misreport every unit as worth ``size`` more, in money; honest at 0.

    A negative size gives the classic free rider, which understates its value for a public good.
    """

    honest = 0.0
    sizes = (-4.0, -2.0, -1.0, -0.5, -0.25, 0.0, 0.25, 0.5, 1.0, 2.0, 4.0)

    def lie(self, public: bool) -> Lie:
        """Report the utility v(x) + size * sum(x)."""
        return Lie(shift=self.size)


class Exaggerate(Strategy):
    """Request ``size`` times the honest amounts; size >= 0, honest at 1. A size below 1 hides demand."""

    honest = 1.0
    sizes = (0.4, 0.55, 0.7, 0.8, 0.9, 1.0, 1.1, 1.25, 1.5, 2.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not size >= 0.0:
            raise ValueError(f"size {size:g}: expected a number >= 0")
        super().__init__(size, seed)

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Multiply the honest amounts by the size."""
        return self.size * wanted


class Constant(Strategy):
    """Request ``size`` units of every good at any price. No size is honest in general."""

    sizes = (0.0, 0.25, 0.5, 0.75, 1.0, 1.25, 1.5, 2.0)

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Return ``size`` units of every good."""
        return np.full_like(wanted, self.size)


class FreeRide(Strategy):
    """Shift the fraction ``size`` of the cost to the other agents; size from 0 to 1, honest at 0.

    For a public good, understate its value by that fraction. Otherwise request the honest amounts, but
    withhold that fraction of the relayed proxies and sums, or of the quoted prices that others pay.
    """

    honest = 0.0
    sizes = (0.0, 0.05, 0.1, 0.2, 0.35, 0.5, 0.75, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(share(size), seed)

    def lie(self, public: bool) -> Lie:
        """Report (1 - size) * v(x) for a public good, and the truth otherwise."""
        return Lie(scale=1.0 - self.size) if public else Lie()

    def repeat(self, owed: Matrix, seen: StrategyContext) -> Matrix:
        """Relay only the fraction 1 - size of each value, unless the good is public."""
        return owed if seen.public else (1.0 - self.size) * owed


class PriceTake(Strategy):
    """Move the fraction ``size`` from the best response to the price taker's demand; 0 to 1, honest at 0.

    This changes nothing for private goods, where an agent's price does not depend on its own message, or for
    network mechanisms, whose agents are already price takers.
    """

    honest = 0.0
    sizes = (0.0, 0.25, 0.5, 0.75, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(share(size), seed)

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Interpolate between the honest amounts and argmax v(x) - p.x."""
        if not hasattr(seen.utility, "demand"):
            return wanted
        taken: Vector = seen.utility.demand(seen.price)
        return wanted + self.size * (taken - wanted)


class Randomise(Strategy):
    """Multiply the honest amounts by exp(``size`` z) for a normal random z; size >= 0, honest at 0.

    A new z is sampled in every round, so the run does not converge.
    """

    honest = 0.0
    sizes = (0.0, 0.05, 0.1, 0.2, 0.4)
    random = True

    def __init__(self, size: float, seed: int = 0) -> None:
        if not size >= 0.0:
            raise ValueError(f"size {size:g}: expected a number >= 0")
        super().__init__(size, seed)

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Multiply the honest amount of each good by an independent random factor."""
        return wanted * np.exp(self.size * self.rng(seen).normal(size=wanted.shape))
