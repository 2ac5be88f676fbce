"""The asynchronous trading post, in which bids and prices respond to the latest message received."""

from collections.abc import Generator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.trading._protocol.agent import TradingPostResult, round_measurements
from vicinal.mechanisms.trading._protocol.bidder import LinkBidder
from vicinal.mechanisms.trading._protocol.link import HostedLinks
from vicinal.mechanisms.trading._protocol.schema import trading_rules
from vicinal.node.consensus._stall_detection import StallMonitor
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Heard, Protocol, Say
from vicinal.node.protocol.free_run import AsynchronousPlan, run_asynchronously
from vicinal.node.protocol.in_rounds import throughout
from vicinal.node.protocol.routes import Routes

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig


def asynchronous_trading_protocol(
    config: AgentConfig, resume: tuple[object, object, object] | None = None
) -> Protocol:
    """Return one agent's asynchronous trading post protocol. Only graph discovery and the stopping rule
    run in synchronous rounds.

    Convergence with stale bids is not proved. Agents stop once every bidder and link has passed its local
    test for at least two rounds of the stopping rule.
    """
    monitor = StallMonitor(enabled=True)
    plan = AsynchronousPlan(
        set_up=lambda: survey(config.agent),
        rule=lambda routes, state: monitor.add_stall_detection(
            lambda inner: counters(routes.diameter + 1, inner), routes.diameter, state
        ),
        fold=throughout,
        work=lambda routes, state: _bid_asynchronously(config, routes, state, monitor),
        result=lambda routes, result, stopped, ticks: replace(result, stopped=stopped, play_rounds=ticks),
        pack=Routes.pack,
        unpack=Routes.unpack,
    )
    return run_asynchronously(plan, config, resume)


def _bid_asynchronously(
    config: AgentConfig, routes: Routes, resume: Any, monitor: StallMonitor
) -> Generator[Say, Heard, TradingPostResult]:
    """Run one agent's asynchronous bidding. At every tick, it sends both its bids and the prices of the links
    that it manages.
    """
    bidder = LinkBidder(config)
    links = HostedLinks(config)
    agent = config.agent
    limit = trading_rules(config)["stopping"].get("max_rounds")
    ticks = 0
    converged = False
    priced = False
    record: dict[str, float] = {"N": float(len(routes.agents)), "diameter": float(routes.diameter)}
    if resume is not None:
        bidder.state, links.state, (ticks, converged, priced) = resume
        record = round_measurements(links.previous_prices, bidder.allocation, bidder.regret)
    while True:
        bids, monitor.position = bidder.bids_by_recipient(), bidder.current_spending()
        heard = yield Say(
            links.price_replies if priced else None,
            to={src: link_bids for src, link_bids in bids.items() if src != agent},
            kind="trading",
            accepts=bidder.accepts,
            accepts_direct=links.accepts,
            report=converged,
            record=record,
            snapshot=(bidder.state, links.state, (ticks, converged, priced)),
        )
        if heard.direct or agent in bids:
            links.deliver_bids(heard.direct, bids.get(agent, ()))
            priced = True
        # Skip neighbours that sent no prices. A link has no price until it has received a bid.
        replies = {
            src: price_replies for src, price_replies in heard.messages.items() if price_replies is not None
        }
        if all(holder in replies or holder == agent for holder in bids):
            bidder.process_replies({**replies, agent: links.price_replies if priced else ()})
            ticks += 1
        if heard.decision is not None or ticks == limit:
            return TradingPostResult(
                bidder.allocation,
                bidder.costs,
                links.previous_prices,
                bidder.could,
                len(routes.agents),
                routes.diameter,
                ticks,
                heard.decision is not None and not monitor.progress.stalled,
                stalled=monitor.progress.stalled,
            )
        converged = bidder.satisfied and links.all_converged
        record = round_measurements(links.previous_prices, bidder.allocation, bidder.regret)
