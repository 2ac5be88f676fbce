"""The built-in strategies for deviating from a mechanism. Each has a parameter, ``size``, and most behave
honestly at one particular value of it.
"""

from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.strategies.strategy import (
    Lie,
    Strategy,
    StrategyContext,
    require_fraction_size,
    require_positive_size,
)

if TYPE_CHECKING:
    from vicinal.node.protocol.numbers import Matrix, Vector


class Scale(Strategy):
    """Report ``size`` times the agent's true utility. The size must be positive, and 1 is honest."""

    honest = 1.0
    sizes = (0.4, 0.55, 0.7, 0.8, 0.9, 1.0, 1.1, 1.25, 1.5, 2.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(require_positive_size(size), seed)

    def lie(self, public: bool) -> Lie:
        """Report the agent's true utility multiplied by ``size``."""
        return Lie(scale=self.size)


class Shift(Strategy):
    """Overstate the value of each unit of a good by ``size``, in money. A size of 0 is honest.

    A negative size gives the classic free rider, which understates its value for a public good.
    """

    honest = 0.0
    sizes = (-4.0, -2.0, -1.0, -0.5, -0.25, 0.0, 0.25, 0.5, 1.0, 2.0, 4.0)

    def lie(self, public: bool) -> Lie:
        """Report the agent's true utility plus ``size`` for each unit that it receives."""
        return Lie(shift=self.size)


class Exaggerate(Strategy):
    """Request ``size`` times as much of each good as an honest agent would.
    The size must be at least 0. A size of 1 is honest, and a smaller one hides demand.
    """

    honest = 1.0
    sizes = (0.4, 0.55, 0.7, 0.8, 0.9, 1.0, 1.1, 1.25, 1.5, 2.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not size >= 0.0:
            raise ValueError(f"size {size:g}: expected a number >= 0")
        super().__init__(size, seed)

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Return ``size`` times the quantities that an honest agent would request."""
        return self.size * wanted


class Constant(Strategy):
    """Request ``size`` units of every good at any price. In general, this is dishonest at every size."""

    sizes = (0.0, 0.25, 0.5, 0.75, 1.0, 1.25, 1.5, 2.0)

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Return ``size`` units of every good."""
        return np.full_like(wanted, self.size)


class FreeRide(Strategy):
    """Shift the fraction ``size`` of the agent's cost to the other agents.
    The size ranges from 0 (honest) to 1.

    For a public good, understate its value by that fraction. Otherwise request the honest amounts, but
    withhold that fraction of the relayed proxies and sums, or of the quoted prices that others pay.
    """

    honest = 0.0
    sizes = (0.0, 0.05, 0.1, 0.2, 0.35, 0.5, 0.75, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(require_fraction_size(size), seed)

    def lie(self, public: bool) -> Lie:
        """Understate the agent's utility for a public good by the fraction ``size``. For other goods, report
        the true utility.
        """
        return Lie(scale=1.0 - self.size) if public else Lie()

    def repeat(self, owed: Matrix, seen: StrategyContext) -> Matrix:
        """Reduce each value that the agent relays to its neighbours by the fraction ``size``. For a public
        good, relay the values unchanged.
        """
        return owed if seen.public else (1.0 - self.size) * owed


class PriceTake(Strategy):
    """Request goods as if the agent's request had no effect on their prices.
    ``size`` ranges from 0 (the honest best response) to 1 (pure price taking).

    This changes nothing for private goods, where an agent's price does not depend on its own message, or for
    network mechanisms, whose agents are already price takers.
    """

    honest = 0.0
    sizes = (0.0, 0.25, 0.5, 0.75, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        super().__init__(require_fraction_size(size), seed)

    def ask(self, wanted: Vector, seen: StrategyContext) -> Vector:
        """Interpolate between the honest request and the agent's demand if it took the price as fixed."""
        if not hasattr(seen.utility, "demand"):
            return wanted
        taken: Vector = seen.utility.demand(seen.price)
        return wanted + self.size * (taken - wanted)


class Randomise(Strategy):
    """Multiply the agent's honest request for each good by log-normal noise.
    ``size`` is the standard deviation of the noise's logarithm, and 0 is honest.

    The multiplier is exp(``size`` z) for a standard normal z.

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
        """Multiply the agent's honest request for each good by an independent random number."""
        return wanted * np.exp(self.size * self.rng(seen).normal(size=wanted.shape))
