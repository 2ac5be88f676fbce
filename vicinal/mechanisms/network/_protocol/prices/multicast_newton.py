"""Newton price updates for multicast, with one price per receiver and link.

The dual function is D(mu) = sum over receivers of max (v_i(y) - P_i y) + sum over links of c_l lambda_l,
where P_i = sum over i's links of a_il mu_il. The prices mu >= 0 must sum to lambda_l in every group on link
l, because the group rates m_kl have no utility of their own. D has curvature only in the P_i, namely
1/|v_i''|. So ``multicast_model`` minimises this model over the same set of mu:

    sum over receivers of -y_i dP_i + dP_i^2 / (2 |v_i''|)  +  sum over links of c_l lambda_l

The model cannot be aggregated over receivers. Unlike in unicast, the whole network therefore learns each
receiver's demand, 1/|v''| and surplus.

Claim: every limit point of the accepted points minimises D, so under (A4) allocations converge to the
optimum.

The proof follows that in ``newton``. 1/|v''| is bounded on [0, H_i], so with full weight for clipped agents
and some multiple of the curvatures, the model bounds D from above for all feasible mu. Although it is flat in
most directions, the model is bounded below, because lambda_l >= 0 and it is strictly convex in P. So it has a
minimum. Near any non-optimal point, that minimum is below D by an amount bounded away from 0. The argument
involves only P and lambda, so mu need not be unique.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.network._protocol.prices.interior_point import ValueCurvature
from vicinal.mechanisms.network._protocol.prices.multicast_model import MulticastLink, minimise_multicast_dual
from vicinal.mechanisms.network._protocol.prices.multicast_taker import quote_prices, unpaid_capacity_value
from vicinal.mechanisms.network._protocol.prices.newton import NewtonIteration
from vicinal.mechanisms.network._protocol.prices.price_taker import PriceTaker
from vicinal.node.protocol.shapes import AMOUNT, POSITIVE, TEXT, many, row

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import Quote, Tables
    from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
    from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
    from vicinal.node.protocol.agent_config import AgentId

ReceiverPrices = dict[str, dict["AgentId", float]]  # link -> receiver -> the receiver's price on that link
_RECEIVER_SHAPE = row(TEXT, POSITIVE, AMOUNT, AMOUNT, AMOUNT, POSITIVE, AMOUNT)
_REPORT_SHAPE = row(POSITIVE, many(row(TEXT, _RECEIVER_SHAPE)))


@dataclass(frozen=True, slots=True)
class ReceiverReport:
    """The data about one receiver that is flooded to the whole network.

    Attributes:
        group: the receiver's group.
        coefficient: its coefficient a on the reported link.
        price: its price mu on that link.
        demand: its demand y.
        clipped: 1 if the demand is at its lower or upper bound, else 0.
        spread: 1/|v''| at y.
        surplus: v(y) - P y.
    """

    group: str
    coefficient: float
    price: float
    demand: float
    clipped: float
    spread: float
    surplus: float

    def pack(self) -> tuple[object, ...]:
        """Return the fields as plain values for a message."""
        numbers = (self.coefficient, self.price, self.demand, self.clipped, self.spread, self.surplus)
        return (self.group, *numbers)


@dataclass(frozen=True, slots=True)
class MulticastLinkReport:
    """The data about one link that is flooded to the network: its capacity and its receivers,
    sorted by id.
    """

    capacity: float
    receivers: Mapping[AgentId, ReceiverReport]

    def pack(self) -> tuple[object, ...]:
        """Return the fields as plain values for a message."""
        return (self.capacity, tuple((i, r.pack()) for i, r in self.receivers.items()))

    @classmethod
    def unpack(cls, values: tuple[Any, ...]) -> MulticastLinkReport:
        """Rebuild a link's data from the plain values that ``pack`` returned."""
        capacity, rows = values
        return cls(capacity, {i: ReceiverReport(*packed) for i, packed in rows})

    @staticmethod
    def accepts(name: str, packed: Any, groups: int = 2) -> bool:
        """Return whether a received value is a well-formed description of a link and its receivers, with at
        least ``groups`` multicast groups.
        """
        return (
            _REPORT_SHAPE(packed)
            and all(receiver[4] in (0.0, 1.0) for _, receiver in packed[1])
            and len({receiver[0] for _, receiver in packed[1]}) >= groups
            and len(dict(packed[1])) == len(packed[1])
        )


class MulticastNewtonIteration(NewtonIteration[MulticastLinkReport, ReceiverPrices]):
    """The Newton iteration for multicast prices."""

    unpack = staticmethod(MulticastLinkReport.unpack)

    def dual_value(self, found: Mapping[str, MulticastLinkReport]) -> float:
        """Return the value of the Lagrangian dual function at the prices in the flooded link data."""
        surplus: dict[AgentId, float] = {}
        paid: list[float] = []
        for report in found.values():
            surplus |= {i: r.surplus for i, r in report.receivers.items()}
            prices = {i: r.price for i, r in report.receivers.items()}
            paid.append(report.capacity * _link_price_from_groups(report, prices))
        return math.fsum((*surplus.values(), *paid))

    def _propose_prices(
        self, accepted: Mapping[str, MulticastLinkReport], clipped_weight: float, curvature_factor: float
    ) -> tuple[ReceiverPrices, float]:
        old_price_terms, receivers = dict[str, list[float]](), dict[str, ReceiverReport]()
        links: dict[str, MulticastLink] = {}
        for name, report in accepted.items():
            groups: dict[str, dict[AgentId, float]] = {}
            for i, r in report.receivers.items():
                groups.setdefault(r.group, {})[i] = r.coefficient
                old_price_terms.setdefault(i, []).append(r.coefficient * r.price)
                receivers[i] = r
            links[name] = MulticastLink(report.capacity, {k: groups[k] for k in sorted(groups)})
        curvatures = {
            i: ValueCurvature(
                math.fsum(old_price_terms[i]),
                r.demand,
                curvature_factor * r.spread * (clipped_weight if r.clipped else 1.0),
            )
            for i, r in sorted(receivers.items())
        }
        prices = _minimise_rescaled(curvatures, links)
        decreases: list[float] = []
        new_price_terms: dict[AgentId, list[float]] = {i: [] for i in curvatures}
        for name, report in accepted.items():
            before = {i: r.price for i, r in report.receivers.items()}
            decreases.append(
                report.capacity
                * (_link_price_from_groups(report, before) - _link_price_from_groups(report, prices[name]))
            )
            for i, r in report.receivers.items():
                new_price_terms[i].append(r.coefficient * prices[name][i])
        for i, curvature in curvatures.items():
            d = math.fsum((*new_price_terms[i], -curvature.price))
            decreases.append(d * (curvature.demand - 0.5 * curvature.spread * d))
        return prices, math.fsum(decreases)


def _minimise_rescaled(
    curvatures: Mapping[AgentId, ValueCurvature], links: Mapping[str, MulticastLink]
) -> ReceiverPrices:
    """Return the receiver prices that minimise the quadratic model of the dual function. Amounts and prices
    are first rescaled to be near 1, as the solver assumes.
    """
    amount = max(link.amount for link in links.values())
    price = max(b.price for b in curvatures.values()) or min(amount / b.spread for b in curvatures.values())
    prices = minimise_multicast_dual(
        {
            i: ValueCurvature(b.price / price, b.demand / amount, b.spread * price / amount)
            for i, b in curvatures.items()
        },
        {name: MulticastLink(link.amount / amount, link.groups) for name, link in links.items()},
    )
    return {name: {i: mu * price for i, mu in link_prices.items()} for name, link_prices in prices.items()}


def _link_price_from_groups(report: MulticastLinkReport, prices: Mapping[AgentId, float]) -> float:
    """Return a link's price: the sum of the receivers' prices within one multicast group. The groups' sums
    differ only by rounding, and the largest is used.
    """
    sums: dict[str, list[float]] = {}
    for i, r in report.receivers.items():
        sums.setdefault(r.group, []).append(prices[i])
    return max(map(math.fsum, sums.values()))


class MulticastNewtonTaker(PriceTaker):
    """A multicast receiver that updates prices by Newton's method.

    Args:
        contract: the receiver's contract.
        dynamics: ``start`` is the initial sum of each group's prices on every link.
    """

    contract: MulticastContract

    def __init__(self, contract: MulticastContract, dynamics: PriceDynamics) -> None:
        super().__init__(dynamics)
        self.contract = contract
        self._prices: ReceiverPrices = {}
        for name, groups in contract.groups.items():
            start = {i: dynamics.start / len(members) for members in groups.values() for i in members}
            self._prices[name] = dict(sorted(start.items()))
        self._next_prices = self._prices
        self._path = MulticastNewtonIteration()

    def announce(self, guess: float) -> dict[str, Quote]:
        """Return this round's message for each of the agent's links.

        It holds the demand y, the agent's price, the price of the next member of its group, the guessed
        scaling factor, whether y is at a bound, 1/|v''|, and the surplus v(y) - P y.
        """
        contract, mu = self.contract, self._prices
        self._respond_to_price(
            math.fsum(
                link.coefficients[contract.me] * mu[name][contract.me]
                for name, link in contract.links.items()
            )
        )
        clipped = float(self.demand <= 0.0 or self.demand >= contract.highest)
        # Clip the surplus (utility minus payment) at 0. The agent can always get 0 by demanding nothing, so a
        # negative value is rounding error.
        surplus = max(0.0, contract.valuation.value(self.demand) - self.price * self.demand)
        rho = guess if contract.strong else 0.0
        return {
            name: (self.demand, *quote_prices(contract, name, mu[name]), rho, clipped, self.spread, surplus)
            for name in contract.links
        }

    def newton_summaries(self, tables: Tables) -> dict[str, tuple[object, ...]]:
        """Return the link data (capacity, demands and prices) that this agent floods to the network. Each
        link is reported by its receiver with the smallest id.
        """
        reports: dict[str, tuple[object, ...]] = {}
        for name, link in self.contract.links.items():
            if link.members[0] != self.contract.me:
                continue
            receivers: dict[AgentId, ReceiverReport] = {}
            for group, members in self.contract.groups[name].items():
                for i in members:
                    y, q1, _, _, *tail = tables[name][i]
                    receivers[i] = ReceiverReport(group, link.coefficients[i], q1, y, *tail)
            reports[name] = MulticastLinkReport(link.capacity, dict(sorted(receivers.items()))).pack()
        return reports

    def accepts_summary(self, name: str, packed: object) -> bool:
        """Return whether a received value is a well-formed description of a link and its receivers."""
        return MulticastLinkReport.accepts(name, packed, 1 if self.contract.corners else 2)

    def process_summaries(self, summaries: Mapping[str, tuple[Any, ...]]) -> None:
        """Compute the next prices by a Newton step, using the data that was flooded about every link. The
        new prices take effect when ``update`` is called.
        """
        next_prices = self._path.choose_next_prices(
            {name: MulticastLinkReport.unpack(packed) for name, packed in summaries.items()}
        )
        self._next_prices = {name: next_prices[name] for name in self.contract.channels}

    def update(self, tables: Tables) -> float:
        """Adopt the prices that ``process_summaries`` computed. Return the largest mismatch between demand
        and capacity on the agent's links, relative to capacity.
        """
        worst = 0.0
        for name, link in self.contract.links.items():
            mu, group_loads = self._prices[name], list[float]()
            for members in self.contract.groups[name].values():
                loads = {i: link.coefficients[i] * tables[name][i][0] for i in members}
                group_loads.append(max(loads.values()))
                worst = max(
                    worst,
                    *((group_loads[-1] - loads[i]) / link.capacity for i in members if mu[i] > 0.0),
                    0.0,
                )
            excess = math.fsum((*group_loads, -link.capacity))
            if excess > 0.0 or any(mu.values()):
                worst = max(worst, abs(excess) / link.capacity)
        self._prices = self._next_prices
        return worst

    def unused_capacity_value(self, tables: Tables, factor: float) -> float:
        """Return the value of link capacity that no receiver pays for, a term of the duality gap. On each
        link it is price times capacity, minus the receivers' payments. To count each link once, include
        only the links on which this agent is the receiver with the smallest id.
        """
        return unpaid_capacity_value(self.contract, self._prices, tables, factor)

    def state(self) -> tuple[object, ...]:
        """Return the prices of the agent's links and the state of the Newton iteration."""
        return (tuple(tuple(mu.values()) for mu in self._prices.values()), self._path.state())

    def restore(self, state: tuple[Any, ...]) -> None:
        """Restore this object from the snapshot values that ``state`` returned."""
        prices, path = state
        self._prices = {
            name: dict(zip(mu, values, strict=True))
            for (name, mu), values in zip(self._prices.items(), prices, strict=True)
        }
        self._path.restore(path)
