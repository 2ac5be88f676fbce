"""The trading post protocol. Rounds of bids alternate with rounds of prices until no agent can gain by
changing its bids. All agents then stop in the same round.

A link is held by a separate agent or by one of its users. The holder receives only the bids on its own links.
Each bidder knows the links that it needs and their holders.
"""

from collections import deque
from collections.abc import Generator, Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from vicinal.mechanisms.trading._protocol.bidder import LinkBidder
from vicinal.mechanisms.trading._protocol.link import HostedLinks
from vicinal.mechanisms.trading._protocol.schema import trading_rules
from vicinal.node.consensus._stall_detection import StallMonitor
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol._measuring.measurement_names import name_measurement
from vicinal.node.protocol.block import vectorised

if TYPE_CHECKING:
    from vicinal.interface.strategies import Strategy
    from vicinal.node.protocol.agent_config import AgentConfig


@dataclass(frozen=True, slots=True)
class TradingPostResult:
    """The result that one agent obtains from a run of the trading post mechanism.

    Attributes:
        allocation: (u_i,), the amount of each needed link; () for an agent that only holds links.
        costs: the cost of the agent's bid on each link; None if it requests the link for free.
        prices: the factor q of the price curve q x^(1-rho) for each link that it holds; 0 if free.
        could: the amount that a best response would have yielded.
        agents, diameter: the size and diameter of the graph, including the agents that represent links.
        play_rounds: the number of bidding rounds.
        satisfied: whether the bids come from a round in which all agents had converged.
        stopped: in asynchronous mode, the round of the stopping rule in which all stopped.
        stalled: why the agents gave up, if they did.
    """

    allocation: tuple[float, ...]
    costs: Mapping[str, float | None]
    prices: Mapping[str, float]
    could: float
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool
    stopped: int | None = None
    stalled: str | None = None


@dataclass(frozen=True, slots=True)
class BiddingRoundOutcome:
    """One agent's outcome of a bidding round.

    An agent may ask to use a zero-price link without paying, and gets the answer in the next round. The
    outcome is complete only then.
    """

    allocation: tuple[float, ...]
    costs: Mapping[str, float | None]
    prices: Mapping[str, float]
    could: float

    def to_result(self, agents: int, diameter: int, rounds: int, *, satisfied: bool) -> TradingPostResult:
        """Return this round's outcome as the agent's final result."""
        return TradingPostResult(
            self.allocation, self.costs, self.prices, self.could, agents, diameter, rounds, satisfied
        )


@vectorised("vicinal.mechanisms.trading._protocol.vectorised.block")
def run_trading_agent(
    config: AgentConfig, resume: object = None, strategy: Strategy | None = None
) -> Generator[Say, Heard, TradingPostResult]:
    """Discover the graph, then run the bidding.

    Raises:
        ValueError: if ``resume`` is a snapshot. This protocol takes none and is replayed from the start.
    """
    if resume is not None:
        raise ValueError("the trading post takes no snapshots of its own; it is replayed from the start")
    routes = yield from survey(config.agent)
    return (yield from run_bidding_until_stopped(config, len(routes.agents), routes.diameter, strategy))


def run_bidding_until_stopped(
    config: AgentConfig, agents: int, diameter: int, strategy: Strategy | None = None
) -> Generator[Say, Heard, TradingPostResult]:
    """Run the bidding and its stopping rule, given the size and diameter of the graph."""
    monitor = StallMonitor(enabled=True)
    result: TradingPostResult = yield from together(
        lambda resume: _alternate_bids_and_prices(config, agents, diameter, strategy, monitor),
        lambda resume: monitor.add_stall_detection(lambda state: counters(diameter, state), diameter, resume),
    )
    return result


def _alternate_bids_and_prices(
    config: AgentConfig, agents: int, diameter: int, strategy: Strategy | None, monitor: StallMonitor
) -> Generator[Say, Heard, TradingPostResult]:
    """Alternate rounds of bids and rounds of prices.

    An agent learns one round late whether a link could grant all its free requests. In round k, agents
    therefore report whether round k - 2 had converged. The result is the profile of the round in which all
    had converged.
    """
    stopping, agent = trading_rules(config)["stopping"], config.agent
    bidder, links = LinkBidder(config, strategy), HostedLinks(config)
    # Agents learn that they have all converged with a delay of 2 * diameter message rounds. Keep the recent
    # outcomes, so that the agent can return the one from the round of convergence.
    profiles: deque[BiddingRoundOutcome] = deque(maxlen=diameter + 3)
    record: dict[str, float] = {"N": float(agents), "diameter": float(diameter)}
    converged = False
    limit = stopping.get("max_rounds")
    round_ = 0
    closed = 0

    def result_of_round(index: int, satisfied: bool) -> TradingPostResult:
        """Return the result of bidding round ``index``, which must still be in ``profiles``."""
        return profiles[index - closed].to_result(agents, diameter, round_ + 1, satisfied=satisfied)

    def result_at_stop(stop_round: int) -> TradingPostResult:
        if monitor.progress.stalled:
            return replace(result_of_round(closed - 1, False), stalled=monitor.progress.stalled)
        return result_of_round(converged_bidding_round(stop_round, diameter), True)

    while True:
        bids, monitor.position = bidder.bids_by_recipient(), bidder.current_spending()
        heard = yield Say(
            None,
            to={src: link_bids for src, link_bids in bids.items() if src != agent},
            kind="bids",
            accepts=lambda body, src: body is None,
            accepts_direct=links.accepts,
            report=converged,
            record=record,
        )
        if heard.decision is not None:
            return result_at_stop(heard.decision)
        if monitor.progress.faltered:
            links.disable_momentum()
        links.deliver_bids(heard.direct, bids.get(agent, ()))
        price_replies = links.price_replies
        heard = yield Say(
            price_replies,
            kind="prices",
            accepts=bidder.accepts,
            accepts_direct=lambda body, src: False,
            report=converged,
        )
        if heard.decision is not None:
            return result_at_stop(heard.decision)
        bidder.process_replies({**heard.messages, agent: price_replies})
        converged = False
        if round_:
            profiles.append(
                BiddingRoundOutcome(bidder.allocation, bidder.costs, links.previous_prices, bidder.could)
            )
            closed += 1
            converged = bidder.satisfied and links.all_converged
            record = round_measurements(links.previous_prices, bidder.allocation, bidder.regret)
        if limit is not None and round_ >= max(limit, 1):
            return result_of_round(round_ - 1, converged)
        round_ += 1


def converged_bidding_round(stop: int, diameter: int) -> int:
    """Return the bidding round in which all agents had converged. ``stop`` is the message round in which they
    stopped; each bidding round takes two message rounds.
    """
    return (stop - 2 * diameter) // 2 - 2


def round_measurements(
    prices: Mapping[str, float], allocation: tuple[float, ...], regret: float | None
) -> dict[str, float]:
    """Return the measurements of one round: link prices, and a bidder's bandwidth and regret."""
    rows = {name_measurement("link_price", name): price for name, price in prices.items()}
    if allocation:
        rows["allocation"] = allocation[0]
        if regret is not None:
            rows["residual"] = regret
    return rows
