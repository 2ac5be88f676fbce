"""Exchange quotes (demands and proposed prices) among the agents that share a link, and measure beforehand
how many rounds such an exchange needs.
"""

from collections.abc import Generator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from vicinal.errors import VicinalError
from vicinal.mechanisms.network._protocol.agent.combined_rounds import run_in_same_rounds
from vicinal.mechanisms.network._protocol.agent.link_trees import (
    LinkTreePosition,
    build_link_trees,
    sum_over_link_trees,
)
from vicinal.mechanisms.network._protocol.agent.quote_flood import FloodResult, flood_quotes
from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
from vicinal.node.consensus.extremes import maximum

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.agent.local_problem import LocalProblem
    from vicinal.mechanisms.network._protocol.contracts.contract import Quotes, Tables
    from vicinal.mechanisms.network._protocol.prices.price_taker import PriceTaker
    from vicinal.node.protocol import AgentConfig, Heard, Routes, Say


# The status code which reports that a user or relay of some link is missing from the network.
# Agents adopt the largest code reported, so this overrides code 1 ("a message has not arrived yet").
ABSENT_AGENT_CODE = 2.0
# By default, if some link has more members than this, agents sum their demands and prices along a tree
# instead of flooding them. Flooding is at least as fast in rounds, but its work grows with the square of the
# number of members.
_MAX_FLOODED_MEMBERS = 32

# An ``ExchangePlan`` in a snapshot: its reach, the agent's position in the tree of each link, and its height.
type PackedPlan = tuple[int, tuple[tuple[str, int, str, tuple[str, ...]], ...], int]


class LinkUsersUnreachable(VicinalError):
    """The agents that share a link cannot reach one another, even through the link's relay agents.

    Attributes:
        link: the name of the link if this agent is a member; otherwise empty.
    """

    def __init__(self, text: str, link: str = "") -> None:
        super().__init__(text)
        self.link = link


class LinkMemberAbsent(VicinalError):
    """An agent that uses or relays some link is missing from this component of the communication graph."""


class QuoteWithheld(VicinalError):
    """A neighbour failed to send required data, although the same path delivered data during setup."""


class LinkParametersDiffer(VicinalError):
    """Two agents were configured with different public parameters for the same link."""


@dataclass(frozen=True, slots=True)
class ExchangePlan:
    """The plan for exchanging demands and prices: the number of rounds, and the spanning trees to use.

    Attributes:
        reach: the rounds needed to flood all tables, the same at every agent; 0 if only sums are exchanged.
        branches: the agent's tree position in each channel that uses convergecast.
        height: the height of the tallest tree in the network; 0 without convergecast.
    """

    reach: int
    branches: Mapping[str, LinkTreePosition]
    height: int

    @property
    def depth(self) -> int:
        """The number of rounds that the users of a link need to share their demands and prices once."""
        return max(2 * self.height, self.reach)

    def pack(self) -> PackedPlan:
        """Return the plan as plain values for a snapshot."""
        trees = tuple((name, b.hops, b.parent, b.children) for name, b in self.branches.items())
        return (self.reach, trees, self.height)

    @classmethod
    def unpack(cls, values: PackedPlan) -> ExchangePlan:
        """Rebuild an exchange plan from the plain values that ``pack`` returned."""
        reach, trees, height = values
        return cls(
            reach,
            {name: LinkTreePosition(hops, parent, children) for name, hops, parent, children in trees},
            height,
        )


def measure_exchange_rounds(
    config: AgentConfig, own: LocalProblem, routes: Routes, way: str
) -> Generator[Say, Heard, ExchangePlan]:
    """Measure how many rounds the users of a link need to exchange their demands and prices. All agents
    agree on one number that is enough for every link.

    Agents repeat a flood, doubling its length, until all tables are complete. The floods also compare the
    members' settings of each link, and find the path to its first member, which is the root for convergecast.

    ``way`` is "flood", "convergecast" or "auto". The last selects convergecast if some link has many members,
    unless one round of flooding completes all tables.

    Raises:
        LinkUsersUnreachable: at every agent in the same round, if a link lacks relays.
        LinkMemberAbsent: at every agent in the same round, if a member or relay of any link is missing.
        LinkParametersDiffer: if the members of a link have different settings for it.
    """
    diameter, rounds = routes.diameter, 1
    absent = _lacks_member_or_relay(own, frozenset(routes.agents))
    has_large_link = _has_large_summable_link(own)
    quotes = {name: (own.prints[name],) for name in own.prints}
    widths = dict.fromkeys(own.channels, 1)
    while True:
        flooded: FloodResult = yield from flood_quotes(
            config.agent, config.out_neighbours, own.channels, quotes, widths, rounds, "measure"
        )
        _require_same_settings(config.agent, own, flooded)
        tables = _channels_needing_tables(own) if way == "convergecast" else tuple(own.channels)
        towards = {name: route for name, route in flooded.towards.items() if name not in tables}
        hops = max((distance for distance, _ in towards.values()), default=0)
        deepest = max((flooded.rounds.get(name, 0) for name in tables), default=0)
        status = ABSENT_AGENT_CODE if absent else float(bool(flooded.missing))
        values = (status, float(deepest), float(hops), *([float(has_large_link)] if way == "auto" else []))
        missing, reach, height, *large_link_flags = yield from maximum(values, diameter, skip_idle=True)
        if way == "auto":
            way = "convergecast" if missing and any(large_link_flags) else "flood"
        if missing >= ABSENT_AGENT_CODE:
            raise LinkMemberAbsent("a member or relay of a link is missing")
        if not missing:
            if way == "flood":
                return ExchangePlan(max(1, int(reach)), {}, 0)
            summed_channels = {name: channel for name, channel in own.channels.items() if name not in tables}
            positions = yield from build_link_trees(
                config.agent, config.out_neighbours, summed_channels, towards
            )
            return ExchangePlan(int(reach), positions, max(1, int(height)))
        if rounds >= len(routes.agents):
            raise _explain_unreachable(config.agent, flooded)
        rounds *= 2


def _lacks_member_or_relay(own: LocalProblem, present: frozenset[str]) -> bool:
    return any(
        not present.issuperset((*own.channels[name].members, *own.channels[name].relays))
        for name in own.prints
    )


def _has_large_summable_link(own: LocalProblem) -> bool:
    return any(
        len(channel.members) > _MAX_FLOODED_MEMBERS and n not in _channels_needing_tables(own)
        for n, channel in own.channels.items()
    )


def _require_same_settings(agent: str, own: LocalProblem, flooded: FloodResult) -> None:
    """Compare the fingerprints that the members of each link have flooded with the agent's own."""
    for name, table in flooded.tables.items():
        for j, fingerprint in table.items():
            if fingerprint != (own.prints[name],):
                raise LinkParametersDiffer(
                    f"agents {agent} and {j} have different settings for link {name}; expected "
                    "the same settings at all its members"
                )


def _explain_unreachable(agent: str, flooded: FloodResult) -> LinkUsersUnreachable:
    if not flooded.missing:
        return LinkUsersUnreachable("the members of another agent's link cannot reach one another")
    name, silent = next(iter(flooded.missing.items()))
    return LinkUsersUnreachable(
        f"link {name}: agent {agent} cannot be reached by {', '.join(silent)}; expected its "
        "members and relays to be connected in the communication graph",
        name,
    )


def exchange_quotes(
    config: AgentConfig,
    own: LocalProblem,
    me: PriceTaker,
    wires: ExchangePlan,
    quotes: Quotes,
    kind: str,
    widths: Mapping[str, int],
) -> Generator[Say, Heard, Any]:
    """Exchange quotes (demands and proposed prices) with the other users of this agent's links. Return each
    link's quotes, or only their sums if those suffice to update prices.

    All members of a link get bit-identical values.

    Args:
        config, own, me, wires: the agent's configuration, local problem, behaviour and exchange plan.
        quotes: the agent's entry, or bare quote, for each of its channels.
        kind: the message kind.
        widths: the length of an entry in each channel.
    Raises:
        QuoteWithheld: if a neighbour did not send the required data.
    """
    if not wires.height:
        flooded: FloodResult = yield from flood_quotes(
            config.agent, config.out_neighbours, own.channels, quotes, widths, wires.reach, kind
        )
        return me.preprocess_tables(_require_complete_tables(flooded))
    contract = own.contract
    # Multicast needs each agent's demand and prices, not just sums (docs/design/goods-theory.md).
    assert not isinstance(contract, MulticastContract)
    terms = {name: contract.parts(name, quotes[name]) for name in contract.summed}
    summing = sum_over_link_trees(wires.branches, terms, contract.terms, wires.height, kind)
    tables: Tables = {}
    if wires.reach:
        flooding = flood_quotes(
            config.agent,
            config.out_neighbours,
            {name: own.channels[name] for name in _channels_needing_tables(own)},
            {name: quotes[name] for name in _channels_needing_tables(own)},
            widths,
            wires.reach,
            kind,
        )
        totals, flooded = yield from run_in_same_rounds(summing, flooding, kind)
        tables = _require_complete_tables(flooded)
    else:
        totals = yield from summing
    if silent := [name for name in terms if name not in totals]:
        raise QuoteWithheld(f"link {silent[0]}: {wires.branches[silent[0]].parent} did not send the totals")
    return {**tables, **{name: contract.of_parts(name, quotes[name], totals[name]) for name in terms}}


def _require_complete_tables(flooded: FloodResult) -> Tables:
    """Return the demands and prices that a flood collected for each link. Raise ``QuoteWithheld`` if an
    agent's message is missing.
    """
    for name, silent in flooded.missing.items():
        raise QuoteWithheld(
            f"link {name}: no quote arrived from {', '.join(silent)}; the sender or a forwarding "
            "agent withheld it"
        )
    return flooded.tables


def _channels_needing_tables(problem: LocalProblem) -> tuple[str, ...]:
    """Return the names of the links and groups for which the agent needs each member's demand and prices,
    not just their totals. Messages about these links and groups are always flooded.
    """
    contract = problem.contract
    if isinstance(contract, MulticastContract):
        return contract.channels
    return tuple(name for name in contract.channels if name not in contract.summed)


def run_remaining_rounds[Result](
    exchanging: Generator[Say, Heard, Result], heard: Heard
) -> Generator[Say, Heard, Result]:
    """Run the remaining rounds of a protocol and return its result. The caller has already run the first
    round, and ``heard`` holds the messages received in it.
    """
    while True:
        try:
            say = exchanging.send(heard)
        except StopIteration as stop:
            return cast("Result", stop.value)
        heard = yield say
