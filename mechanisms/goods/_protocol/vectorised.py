"""A vectorised form of the goods protocol ``allocate``. It keeps the messages of many agents in one array.

Messages and results are bit-identical to those of ``allocate``. Discovery and the agreement on parameters
still run as one protocol per agent.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, cast

import numpy as np

from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game._stalls import mark_if_stalled, sufficient_rounds
from vicinal.mechanisms.game.vectorised import VectorisedPlaySetup, estimate_message_bytes, play_vectorised
from vicinal.mechanisms.goods._protocol.agent import game_of, prepare, utility_of
from vicinal.mechanisms.goods._protocol.price_search.protocol import reply_bytes, search_price
from vicinal.mechanisms.goods._protocol.proxies import ProxyView, demand_row_indices
from vicinal.node.consensus._vectorised.stopping_rules import VectorisedCounters
from vicinal.node.protocol.block import has_only_rules, step_protocols_in_turn
from vicinal.node.protocol.segments import IncomingEdges
from vicinal.node.utilities.batch import UtilityBatch

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.mechanisms.goods._protocol.proxies import Proxies
    from vicinal.node.protocol import Accepts, AgentConfig, AgentId, Routes
    from vicinal.node.protocol.block import Block
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.utilities import Utility

_IMPLEMENTED_RULES = """
    capacities features bounded at_most solver eta learning parameters unguaranteed xi delta
    stopping.rule stopping.tolerance stopping.scale stopping.max_rounds
"""


def fits(part: AgentConfig) -> bool:
    """Return whether the vectorised implementation supports these rules."""
    return goods_rules(part.rules)["learning"] == "cournot" and has_only_rules(part.rules, _IMPLEMENTED_RULES)


def longest(part: AgentConfig, agents: int) -> int:
    """Return an upper bound, in bytes, on one agent's message. ``agents`` is the size of the network."""
    return estimate_message_bytes(part, agents) + agents * reply_bytes(part)


def block(parts: Mapping[AgentId, AgentConfig]) -> Block:
    """Run the goods protocol for a group of agents at once. Each agent gets the same result as from the
    per-agent protocol ``allocate``.

    Args:
        parts: member -> its configuration, which must satisfy ``fits``.

    Raises:
        ProtocolMisaligned: if members stop in different rounds.
        Diverged, ValueError, NoConvergenceGuarantee: see ``allocate``.
    """
    members = tuple(sorted(parts))
    utilities = {i: utility_of(parts[i]) for i in members}
    tables = yield from step_protocols_in_turn(
        {i: prepare(parts[i], utilities[i]) for i in members}, {i: parts[i].hears for i in members}
    )
    searches = {
        i: search_price(seat)
        for i in members
        if (seat := tables[i].search_participant(parts[i], utilities[i]))
    }
    if searches:
        return (yield from step_protocols_in_turn(searches, {i: parts[i].hears for i in members}))
    games = [game_of(parts[i], utilities[i], tables[i]) for i in members]
    rules, first = goods_rules(parts[members[0]].rules), tables[members[0]]
    limit = sufficient_rounds(rules, first.certificate.bound, first.routes.diameter)
    setting = VectorisedPlaySetup(
        members,
        "play+counters",
        games[0].rest,
        games[0].facts,
        measured=frozenset(members),
        max_rounds=limit or rules["stopping"].get("max_rounds"),
    )
    routes = [tables[i].routes for i in members]
    contracts = [cast("Proxies", game.contract) for game in games]
    crowd = _FullTableBatch(members, [parts[i].hears for i in members], routes, contracts, utilities)
    counters = VectorisedCounters(IncomingEdges({i: parts[i].hears for i in members}), routes[0].diameter)
    played = yield from play_vectorised(setting, crowd, counters)
    return {i: tables[i].result(mark_if_stalled(played[i], limit)) for i in members}


class _FullTableBatch:
    """The vectorised allocation and tax rules of a group of n agents. The group's messages form one array of
    shape (n, N+1, K), for N agents in the network and K goods.

    See ``vicinal.mechanisms.game.vectorised.ContractBatch``.
    """

    def __init__(
        self,
        members: Sequence[AgentId],
        hears: Sequence[Sequence[AgentId]],
        routes: Sequence[Routes],
        contracts: Sequence[Proxies],
        utilities: Mapping[AgentId, Utility],
    ) -> None:
        # The agents' allocation and tax rules differ only in a few arrays, which are stacked below. One
        # contract object can therefore evaluate the rules for all these agents.
        self._rules = copy.copy(contracts[0])
        self._rules.utility = cast("Utility", UtilityBatch(utilities))
        rows, goods = contracts[0].shape
        self._shape = (len(members), rows, goods)
        place = {i: k * rows for k, i in enumerate(members)}
        self._outside = [j for j in dict.fromkeys(j for near in hears for j in near) if j not in place]
        place.update((j, (len(members) + k) * rows) for k, j in enumerate(self._outside))
        read = [
            demand_row_indices(own, {j: place[j] for j in near})
            for own, near in zip(routes, hears, strict=True)
        ]
        self._proxies = np.stack([proxies for proxies, _ in read])
        self._repeated = np.stack([repeated for _, repeated in read])
        self._scale = np.stack([one.scale for one in contracts])
        self._echo = np.array([[one.echo] for one in contracts])
        self._all = np.arange(len(members))
        self._me = np.array([own.agents.index(own.me) for own in routes])

    def opening(self) -> Matrix:
        """Return the initial messages, which are all zero."""
        return np.zeros(self._shape)

    def of(self, said: Matrix, k: int) -> Matrix:
        """Extract the message of the group's k-th agent from ``said``, the array of all messages."""
        return np.asarray(said[k])

    def accepts(self, k: int) -> Accepts:
        """Return the message validator, which is the same for all agents in the group."""
        return self._rules.accepts

    def view(self, said: Matrix, outside: Mapping[AgentId, Matrix]) -> ProxyView:
        """Decode the neighbours' messages for every agent in the group, as ``Proxies.view`` does for one
        agent.

        In the result, ``targets`` has shape (n, N, K) and the other fields have shape (n, K).
        """
        messages = said.reshape(-1, self._shape[2])
        if self._outside:
            messages = np.concatenate([messages, *(outside[j] for j in self._outside)])
        proxies = messages[self._proxies]
        return ProxyView(
            demands=(proxies * self._scale).sum(axis=1),
            own=proxies[self._all, self._me] * self._echo,
            targets=self._rules.xi * messages[self._repeated],
        )

    def best_response(self, view: ProxyView) -> Matrix:
        """Return the best-response message of every agent in the group; see ``Proxies.repeating``."""
        demand = self._rules.demand(view)
        reply = np.empty(self._shape)
        reply[:, 0] = demand
        reply[:, 1:] = view.targets
        reply[self._all, 1 + self._me] = self._rules.xi * demand
        return reply

    def residual(self, reply: Matrix, said: Matrix, view: ProxyView) -> Vector:
        """Return, for each agent, the largest absolute difference between its best response and its
        message.
        """
        return self.size(reply - said)

    def size(self, said: Matrix) -> Vector:
        """Return the largest absolute entry of each agent's message."""
        return np.asarray(np.abs(said).max(axis=(1, 2)))

    def outcomes(self, said: Matrix, view: ProxyView) -> tuple[Matrix, Matrix, Vector]:
        """Return the allocations, prices and taxes of all agents in the group; see ``Proxies.outcome``."""
        rules, demand = self._rules, said[:, 0]
        allocation, price = rules.allocation(demand, view), rules.price(view)
        off = said[:, 1:] - view.targets
        off[self._all, self._me] = said[self._all, 1 + self._me] - rules.xi * demand
        squares = (rules.penalty * np.square(off)).reshape(len(off), -1).sum(axis=1)
        return allocation, price, rules.bill(allocation, price) + squares + rules.anchor(demand, view)
