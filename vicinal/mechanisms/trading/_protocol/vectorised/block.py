"""The vectorised trading post protocol. See ``vicinal.mechanisms.trading._protocol.agent``."""

from collections import deque
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.trading._protocol.agent import (
    converged_bidding_round,
    round_measurements,
    run_bidding_until_stopped,
)
from vicinal.mechanisms.trading._protocol.bidder import LinkBidder
from vicinal.mechanisms.trading._protocol.link import HostedLinks
from vicinal.mechanisms.trading._protocol.schema import trading_input, trading_rules
from vicinal.mechanisms.trading._protocol.vectorised.market import ClosedRound, MarketBatch
from vicinal.node.consensus._stall_detection import StallDetectorState
from vicinal.node.consensus._vectorised.size_discovery import discover_size_and_diameter
from vicinal.node.consensus._vectorised.stall_detection import StallMonitoredRule
from vicinal.node.consensus._vectorised.stopping_rules import VectorisedCounters
from vicinal.node.consensus.counters import is_counter_message
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages, MemberMessages, has_only_rules, step_protocols_in_turn
from vicinal.node.protocol.protocol import also_accept_none, pair_validator
from vicinal.node.protocol.segments import IncomingEdges

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block, ExternalMessages

# The minimum number of agents for which vectorising pays off. Smaller groups run one agent at a time, because
# a vectorised round makes about a thousand NumPy calls.
MIN_VECTORISED_AGENTS = 48
BIDS_KIND, PRICES_KIND = "bids+counters", "prices+counters"

_IMPLEMENTED_RULES = "rho response relaxation coefficients stopping.tolerance stopping.max_rounds"


def fits(config: AgentConfig) -> bool:
    """Return whether the vectorised implementation supports these rules."""
    return has_only_rules(config.rules, _IMPLEMENTED_RULES)


def longest(config: AgentConfig, agents: int) -> int:
    """Estimate the size of the agent's largest message; see ``registry.max_message_bytes``."""
    bids = sum(
        70 + len(f"{link}{holder}{config.agent}".encode())
        for link, holder in trading_input(config)["needs"].items()
    )
    replies = sum(50 + len(link.encode()) for link in trading_input(config)["holds"])
    return 70 + len(config.agent) + max(agents // 8, bids, replies)


def longest_shared(configs: Mapping[AgentId, AgentConfig]) -> int:
    """Return the bytes per round that a process needs to list its agents while they are counted."""
    return sum(len(i) + 2 for i in configs)


def block(configs: Mapping[AgentId, AgentConfig]) -> Block:
    """Run a group of agents in one generator, with the same results as ``run_trading_agent`` for each.

    Small groups, best-response dynamics and needs with per-link coefficients run one agent at a time.

    Raises:
        ProtocolMisaligned: if members stop in different rounds.
    """
    configs = dict(sorted(configs.items()))
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    edges = IncomingEdges(in_neighbours)
    agents, diameter = yield from discover_size_and_diameter(edges)
    rules = trading_rules(next(iter(configs.values())))
    if len(configs) >= MIN_VECTORISED_AGENTS and rules["response"] != "best" and "coefficients" not in rules:
        return (yield from _alternate_bids_and_prices(list(configs.values()), edges, agents, diameter))
    return (
        yield from step_protocols_in_turn(
            {i: run_bidding_until_stopped(config, agents, diameter) for i, config in configs.items()},
            in_neighbours,
        )
    )


def _alternate_bids_and_prices(
    configs: list[AgentConfig], edges: IncomingEdges, agents: int, diameter: int
) -> Block:
    """Alternate rounds of bids and of prices for a group of agents, and return their results. The same
    messages carry the counters by which agents decide when to stop.
    """
    market, counters = MarketBatch(configs), VectorisedCounters(edges, diameter)
    progress = StallDetectorState(diameter, proved=False)
    stopping_rule = StallMonitoredRule(
        edges, counters, is_counter_message, progress, market.current_spending, enabled=True
    )
    profiles: deque[ClosedRound] = deque(maxlen=diameter + 3)
    constants = {"N": float(agents), "diameter": float(diameter)}
    converged = np.zeros(len(configs), dtype=bool)
    limit = trading_rules(configs[0])["stopping"].get("max_rounds")
    round_ = closed = 0
    accepts_empty = pair_validator(lambda body, src: body is None, stopping_rule.accepts)
    accepts_no_direct = pair_validator(lambda body, src: body is None, None)
    accepts_bids = [pair_validator(also_accept_none(HostedLinks(config).accepts), None) for config in configs]
    accepts_prices = [pair_validator(LinkBidder(config).accepts, stopping_rule.accepts) for config in configs]

    def record(k: int) -> dict[str, float]:
        return round_measurements(*market.agent_measurements(profiles[-1], k)) if profiles else constants

    def bid_message(k: int) -> Say:
        to = {holder: (bids, None) for holder, bids in sorted(market.bids(k).items())}
        return Say(
            (None, stopping_rule.message_of(k)),
            to,
            BIDS_KIND,
            accepts_empty,
            accepts_bids[k],
            record=record(k),
        )

    def price_message(k: int) -> Say:
        return Say(
            (market.price_replies(k), stopping_rule.message_of(k)),
            {},
            PRICES_KIND,
            accepts_prices[k],
            accepts_no_direct,
        )

    def should_stop(outside: ExternalMessages, messages: int) -> bool:
        return stopping_rule.process_round(
            converged, {j: say.body[1] for j, say in outside.items()}, messages
        )

    def results_of_round(index: int, satisfied: list[bool]) -> dict[AgentId, object]:
        last = profiles[index - closed]
        return {
            i: replace(
                market.agent_outcome(last, k).to_result(agents, diameter, round_ + 1, satisfied=satisfied[k]),
                stalled=progress.stalled,
            )
            for i, k in edges.members.items()
        }

    while True:
        outside = yield BlockMessages(BIDS_KIND, MemberMessages(edges.members, bid_message), market.telling)
        if should_stop(outside, 2 * round_):
            break
        if progress.faltered:
            market.disable_momentum()
        market.process_bids(
            (j, i, bids)
            for j, say in outside.items()
            for i, (bids, _) in say.to.items()
            if bids and i in edges.members
        )
        outside = yield BlockMessages(PRICES_KIND, MemberMessages(edges.members, price_message))
        if should_stop(outside, 2 * round_ + 1):
            break
        market.process_replies({j: say.body[0] for j, say in outside.items()})
        if round_:
            profile, converged = market.latest_complete_round()
            profiles.append(profile)
            closed += 1
        if limit is not None and round_ >= max(limit, 1):
            return results_of_round(round_ - 1, converged.tolist())
        round_ += 1
    if progress.stalled:
        return results_of_round(closed - 1, [False] * len(configs))
    return results_of_round(
        converged_bidding_round(counters.message_of(0)[1], diameter), [True] * len(configs)
    )
