"""The maxmin protocol. Agents report the links that they need. They then use flooding to find the minimum,
over all links, of capacity divided by number of users.
"""

import sys
from collections import Counter
from collections.abc import Collection, Generator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.maxmin._protocol.allocation_rules import allocate_from_cross_reports
from vicinal.mechanisms.maxmin._protocol.progressive_filling import run_progressive_filling
from vicinal.mechanisms.maxmin._protocol.schema import typed_input, typed_rules
from vicinal.mechanisms.trading._protocol.strategies import claimed_links
from vicinal.node.consensus.extremes import minimum
from vicinal.node.consensus.flooding import set_flooding
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol.block import vectorised
from vicinal.node.protocol.shapes import POSITIVE, TEXT, many, row

if TYPE_CHECKING:
    from vicinal.interface.strategies import Strategy
    from vicinal.node.protocol.agent_config import AgentConfig

# A stand-in for infinity when agents compute the smallest capacity per user of any link. An agent sends it if
# nobody has requested a link that it manages.
NO_LIMIT = sys.float_info.max
_LINKS = many(TEXT)
# The message format when agents report on one another (truth = "nash"). The sender lists the links that each
# agent needs, and then the capacities of the links that it manages.
_CLAIMS_SHAPE = row(many(row(TEXT, _LINKS)), many(row(TEXT, POSITIVE)))


@dataclass(frozen=True, slots=True)
class MaxminResult:
    """One agent's result of a maxmin run.

    Attributes:
        allocation: (u_i,), the amount of each needed link; () for an agent that only holds links.
        reports: agent -> links, as this agent reported them, for itself or for all agents.
        agents, diameter: the size and diameter of the graph, including the agents that represent links.
        play_rounds: the rounds after discovery.
        satisfied: always true, because the protocol is exact.
    """

    allocation: tuple[float, ...]
    reports: Mapping[str, tuple[str, ...]]
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool = True


@vectorised("vicinal.mechanisms.maxmin._protocol.single_process")
def maxmin(
    config: AgentConfig, resume: object = None, strategy: Strategy | None = None
) -> Generator[Say, Heard, MaxminResult]:
    """Discover the graph, then run the variant of the mechanism that the rules select.

    Raises:
        ValueError: if ``resume`` is a snapshot. This protocol takes none and is replayed from the start.
    """
    if resume is not None:
        raise ValueError("maxmin takes no snapshots of its own; it is replayed from the start")
    routes = yield from survey(config.agent)
    return (
        yield from run_after_discovery(config, len(routes.agents), routes.diameter, routes.agents, strategy)
    )


def run_after_discovery(
    config: AgentConfig,
    agents: int,
    diameter: int,
    present: Collection[str] = (),
    strategy: Strategy | None = None,
) -> Generator[Say, Heard, MaxminResult]:
    """Run the mechanism once the graph has been discovered. ``present`` lists the ids of all agents, and
    is needed only if agents report on one another (``truth = "nash"``).
    """
    rules, private = typed_rules(config.rules), typed_input(config.private)
    claimed = claimed_links(config.private, strategy)
    needs, reports = private["needs"], dict[str, tuple[str, ...]]()
    if needs:
        reports[config.agent] = tuple(sorted(claimed))
    if rules["truth"] == "dominant":
        # A link is unusable if its managing agent has left. An agent needs all its links together, so it
        # requests none if one is unusable.
        all_usable = all(holder in (config.agent, *config.in_neighbours) for holder in claimed.values())
        if needs and not all_usable:
            reports[config.agent] = ()
        if "coefficients" in rules:
            amount, rounds = yield from run_progressive_filling(
                config, claimed if all_usable else {}, agents, diameter
            )
        else:
            amount = yield from _run_own_needs_mechanism(config, claimed if all_usable else {}, diameter)
            rounds = 1 + diameter
        amount = amount if all_usable else 0.0
    else:
        known = private.get("known", {})
        reports |= {i: tuple(links) for i, links in known.items() if i in present}
        amount = yield from _run_all_needs_mechanism(config, reports, diameter)
        rounds = diameter
    allocation = (amount if needs.keys() <= claimed.keys() else 0.0,) if needs else ()
    if "idle" in private:
        allocation = (0.0,)
    return MaxminResult(allocation, reports, agents, diameter, rounds)


def _run_own_needs_mechanism(
    config: AgentConfig, claimed: Mapping[str, str], diameter: int
) -> Generator[Say, Heard, float]:
    """Run Plaut's mechanism 1, and return the smallest capacity per user of any link. The agent that manages
    a link counts its users, and the minimum is found by flooding.
    """
    to: dict[str, tuple[str, ...]] = {}
    for link, holder in claimed.items():
        to[holder] = (*to.get(holder, ()), link)
    holds = typed_input(config.private)["holds"]

    def accepts(requested: Any, src: str) -> bool:
        return (
            _LINKS(requested)
            and len(set(requested)) == len(requested)
            and all(link in holds for link in requested)
        )

    heard = yield Say(
        None,
        to={i: links for i, links in to.items() if i != config.agent},
        kind="reports",
        accepts=lambda body, src: body is None,
        accepts_direct=accepts,
    )
    requests = [
        link for requested in (to.get(config.agent, ()), *heard.direct.values()) for link in requested
    ]
    local_minimum = min((holds[link] / users for link, users in Counter(requests).items()), default=NO_LIMIT)
    (bandwidth,) = yield from minimum((local_minimum,), diameter)
    return 0.0 if bandwidth == NO_LIMIT else bandwidth


def _run_all_needs_mechanism(
    config: AgentConfig, reports: Mapping[str, tuple[str, ...]], diameter: int
) -> Generator[Say, Heard, float]:
    """Run Plaut's mechanism 2, and return this agent's bandwidth. Every agent floods the capacities of the
    links that it manages, and its claims about which links each agent needs.
    """
    private = typed_input(config.private)
    claims = tuple(sorted(reports.items())) if private["needs"] else ()
    flooded = yield from set_flooding(
        config.agent,
        (claims, tuple(private["holds"].items())),
        config.in_neighbours,
        diameter,
        accepts=_CLAIMS_SHAPE,
    )
    supplies = {link: supply for _, capacities in flooded.values() for link, supply in capacities}
    tables = {
        i: {k: frozenset(links) for k, links in sender_claims} for i, (sender_claims, _) in flooded.items()
    }
    # Exclude agents that need a link whose managing agent has left, since they cannot use their other links.
    served = [i for i, table in tables.items() if i in table and table[i] <= supplies.keys()]
    tables = {i: {k: tables[i].get(k, frozenset()) for k in served} for i in served}
    return allocate_from_cross_reports(supplies, tables).get(config.agent, 0.0)
