"""How much to bid: rules that need nothing but the own charges, and a purse that no bid can overdraw."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.mechanisms.apex.units import UNIT
from vicinal.node.protocol.imports import resolve

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

LOWEST = 1e-3
# Of the first rounds so many are waited for one by one, whatever the lag, but no more than one in so many of
# all: by then bids are about right, and what is heard late does little harm.
PATIENT, ONE_IN = 20, 50


@dataclass(frozen=True, slots=True)
class BidContext:
    """What an agent knows when it thinks about its next bid.

    Attributes:
        bid: its last one, before the purse or the cap had a word in it.
        charge: the newest that counts: of as many rounds ago as the rules say (``lag``).
        utility: what it had of that round, 0 to 1.
        charges: how many it has received, that one included.
        step: eta, as far as it has come down by now.
        budget: tokens a round.
        left: tokens that are left, over the rounds that are left.
        saved: tokens that it has not spent, though by now it might have; below 0 if it was ahead of time.
    """

    bid: float
    charge: float
    utility: float
    charges: int
    step: float
    budget: float
    left: float
    saved: float = 0.0


class Bidder:
    """The base of all rules, and of one of the user's own; it is made once for each agent, without arguments.

    Class attributes:
        eta: of the first steps, unless the scenario says another.
        fading: (half, power): after t charges the step is eta / (1 + t/half)^power; None: as is usual where
            it
            bids, in votes or for places.
        least: below that it never comes.
    """

    eta: ClassVar[float] = 1.0
    fading: ClassVar[tuple[float, float] | None] = None
    least: ClassVar[float] = 0.0

    def next(self, seen: BidContext) -> float:
        """The next bid; it is cut to what is allowed."""
        raise NotImplementedError


class Add(Bidder):
    """One step up for every token that was not spent: the map in the proof of Theorem 5."""

    def next(self, seen: BidContext) -> float:
        """lambda + step (b - C)"""
        return seen.bid + seen.step * (seen.budget - seen.charge)


class Multiply(Bidder):
    """The same by factors."""

    eta = 0.3

    def next(self, seen: BidContext) -> float:
        """lambda exp(step (1 - C/b))"""
        return seen.bid * _factor(seen, seen.budget)


class Remaining(Bidder):
    """By factors, towards what is left a round."""

    eta = 0.3

    def next(self, seen: BidContext) -> float:
        """As ``Multiply``, b being what is left a round, within reason."""
        return seen.bid * _factor(seen, min(max(seen.left, 0.2 * seen.budget), 3.0 * seen.budget))


class Dual(Bidder):
    """Gradient steps on 1/lambda, the price of a token in utility."""

    def next(self, seen: BidContext) -> float:
        """1 / (1/lambda - step (b - C)); without bound if tokens have come to be worth nothing."""
        price = 1.0 / seen.bid - seen.step * (seen.budget - seen.charge)
        return 1.0 / price if price > 0.0 else math.inf


class Root(Bidder):
    """Towards the bid that would have cost what is left a round, if a charge grows with the square of the
    bid.

    It does where a lottery is smooth, so nobody needs small steps, nor to know how large a bid is usual.
    """

    eta = 0.3
    fading = (math.inf, 1.0)

    def next(self, seen: BidContext) -> float:
        """lambda (b/C)^(step/2), b being what is left a round, within reason"""
        aim = min(max(seen.left, 0.5 * seen.budget), 2.0 * seen.budget)
        factor = math.pow(aim / max(seen.charge, 1e-9 * aim), 0.5 * seen.step)
        return seen.bid * min(2.0, max(0.5, factor))


class Pace(Bidder):
    """By factors, towards what makes good for tokens saved or spent ahead of time, within some twenty rounds.

    Places cost nothing or a lot, so charges never settle, but what was spent by now can keep to the budget.
    Steps then come down sooner than by ``Multiply``, and bids lie still while places take turns.
    """

    eta = 0.3
    fading = (30.0, 1.4)
    least = 0.003
    horizon: ClassVar[float] = 20.0

    def next(self, seen: BidContext) -> float:
        """lambda exp(step (b' - C)/b), b' being b and a twentieth of what was saved, within reason"""
        aim = min(max(1.0 + seen.saved / seen.budget / self.horizon, 0.5), 2.0)
        return seen.bid * math.exp(min(1.0, max(-1.0, seen.step * (aim - seen.charge / seen.budget))))


def _factor(seen: BidContext, aim: float) -> float:
    return math.exp(min(1.0, max(-1.0, seen.step * (1.0 - seen.charge / aim))))


RULES: Mapping[str, type[Bidder]] = {
    "add": Add,
    "mult": Multiply,
    "rem": Remaining,
    "dual": Dual,
    "root": Root,
    "pace": Pace,
}


def bidder(name: str) -> Bidder:
    """The rule of this name: one of ``RULES`` or ``module:Class``.

    Raises:
        ValueError: if there is none, or it is none.
    """
    if name in RULES:
        return RULES[name]()
    if ":" not in name:
        raise ValueError(f"unknown rule {name!r}; expected {', '.join(RULES)} or module:Class")
    kind: Any = resolve(name)
    if not (isinstance(kind, type) and issubclass(kind, Bidder)):
        raise ValueError(
            f"{name!r} is not a bidding rule; expected a class derived from "
            "vicinal.mechanisms.apex.bidding.Bidder"
        )
    return kind()


@dataclass(frozen=True, slots=True)
class BiddingRules:
    """What all agents have alike.

    Attributes:
        rounds: T. budget: b, tokens a round. cap: the highest bid. start: the first one.
        eta: None: that of the rule. half, power: the step after t charges is eta / (1 + t/half)^power.
        lag: a bid may depend on charges of that many rounds before, and of no later one, once there have been
            ``patient`` rounds.
        unit: the number of tokens that count as 1 in budget, cap, start, bids and charges.
        damped: whether the step is at most budget / bid. Otherwise, when many agents want one place, all
            losers raise their bids exponentially and overshoot its price before each has won once.
    """

    rounds: int
    budget: float
    cap: float
    start: float
    eta: float | None
    half: float
    power: float
    lag: int = 1
    unit: float = 1.0
    damped: bool = False

    @property
    def patient(self) -> int:
        """So many of the first rounds begin when the one before is known."""
        return min(PATIENT, self.rounds // ONE_IN) if self.lag > 1 else 0

    def lag_of(self, round_: int) -> int:
        """How many rounds before it is the newest whose charge a bid may depend on."""
        return 1 if round_ <= self.patient else self.lag


class TokenBudget:
    """An agent's tokens, and what it makes of them round by round.

    Nobody can overdraw: a bid is cut until the most that it can cost, and that of all bids whose charges do
        not count yet, is there.

    Args:
        rule: how it bids.
        ceiling: (bid) -> the most that it can be charged for; it grows with the bid.
        highest: (charge) -> the largest bid whose ceiling that is.
        bend: what becomes of a bid, for those who do not play by the rule.
    """

    def __init__(
        self,
        terms: BiddingRules,
        rule: Bidder,
        ceiling: Callable[[float], float],
        highest: Callable[[float], float],
        bend: Callable[[float, int], float] = lambda bid, round_: bid,
    ) -> None:
        self._terms, self._rule, self._ceiling, self._highest = terms, rule, ceiling, highest
        self._bend = bend
        # A user's own rule sees tokens, and so does `dual` with a user's step, which has a unit.
        in_tokens = type(rule) not in RULES.values() or (type(rule) is Dual and terms.eta is not None)
        self._scale = terms.unit if in_tokens else 1.0
        self.unit = terms.unit
        self._eta = rule.eta if terms.eta is None else terms.eta
        self._wanted = min(max(terms.start, LOWEST), terms.cap)
        self._known, self._counted = 0.0, 0  # charges that count already, and of how many rounds
        self.bids: list[int] = []
        self.charges: list[float] = []
        self.utilities: list[float] = []
        self._most: list[float] = []

    @property
    def spent(self) -> float:
        """All charges, exactly rounded."""
        return math.fsum(self.charges)

    def bid(self) -> int:
        """The bid of the next round, in units of 1 / UNIT tokens.

        Raises:
            ValueError: if the rule gives no number.
        """
        terms, t = self._terms, len(self.bids)
        budget, lag = terms.budget * terms.rounds, terms.lag_of(t)
        if t - lag >= self._counted:
            counting = self._counted
            charge = self.charges[counting]
            self._known += charge
            self._counted = count = counting + 1
            half, power = self._rule.fading or (terms.half, terms.power)
            step = max(self._rule.least, self._eta / math.pow(1.0 + count / lag / half, power))
            if terms.damped:
                step = min(step, terms.budget / self._wanted)
            scale = self._scale
            wanted = self._rule.next(
                BidContext(
                    bid=scale * self._wanted,
                    charge=scale * charge,
                    utility=self.utilities[counting],
                    charges=count,
                    # What is heard late is answered in smaller steps, or everybody overshoots.
                    step=step / lag,
                    budget=scale * terms.budget,
                    left=scale * max(0.0, budget - self._known) / (terms.rounds - count),
                    saved=scale * (terms.budget * count - self._known),
                )
            )
            if math.isnan(wanted):
                raise ValueError(f"round {t}: the rule bids {wanted}; expected a number")
            self._wanted = min(max(wanted / scale, LOWEST), terms.cap)
        bid = min(max(0.0, self._bend(self._wanted, t)), terms.cap)
        # No bid takes more than its share of those that are on their way at once: nothing would be left for
        # the next ones.
        left = budget - self._known
        left = min(left - math.fsum(self._most[self._counted :]), left / lag)
        whole = math.floor(min(bid, self._highest(left)) * UNIT) if left > 0.0 else 0
        self.bids.append(whole)
        self._most.append(self._ceiling(whole / UNIT))
        return whole

    def charged(self, charge: float, utility: float) -> None:
        """What the next round that is settled has cost and brought."""
        self.charges.append(charge)
        self.utilities.append(utility)
