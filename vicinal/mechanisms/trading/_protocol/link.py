"""A link's state during a run: the bids received, its price and its convergence test."""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.trading._protocol.bids import pooled_bid_cost, saturating_power
from vicinal.mechanisms.trading._protocol.price_rules import (
    FREE_CAPACITY_MARGIN,
    NEGLIGIBLE_SPENDING,
    BidderDemand,
    MultiplicativePriceRule,
    PredictedDemandPriceRule,
)
from vicinal.mechanisms.trading._protocol.schema import (
    BidTerms,
    LinkBid,
    NamedPriceReply,
    TradingRules,
    trading_input,
    trading_rules,
)

if TYPE_CHECKING:
    from vicinal.mechanisms.trading._protocol.price_rules import LinkPriceRule
    from vicinal.node.protocol.agent_config import AgentConfig

# The rounding error allowed when checking that a bid's cost is within the bidder's budget of 1.
BUDGET_ROUNDING = 1e-9
# The smallest weight that a bid may carry; the link uses this weight in its price update. A bidder's weights
# add up to 1 over its links, so an honest bidder's weights get this small only if it needs half a million
# links.
MIN_BID_WEIGHT = 1e-6
MAX_BID_AMOUNT = 1e145


def build_price_rule(rules: TradingRules, supply: float) -> LinkPriceRule:
    """Build a link's price update rule, as selected by the setting ``mechanism.response``."""
    power, response = 1.0 - rules["rho"], rules["response"]
    if response in ("auto", "curvature", "momentum"):
        return PredictedDemandPriceRule(supply, power, momentum=response != "curvature")
    return MultiplicativePriceRule(supply, power, rules.get("relaxation", 1.0))


class LinkMarket:
    """The market for one link.

    Args:
        rules: the public rules.
        supply: the link's positive supply.
        lasting: whether the price always stays slightly positive. Otherwise, when bids respond to different
            prices, a free request could compete with a paid bid and get nothing.

    Attributes:
        was: the price implied by the bids of the second to last round; 0 if the link was free.
        settled: whether that round passed this link's convergence test.
    """

    def __init__(self, rules: TradingRules, supply: float, *, lasting: bool = False) -> None:
        self._lasting = lasting
        self._supply = supply
        self._power = 1.0 - rules["rho"]
        self._rho = rules["rho"]
        self._tolerance = 0.5 * rules["stopping"]["tolerance"]
        self._rule = build_price_rule(rules, supply)
        self._bids: Mapping[str, BidTerms] = {}
        self._price = math.nan
        self._paid = 0.0
        self._rest = 0.0
        self._fits = True
        self.was, self.settled = 0.0, False
        self._automatic = rules["response"] == "auto"
        if lasting:
            self.disable_momentum()  # momentum overshoots when asynchronous bids respond to stale prices

    def disable_momentum(self) -> None:
        """Switch to the safer price update without momentum. This applies only if the scenario leaves the
        choice open (``mechanism.response = "auto"``).
        """
        if self._automatic:
            self._rule = PredictedDemandPriceRule(self._supply, self._power, momentum=False)

    @property
    def state(self) -> tuple[object, ...]:
        """The mutable state as plain values, for saving and restoring snapshots."""
        fields = self._price, self._paid, self._rest, self._fits, self.was, self.settled
        return self._bids, fields, self._rule.memory

    @state.setter
    def state(self, state: tuple[Any, ...]) -> None:
        self._bids, fields, self._rule.memory = state
        self._price, self._paid, self._rest, self._fits, self.was, self.settled = fields

    def is_valid_bid(self, bid: BidTerms) -> bool:
        """Return whether a bid costs at most the bidder's budget and claims at most this link's capacity."""
        cost, *rest = bid
        if not (cost is None or (type(cost) is float and 0.0 <= cost <= 1.0 + BUDGET_ROUNDING)):
            return False
        if not all(type(number) is float for number in rest):
            return False
        amount, weight, claim = rest[:3]
        coefficient = _units_per_job(bid)
        if not 1.0 / MAX_BID_AMOUNT < coefficient < MAX_BID_AMOUNT:
            return False
        max_claim = self._supply / coefficient * (1.0 + FREE_CAPACITY_MARGIN)
        if not (amount > 0.0 and MIN_BID_WEIGHT <= weight <= 1.0 and 0.0 <= claim <= max_claim):
            return False
        # Reject bids with numbers so extreme that later computations could overflow. But accept a tiny
        # ``claim`` (the bandwidth that the bidder got last round): honest agents may get almost nothing when
        # the welfare exponent rho is near 1.
        values = [
            saturating_power(amount, -self._power),
            max(saturating_power(claim, self._rho), 1.0) if claim else 1.0,
        ]
        if coefficient != 1.0:
            values += [
                saturating_power(coefficient * amount, -self._power),
                saturating_power(coefficient, self._rho),
            ]
        return all(1.0 / MAX_BID_AMOUNT < number < MAX_BID_AMOUNT for number in values)

    def process_bids(self, bids: Mapping[str, BidTerms]) -> None:
        """Update the link's price from one round's bids, and test whether the previous round had converged.
        The test lags by a round because bidders report what they received with their next bid.

        Args:
            bids: agent -> (cost or None, affordable amount, weight, previous amount). If needs have
                coefficients, amounts count jobs and the coefficient follows.
        """
        self._test_convergence(
            {i: float(bid[3]) for i, bid in bids.items()},
            {i: _units_per_job(bid) * bid[3] for i, bid in bids.items()},
        )
        self._bids = bids
        demands = [self._parse_bid(bid) for bid in bids.values()]
        costs = [demand.cost / demand.factor for demand in demands]
        size = saturating_power(self._supply, self._power)
        top = max(costs, default=0.0)
        rest = list(costs)
        if rest:
            rest.remove(top)
        self._paid = pooled_bid_cost(costs, self._power) / size
        self._rest = pooled_bid_cost(rest, self._power)
        # An agent's first bid asks for a placeholder bandwidth of 1, which must not count as real demand. In
        # asynchronous mode the link may read that bid again later, so recognise it by its content.
        opening = self._automatic and self._lasting and any(b[1] == 1.0 and not b[3] for b in bids.values())
        if math.isnan(self._price) or opening:
            # The first bids arrive before the link has posted a price, so start from the price that those
            # bids imply.
            self._price = self._paid
        elif bids:
            self._price = self._rule.next_price(self._price, self._paid, demands)
            if self._lasting:
                least = min(
                    saturating_power(demand.amount, -self._power) / demand.factor for demand in demands
                )
                self._price = max(self._price, NEGLIGIBLE_SPENDING * least)

    def _parse_bid(self, bid: BidTerms) -> BidderDemand:
        """Parse a bid into a ``BidderDemand``. The bid counts demand in the bidder's jobs, so convert it to
        units of this link's capacity.
        """
        coefficient = _units_per_job(bid)
        return BidderDemand(
            coefficient * bid[1], bid[2], bid[0] or 0.0, saturating_power(coefficient, self._rho)
        )

    @property
    def price_reply(self) -> tuple[float, float, float, float, bool]:
        """The reply that this link sends to all its bidders.

        It holds the next price, the price paid, the combined cost of all bids except the highest, the supply,
        and whether the previous round's requests for free use were granted.
        """
        return self._price, self._paid, self._rest, self._supply, self._fits

    def _test_convergence(self, amounts: Mapping[str, float], loads: Mapping[str, float]) -> None:
        """Test the previous round for convergence.

        A priced link must be fully used, unless all its bids are negligible. This brings amounts close to the
        optimum. The welfare guarantee rests on a second test: with v_i = u_i^rho, price times supply may
        exceed the sum of c_ij v_i only by a small fraction of the users' v_i. Summing over all links bounds
        the shortfall in welfare: W(u*)/W(u) <= sum u_i^(rho-1) u_i* / sum v_i. The bidders' test bounds the
        numerator by (1 + tolerance/2) sum q_j s_j, and this test bounds that by (1 + tolerance/2) sum v_i.
        """
        previous_bids = {i: bid for i, bid in self._bids.items() if i in amounts}
        free = math.fsum(loads[i] for i, bid in previous_bids.items() if bid[0] is None)
        self.was = self._paid
        self._fits = bool(self._paid) or free <= self._supply * (1.0 + FREE_CAPACITY_MARGIN)
        if not all(amounts[i] > 0.0 for i in previous_bids):
            self.settled = False
            return
        values = {i: saturating_power(amounts[i], self._rho) for i in previous_bids}
        spent = math.fsum((previous_bids[i][0] or 0.0) * v for i, v in values.items())
        allowed = math.fsum(previous_bids[i][2] * v for i, v in values.items())
        used = math.fsum(loads.values()) >= self._supply * (1.0 - self._tolerance)
        has_real_bids = any((cost or 0.0) > self._tolerance for cost, *_ in previous_bids.values())
        is_price_justified = self._paid * self._supply <= spent + self._tolerance * allowed
        self.settled = self._fits and (used or not has_real_bids) and is_price_justified


def _units_per_job(bid: BidTerms) -> float:
    """Return how many units of the link the bidder needs per job, its unit of work."""
    return float(bid[-1]) if len(bid) > 4 else 1.0


class HostedLinks:
    """The links for which one agent collects bids and sets prices. Most agents manage no links."""

    def __init__(self, config: AgentConfig) -> None:
        self._me, self._fields = config.agent, 6 if "coefficients" in trading_rules(config) else 5
        self._links = {
            name: LinkMarket(trading_rules(config), supply, lasting=config.free)
            for name, supply in trading_input(config)["holds"].items()
        }

    @property
    def state(self) -> tuple[object, ...]:
        """The mutable state of all links that this agent manages, for saving and restoring snapshots."""
        return tuple(link.state for link in self._links.values())

    @state.setter
    def state(self, state: tuple[Any, ...]) -> None:
        for link, link_state in zip(self._links.values(), state, strict=True):
            link.state = link_state

    def disable_momentum(self) -> None:
        """Switch to the safer price update without momentum. This applies only if the scenario leaves the
        choice open (``mechanism.response = "auto"``).
        """
        for link in self._links.values():
            link.disable_momentum()

    def accepts(self, direct: object, src: str) -> bool:
        """Return whether a direct message contains only valid bids on links that this agent manages."""
        return type(direct) is tuple and all(
            type(bid) is tuple
            and len(bid) == self._fields
            and type(bid[0]) is str
            and bid[0] in self._links
            and self._links[bid[0]].is_valid_bid(bid[1:])
            for bid in direct
        )

    def deliver_bids(self, direct: Mapping[str, Sequence[LinkBid]], own: Sequence[LinkBid]) -> None:
        """Deliver the neighbours' and this agent's bids to the links, in order of bidder id."""
        bids: dict[str, dict[str, BidTerms]] = {name: {} for name in self._links}
        for src, sender_bids in sorted({**direct, self._me: own}.items()):
            for bid in sender_bids:
                bids[bid[0]][src] = bid[1:]
        for name, link in self._links.items():
            link.process_bids(bids[name])

    @property
    def price_replies(self) -> tuple[NamedPriceReply, ...]:
        """The price replies of all links that this agent manages, which it broadcasts to its neighbours."""
        return tuple((name, *link.price_reply) for name, link in self._links.items())

    @property
    def previous_prices(self) -> dict[str, float]:
        """Each link's price in the previous bidding round. The prices lag because the outcome of the
        latest round is not yet fully known.
        """
        return {name: link.was for name, link in self._links.items()}

    @property
    def all_converged(self) -> bool:
        """Whether all links that this agent manages have converged. The answer lags by one round, because the
        outcome of the latest round is not yet fully known.
        """
        return all(link.settled for link in self._links.values())
