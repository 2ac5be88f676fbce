"""The measures of incentives and welfare that the judges of single and network markets share."""

from __future__ import annotations

import math
from dataclasses import dataclass, field

from vicinal.interface._comparison import relative_error


@dataclass(slots=True)
class MarketIncentives:
    """The incentives of a market's players.

    Attributes:
        regrets: each player's gain from a best response, in units of the good.
        payoffs: each player's gain from trading, in units of the good.
        gain, loss: the largest regret, and the largest loss from trading, each relative to its player's scale
            of money.
    """

    regrets: dict[str, float] = field(default_factory=dict)
    payoffs: dict[str, float] = field(default_factory=dict)
    gain: float = 0.0
    loss: float = 0.0

    def add_player(
        self, player: str, *, regret: float, payoff: float, price_scale: float, money_scale: float
    ) -> None:
        """Add a player's regret and payoff, given in money. ``price_scale`` converts them unless it is 0."""
        self.regrets[player] = regret / (price_scale or 1.0)
        self.payoffs[player] = payoff / (price_scale or 1.0)
        self.gain = max(self.gain, relative_error(regret, money_scale))
        self.loss = max(self.loss, relative_error(min(payoff, 0.0), money_scale))


@dataclass(frozen=True, slots=True)
class MarketWelfare:
    """The welfare of a market, beside that of its optimum.

    Attributes:
        ratio: their quotient; None without gains from trade, or if a player did not report.
        least_ratio: the lower bound on ``ratio``, or None if there is none.
    """

    reached: float
    optimal: float
    ratio: float | None
    least_ratio: float | None


def sum_taxes_of_complete_markets(taxes_by_market: list[dict[str, float] | None]) -> dict[str, float]:
    """Return the number ``complete_tax_sum`` if some markets of a split network lack a player's report, and
    others do not. Only the known taxes of a complete market must add up to 0.

    Args:
        taxes_by_market: each market's taxes by player, or None if a report is missing.
    """
    complete = [taxes for taxes in taxes_by_market if taxes is not None]
    if len(complete) in (0, len(taxes_by_market)):
        return {}
    return {"complete_tax_sum": math.fsum(tax for taxes in complete for tax in taxes.values())}
