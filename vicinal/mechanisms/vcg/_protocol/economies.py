"""Find the taxes by solving the market without each agent, all in the same messages.

This suits links and devices, whose prices depend on each other. It costs N more price searches.
"""

from collections.abc import Generator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.vcg._protocol.other_agents import combine_others
from vicinal.mechanisms.vcg._protocol.settlement import NoTax
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Heard, Say

if TYPE_CHECKING:
    from vicinal.node.consensus._tree_aggregation import Array
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import Accepts, AgentId, Protocol


def run_side_by_side(protocols: Sequence[Protocol]) -> Generator[Say, Heard, list[Any]]:
    """Run several protocols in the same messages, and return their results. They may end in different rounds.

    Only the measurements of the first protocol are recorded.
    """
    results: list[Any] = [None] * len(protocols)
    says = {k: next(protocol) for k, protocol in enumerate(protocols)}
    while running := list(says.values()):
        receivers = sorted({j for say in running for j in say.to})
        heard = yield Say(
            tuple(say.body for say in running),
            to={j: tuple(say.to.get(j) for say in running) for j in receivers},
            kind="economies",
            accepts=_accept_parts([say.accepts for say in running], optional=False),
            accepts_direct=_accept_parts([say.accepts_direct for say in running], optional=True),
            record=says[0].record if 0 in says else None,
        )
        for slot, k in enumerate(list(says)):
            messages = {j: body[slot] for j, body in heard.messages.items()}
            direct = {j: body[slot] for j, body in heard.direct.items() if body[slot] is not None}
            try:
                says[k] = protocols[k].send(Heard(messages, direct))
            except StopIteration as stop:
                results[k] = stop.value
                del says[k]
    return results


def _accept_parts(validators: Sequence[Accepts | None], *, optional: bool) -> Accepts:
    def accepts(body: object, src: AgentId) -> bool:
        return (
            type(body) is tuple
            and len(body) == len(validators)
            and all(
                validator is None or (optional and element is None) or validator(element, src)
                for validator, element in zip(validators, body, strict=True)
            )
        )

    return accepts


def discover_agents_and_tree(me: AgentId) -> Generator[Say, Heard, tuple[list[AgentId], ConvergecastResult]]:
    """Return the ids of all agents in ascending order, and this agent's position in a spanning tree."""
    routes, tree = yield from run_side_by_side([survey(me), convergecast(me)])
    return list(routes.agents), tree


def share_with_all(
    tree: ConvergecastResult, agents: Sequence[AgentId], me: AgentId, vector: Array
) -> Generator[Say, Heard, dict[AgentId, Array]]:
    """Return every agent's vector ``vector``."""
    rows = np.outer([i == me for i in agents], vector)
    return dict(zip(agents, rows + (yield from combine_others(tree, rows)), strict=True))


def sum_others_claims(
    tree: ConvergecastResult, me: AgentId, payoffs: Mapping[AgentId, float | None], utility: float
) -> Generator[Say, Heard, float | NoTax]:
    """Return this agent's tax: the sum of the other agents' claims at the prices of the market without it.

    Args:
        payoffs: for every agent in ascending order, this agent's payoff from trading at the prices without
            that agent, or None if the search for those prices failed.
        utility: this agent's utility of its allocation.
    """
    claims = np.array([np.nan if payoff is None else payoff - utility for payoff in payoffs.values()])
    known = np.isfinite(claims)
    sums = yield from combine_others(tree, np.where(known, claims, 0.0))
    if not known.all():
        absent = list(payoffs)[int(known.argmin())]
        return NoTax(f"the search for the prices without {absent} failed; try another mechanism.prices")
    return float(sums[list(payoffs).index(me)])
