"""Flood quotes (demands and proposed prices) among the agents that share a link, so that each of them ends up
with a table of everyone's quotes.
"""

import math
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol import Accepts, AgentId, Heard, Say
from vicinal.node.protocol.shapes import TEXT, exactly, many, row

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.contract import Quote, Quotes, Tables


# How many numbers an agent's message about one link (a quote) holds in each mechanism. During price updates,
# agents append two more numbers that determine the step size; see ``price_taker``.
QUOTE_LENGTHS = {"unicast": 3, "multicast": 4, "linear": 2}
GROUP_QUOTE_LENGTH = 5
MESSAGE_WIDTHS = {mechanism: width + 2 for mechanism, width in QUOTE_LENGTHS.items()}
GROUP_MESSAGE_WIDTH = GROUP_QUOTE_LENGTH + 2
_TABLES_SHAPE = many(row(TEXT, exactly(tuple)))  # (channel, entries) pairs


@dataclass(frozen=True, slots=True)
class LinkChannel:
    """The set of agents that exchange messages about one shared link, linear constraint or public good.

    Attributes:
        name: the name of the link, row or group.
        members: the agents that send quotes, sorted.
        relays: the agents that only forward, sorted. Members and relays must form a connected subgraph.
    """

    name: str
    members: tuple[AgentId, ...]
    relays: tuple[AgentId, ...] = ()

    def is_carried_by(self, agent: AgentId) -> bool:
        """Return whether the agent may read and forward messages about this link, constraint or
        public good.
        """
        return agent in self.members or agent in self.relays


@dataclass(frozen=True, slots=True)
class FloodResult:
    """The demands, prices and routing information that an agent collected by flooding.

    Attributes:
        tables: the table of each channel in which the agent is a member, sorted by id.
        missing: for each incomplete channel, the members whose quotes did not arrive.
        rounds: for each channel with any arrivals, the round (from 1) in which the last entry arrived.
        towards: for each channel whose first member's entry arrived, the distance to that member and the
            neighbour that delivered the entry first. Ties go to the smallest id.
    """

    tables: Tables
    missing: Mapping[str, tuple[AgentId, ...]]
    rounds: Mapping[str, int]
    towards: Mapping[str, tuple[int, AgentId]]


def flood_quotes(
    me: AgentId,
    listeners: Sequence[AgentId],
    channels: Mapping[str, LinkChannel],
    quotes: Quotes,
    widths: Mapping[str, int],
    rounds: int,
    kind: str,
) -> Generator[Say, Heard, FloodResult]:
    """Collect the quotes (demands and proposed prices) of all agents that share a link or group with this
    agent, by flooding.

    An agent sends its own entry in the first round. Afterwards it forwards each new entry to its neighbours
    in the channel, except those that sent it. Agents outside a channel never receive its entries.

    All members get bit-identical tables if each channel's members and relays form a strongly connected
    subgraph whose diameter is at most ``rounds``. All agents return in the same round.

    Args:
        me: this agent's id.
        listeners: its out-neighbours, sorted.
        channels: the channels in which it is a member or a relay.
        quotes: its quote of finite numbers >= 0 for each channel in which it is a member.
        widths: the length of a quote in each channel.
        rounds: the number of rounds, the same at every agent.
        kind: the message kind.
    """
    flood = _Flood(me, listeners, channels, quotes)
    accepts = _make_tables_validator(channels, widths)
    for round_ in range(1, rounds + 1):
        heard = yield Say(to=flood.select_news(), kind=kind, accepts=is_empty_body, accepts_direct=accepts)
        flood.absorb(heard.direct, round_)
    return flood.build_result()


class _Flood:
    """The quotes that one agent has collected in ``flood_quotes``, and those that it has yet to pass on."""

    def __init__(
        self,
        me: AgentId,
        out_neighbours: Sequence[AgentId],
        channels: Mapping[str, LinkChannel],
        quotes: Quotes,
    ) -> None:
        self._me = me
        self._channels = channels
        self._shared_with = {
            j: [channel.name for channel in channels.values() if channel.is_carried_by(j)]
            for j in out_neighbours
        }
        self._tables: dict[str, dict[AgentId, Quote]] = {name: {} for name in channels}
        for name, quote in quotes.items():
            self._tables[name][me] = quote
        # The entries that were new in the previous round, and those that each neighbour sent in that round.
        self._fresh = {name: [(me, quote)] for name, quote in quotes.items()}
        self._received: dict[tuple[str, AgentId], dict[AgentId, Quote]] = {}
        self._last_news_in: dict[str, int] = {}
        self._towards_root: dict[str, tuple[int, AgentId]] = {}

    def select_news(self) -> dict[AgentId, Any]:
        """Return the fresh entries for each neighbour, without those that it is known to have."""
        to: dict[AgentId, Any] = {}
        if not self._fresh:
            return to
        for j, names in self._shared_with.items():
            for name in names:
                known = self._received.get((name, j), ())
                news = [
                    entry for entry in self._fresh.get(name, ()) if entry[0] not in known and entry[0] != j
                ]
                if news:
                    to[j] = (*to.get(j, ()), (name, tuple(news)))
        return to

    def absorb(self, messages: Mapping[AgentId, Any], round_: int) -> None:
        """Add the entries of one round's messages to the tables."""
        self._fresh = {}
        self._received = {}
        for j, news in messages.items():
            for name, entries in news:
                table = self._tables[name]
                root = self._channels[name].members[0]
                fresh = self._fresh.setdefault(name, [])
                self._received.setdefault((name, j), {}).update(entries)
                for entry in entries:
                    member, quote = entry
                    if member not in table:
                        table[member] = quote
                        fresh.append(entry)
                        self._last_news_in[name] = round_
                        if member == root:
                            self._towards_root[name] = (round_, j)

    def build_result(self) -> FloodResult:
        """Return the tables of the channels in which the agent is a member, and what they lack."""
        tables = {}
        missing = {}
        for name, channel in sorted(self._channels.items()):
            if self._me not in channel.members:
                continue
            collected = self._tables[name]
            tables[name] = {i: collected[i] for i in channel.members if i in collected}
            if len(tables[name]) < len(channel.members):
                missing[name] = tuple(i for i in channel.members if i not in collected)
        return FloodResult(tables, missing, self._last_news_in, self._towards_root)


def is_empty_body(body: object, src: AgentId) -> bool:
    """Return whether a broadcast body is empty, as it must be in rounds that use only direct messages."""
    return body is None


def _make_tables_validator(channels: Mapping[str, LinkChannel], widths: Mapping[str, int]) -> Accepts:
    members = {name: frozenset(channel.members) for name, channel in channels.items()}

    def accepts(body: Any, src: AgentId) -> bool:
        return _TABLES_SHAPE(body) and all(
            name in channels
            and (src in members[name] or src in channels[name].relays)
            and _are_valid_entries(entries, members[name], widths[name])
            for name, entries in body
        )

    return accepts


def _are_valid_entries(entries: tuple[Any, ...], members: frozenset[AgentId], width: int) -> bool:
    """Return whether each entry pairs a member's id with ``width`` finite floats >= 0.

    This runs for every quote at every agent, so it avoids the function calls of composed validators.
    """
    infinity = math.inf
    for entry in entries:
        if type(entry) is not tuple or len(entry) != 2:
            return False
        agent, quote = entry
        if type(agent) is not str or agent not in members or type(quote) is not tuple or len(quote) != width:
            return False
        for number in quote:
            if type(number) is not float or not 0.0 <= number < infinity:
                return False
    return True


def numbers_per_link(mechanism: str, rule: str) -> int:
    """Return how many numbers an agent sends per link in a price update. The price rule "newton" needs one
    more than the other rules: the agent's surplus.
    """
    return MESSAGE_WIDTHS[mechanism] + (rule == "newton")
