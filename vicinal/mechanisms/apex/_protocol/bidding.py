"""Bidding rules that use only an agent's own charges, and a token budget that cannot be overdrawn."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.node._user_code.imports import import_object

MIN_BID = 1e-3
# The length of the warm-up, during which an agent waits to learn each round's charge before it bids again.
# Later rounds may overlap, because bids are then about right and older charges suffice.
WARM_UP_ROUNDS = 20
# The warm-up takes at most the run's number of rounds divided by this number.
WARM_UP_DIVISOR = 50


@dataclass(frozen=True, slots=True)
class BidContext:
    """The information from which a rule computes an agent's next bid.

    Attributes:
        bid: the previous bid, before it was reduced to fit the remaining budget.
        charge: the latest usable charge, from ``lag`` rounds ago.
        utility: the agent's utility in that round, from 0 to 1.
        charges: the number of charges so far, including that one.
        step: the current step size: eta after decay.
        budget: the budget in tokens per round.
        left: the remaining tokens per remaining round.
        saved: the budget so far minus the spending so far; negative after overspending.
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
    """Base class for built-in and custom bidding rules. Each agent creates one, without arguments.

    Class attributes:
        eta: the initial step size, unless the scenario sets one.
        fading: (half, power); the step after t charges is eta / (1 + t/half)^power. None selects the
            mechanism's default.
        least: the minimum step size.
    """

    eta: ClassVar[float] = 1.0
    fading: ClassVar[tuple[float, float] | None] = None
    least: ClassVar[float] = 0.0

    def next(self, seen: BidContext) -> float:
        """Return the next bid. The caller clips it to the allowed range."""
        raise NotImplementedError


class AdditiveBidder(Bidder):
    """A bidding rule that raises the bid in proportion to the unspent part of a round's budget. It comes
    from the proof of Theorem 5 in the APEX paper.
    """

    def next(self, seen: BidContext) -> float:
        """Return the previous bid plus the step size times the unspent part of one round's budget."""
        return seen.bid + seen.step * (seen.budget - seen.charge)


class SteadyBidder(AdditiveBidder):
    """An additive rule with a small constant step, which keeps the chances in the order of a vote's tally.

    If two groups of voters are level, each member of the larger one bids less and pays less, so the larger
    group's sum rises more. A smaller group can therefore get ahead only through a step that overshoots.
    ``derive_voting_parameters`` chooses the step and the first bid to prevent that.
    """

    eta = 0.1
    fading = (math.inf, 1.0)


class MultiplicativeBidder(Bidder):
    """A bidding rule that scales the bid up or down so that the agent spends its per-round budget."""

    eta = 0.3

    def next(self, seen: BidContext) -> float:
        """Raise the bid if the latest charge was below the budget per round. Lower the bid if the charge
        was above it.

        The next bid is ``bid * exp(step * (1 - charge / budget))``.
        """
        return seen.bid * _bid_scale_factor(seen, seen.budget)


class RemainingBudgetBidder(Bidder):
    """A bidding rule that scales the bid up or down to spread the agent's remaining tokens evenly over the
    remaining rounds.
    """

    eta = 0.3

    def next(self, seen: BidContext) -> float:
        """Raise the bid if the latest charge was below the remaining tokens divided by the remaining
        rounds. Lower the bid if the charge was above that amount.

        The next bid is ``bid * exp(step * (1 - charge / target))``. The target is the remaining tokens per
        round, clipped to between 0.2 and 3 times the budget per round.
        """
        return seen.bid * _bid_scale_factor(seen, min(max(seen.left, 0.2 * seen.budget), 3.0 * seen.budget))


class DualGradientBidder(Bidder):
    """A bidding rule that takes gradient steps on 1/bid, the utility that one token is worth to the agent."""

    def next(self, seen: BidContext) -> float:
        """Adjust the reciprocal of the bid so that charges approach the budget per round.

        The next bid is ``1 / (1 / bid - step * (budget - charge))``, or infinity if the denominator is not
        positive.
        """
        price = 1.0 / seen.bid - seen.step * (seen.budget - seen.charge)
        return 1.0 / price if price > 0.0 else math.inf


class SquareRootBidder(Bidder):
    """A bidding rule that aims to spend the remaining tokens evenly. It assumes that the agent's charge grows
    with the square of its bid.

    Charges are about quadratic in the bid when the lottery is smooth. The rule then needs neither small steps
    nor knowledge of the typical bid.
    """

    eta = 0.3
    fading = (math.inf, 1.0)

    def next(self, seen: BidContext) -> float:
        """Scale the bid so that the charge per round approaches the remaining tokens divided by the
        remaining rounds.

        The next bid is ``bid * (target / charge) ** (step / 2)``. The target is the remaining tokens per
        round, clipped to between 0.5 and 2 times the budget per round.
        """
        target = min(max(seen.left, 0.5 * seen.budget), 2.0 * seen.budget)
        factor = math.pow(target / max(seen.charge, 1e-9 * target), 0.5 * seen.step)
        return seen.bid * min(2.0, max(0.5, factor))


class PacingBidder(Bidder):
    """A multiplicative rule that corrects past saving or overspending within about twenty rounds.

    An item costs either nothing or a lot, so charges never converge, but total spending can track the budget.
    Steps can therefore decay faster than in ``MultiplicativeBidder``, and bids stay steady while agents take
    turns.
    """

    eta = 0.3
    fading = (30.0, 1.4)
    least = 0.003
    horizon: ClassVar[float] = 20.0

    def next(self, seen: BidContext) -> float:
        """Scale the bid so that the agent gradually spends its saved tokens or makes up for overspending.

        The next bid is ``bid * exp(step * (target - charge) / budget)``. The target is ``budget + saved /
        20``, clipped to between 0.5 and 2 times the budget per round.
        """
        target = min(max(1.0 + seen.saved / seen.budget / self.horizon, 0.5), 2.0)
        return seen.bid * math.exp(min(1.0, max(-1.0, seen.step * (target - seen.charge / seen.budget))))


class _HoldingBidder(PacingBidder):
    """A variant of ``PacingBidder`` that does not raise the bid while the agent gets its favourite outcome.

    Under ``PacingBidder`` such a bid grows for as long as the favourite is cheap. Once the price exceeds the
    budget, the bid needs thousands of rounds to fall again, and the agent overspends meanwhile.
    """

    def next(self, seen: BidContext) -> float:
        """Return the next bid as ``PacingBidder`` does, but do not raise it if the agent got its favourite
        outcome.
        """
        bid = super().next(seen)
        return min(bid, seen.bid) if seen.utility > 1.0 - 0.5 / UNIT else bid


def _bid_scale_factor(context: BidContext, target: float) -> float:
    return math.exp(min(1.0, max(-1.0, context.step * (1.0 - context.charge / target))))


BIDDING_RULES: Mapping[str, type[Bidder]] = {
    "add": AdditiveBidder,
    "mult": MultiplicativeBidder,
    "rem": RemainingBudgetBidder,
    "dual": DualGradientBidder,
    "root": SquareRootBidder,
    "pace": PacingBidder,
    "hold": _HoldingBidder,
    "steady": SteadyBidder,
}


def create_bidder(name: str) -> Bidder:
    """Create a bidding rule from a name in ``BIDDING_RULES`` or from ``module:Class``.

    Raises:
        ValueError: if the name is unknown or does not refer to a subclass of ``Bidder``.
    """
    if name in BIDDING_RULES:
        return BIDDING_RULES[name]()
    if ":" not in name:
        raise ValueError(f"unknown rule {name!r}; expected {', '.join(BIDDING_RULES)} or module:Class")
    bidder_class: Any = import_object(name)
    if not (isinstance(bidder_class, type) and issubclass(bidder_class, Bidder)):
        raise ValueError(
            f"{name!r} is not a bidding rule; expected a class derived from "
            "vicinal.mechanisms.apex.bidding.Bidder"
        )
    return bidder_class()


@dataclass(frozen=True, slots=True)
class BiddingParameters:
    """An agent's bidding parameters. Only ``budget`` and ``start`` may differ between agents.

    Attributes:
        rounds: the number of rounds, T.
        budget: tokens per round.
        cap, start: the highest bid and the first bid.
        eta: the initial step size; None selects the rule's default.
        half, power: the step after t charges is eta / (1 + t/half)^power.
        lag: after the warm-up (``warm_up_rounds``), a bid uses only charges that are at least this many
            rounds old.
        unit: the number of tokens that count as 1 in budget, cap, start, bids and charges.
        damped: whether the step is at most budget / bid. Otherwise, when many agents want one item, all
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
    def warm_up_rounds(self) -> int:
        """The number of warm-up rounds. In these rounds, an agent waits for the previous round's result
        before it bids.
        """
        return min(WARM_UP_ROUNDS, self.rounds // WARM_UP_DIVISOR) if self.lag > 1 else 0

    def feedback_delay(self, round_: int) -> int:
        """Return the feedback delay for this round's bid. A delay of k means that the agent may use only
        charges from at least k rounds earlier.
        """
        return 1 if round_ <= self.warm_up_rounds else self.lag


class TokenBudget:
    """An agent's token budget, which produces its bids and records its charges.

    To prevent overspending, each bid is reduced until the remaining tokens cover its worst-case charge and
    those of all outstanding bids.

    Args:
        rule: the bidding rule.
        ceiling: an increasing function from a bid to its largest possible charge.
        highest: the inverse of ``ceiling``.
        bend: a function (bid, round) -> bid with which a deviating agent alters its bids.
    """

    def __init__(
        self,
        terms: BiddingParameters,
        rule: Bidder,
        ceiling: Callable[[float], float],
        highest: Callable[[float], float],
        bend: Callable[[float, int], float] = lambda bid, round_: bid,
    ) -> None:
        self._parameters = terms
        self._rule = rule
        self._ceiling = ceiling
        self._highest = highest
        self._alter_bid = bend
        # Choose the unit of the amounts that the bidding rule sees. Built-in rules work in multiples of the
        # per-round budget, and custom rules work in tokens. The built-in rule `dual` also works in tokens if
        # the scenario sets its step size, because that setting depends on the unit.
        in_tokens = type(rule) not in BIDDING_RULES.values() or (
            type(rule) is DualGradientBidder and terms.eta is not None
        )
        self._scale = terms.unit if in_tokens else 1.0
        self.unit = terms.unit
        self._eta = rule.eta if terms.eta is None else terms.eta
        self._wanted = min(max(terms.start, MIN_BID), terms.cap)
        self._counted_charges, self._counted = 0.0, 0  # sum and number of the charges processed so far
        self.bids: list[int] = []
        self.charges: list[float] = []
        self.utilities: list[float] = []
        self._max_charges: list[float] = []

    @property
    def spent(self) -> float:
        """The sum of all charges, correctly rounded."""
        return math.fsum(self.charges)

    def next_bid(self) -> int:
        """Return the next round's bid as a fixed-point integer, in which ``UNIT`` stands for one token.

        Raises:
            ValueError: if the rule returns NaN.
        """
        parameters, t = self._parameters, len(self.bids)
        budget, lag = parameters.budget * parameters.rounds, parameters.feedback_delay(t)
        if t - lag >= self._counted:
            counting = self._counted
            charge = self.charges[counting]
            self._counted_charges += charge
            self._counted = count = counting + 1
            half, power = self._rule.fading or (parameters.half, parameters.power)
            step = max(self._rule.least, self._eta / math.pow(1.0 + count / lag / half, power))
            if parameters.damped:
                step = min(step, parameters.budget / self._wanted)
            scale = self._scale
            wanted = self._rule.next(
                BidContext(
                    bid=scale * self._wanted,
                    charge=scale * charge,
                    utility=self.utilities[counting],
                    charges=count,
                    # Reduce the bidding rule's step size when charges arrive several rounds late, so that
                    # bids do not overshoot.
                    step=step / lag,
                    budget=scale * parameters.budget,
                    left=scale * max(0.0, budget - self._counted_charges) / (parameters.rounds - count),
                    saved=scale * (parameters.budget * count - self._counted_charges),
                )
            )
            if math.isnan(wanted):
                raise ValueError(f"round {t}: the rule bids {wanted}; expected a number")
            self._wanted = min(max(wanted / scale, MIN_BID), parameters.cap)
        bid = min(max(0.0, self._alter_bid(self._wanted, t)), parameters.cap)
        # Rounds overlap, so up to `lag` bids may be unpaid at once. Let each bid cost at most 1/lag of the
        # remaining tokens, so that some are left for the following bids.
        left = budget - self._counted_charges
        left = min(left - math.fsum(self._max_charges[self._counted :]), left / lag)
        fixed_point_bid = math.floor(min(bid, self._highest(left)) * UNIT) if left > 0.0 else 0
        self.bids.append(fixed_point_bid)
        self._max_charges.append(self._ceiling(fixed_point_bid / UNIT))
        return fixed_point_bid

    def record_charge(self, charge: float, utility: float) -> None:
        """Record the agent's charge and utility for one round. Calls must be in round order."""
        self.charges.append(charge)
        self.utilities.append(utility)
