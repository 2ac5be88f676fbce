"""The measures of incentives, welfare and balance that the judges of single and network markets share."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

from vicinal.interface._judging.comparison import relative_error
from vicinal.interface.checks import FEASIBILITY, TAXES, Check, measured
from vicinal.mechanisms._components import merge_dicts, omit_none

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result


@dataclass(slots=True)
class MarketIncentives:
    """The incentives of a market's players.

    Attributes:
        regrets: each player's gain from a best response, in units of the good.
        payoffs: each player's gain from trading, in the unit that its judge documents.
        gain, loss: the largest regret, and the largest loss from trading, each relative to its player's scale
            of money.
    """

    regrets: dict[str, float] = field(default_factory=dict)
    payoffs: dict[str, float] = field(default_factory=dict)
    gain: float = 0.0
    loss: float = 0.0

    def add_player(
        self,
        player: str,
        *,
        regret: float,
        payoff: float,
        price_scale: float,
        money_scale: float,
        payoff_scale: float = 1.0,
    ) -> None:
        """Add a player's regret and payoff, given in money. They are divided by ``price_scale`` and
        ``payoff_scale`` respectively, unless that is 0.
        """
        self.regrets[player] = regret / (price_scale or 1.0)
        self.payoffs[player] = payoff / (payoff_scale or 1.0)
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


class SettledMarket(Protocol):
    """The payments and trades of one connected component."""

    @property
    def taxes(self) -> dict[str, float]:
        """The payment of each player that reported."""

    @property
    def imbalance(self) -> float | None:
        """|bought - supplied| relative to the capacity, or None if a player did not report."""


def summarise_incentives(incentives: Sequence[MarketIncentives]) -> dict[str, object]:
    """Return the attributes of ``MarketIncentives`` for the players of all markets."""
    return {
        "regrets": merge_dicts(market.regrets for market in incentives),
        "payoffs": merge_dicts(market.payoffs for market in incentives),
        "gain": max(market.gain for market in incentives),
        "loss": max(market.loss for market in incentives),
    }


def summarise_welfare(welfares: Sequence[MarketWelfare]) -> dict[str, object]:
    """Return the total ``welfare`` and ``optimal_welfare``, and the smallest ``ratio`` of any market."""
    return {
        "welfare": math.fsum(market.reached for market in welfares),
        "optimal_welfare": math.fsum(market.optimal for market in welfares),
        "ratio": min(omit_none(market.ratio for market in welfares), default=None),
    }


def summarise_balance(markets: Sequence[SettledMarket]) -> dict[str, object]:
    """Return all ``taxes``, their ``tax_sum``, and the largest known ``imbalance``.

    If only some markets have every player's report, ``complete_tax_sum`` adds up their taxes.
    """
    taxes = merge_dicts(market.taxes for market in markets)
    numbers: dict[str, object] = {
        "taxes": taxes,
        "tax_sum": math.fsum(taxes.values()),
        "imbalance": max(omit_none(market.imbalance for market in markets), default=None),
    }
    complete = [market for market in markets if market.imbalance is not None]
    if 0 < len(complete) < len(markets):
        numbers["complete_tax_sum"] = math.fsum(tax for market in complete for tax in market.taxes.values())
    return numbers


def list_balance_checks(
    found: Result, tolerance: float, meaning: str, flaw: str | None = None
) -> Iterator[Check]:
    """Yield the checks that the markets with every player's report clear, and that their taxes sum to zero.

    Args:
        meaning, flaw: those of the number ``imbalance``.
    """
    if found.imbalance is not None:
        yield measured(FEASIBILITY, found.imbalance, tolerance, meaning, flaw)
        tax_sum = found.numbers.get("complete_tax_sum", found.tax_sum)
        text = "sum of taxes, relative to the value of total capacity"
        yield measured(TAXES, relative_error(tax_sum, found.tax_scale), tolerance, text)
