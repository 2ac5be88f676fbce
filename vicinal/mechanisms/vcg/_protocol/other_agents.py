"""Give each agent the sum of all other agents' arrays, in such a way that it cannot influence that sum."""

from collections.abc import Generator
from functools import reduce
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node.consensus._tree_aggregation import Array
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import AgentId, Heard


def combine_others(
    tree: ConvergecastResult, contribution: Array, combine: np.ufunc = np.add
) -> Generator[Say, Heard, Array]:
    """Combine the arrays of all other agents, in as many rounds as the tree's diameter.

    Each neighbour in the tree sends the total of its side, so none of these totals has passed through this
    agent. The total minus the agent's own array would not do: a huge one would round the others' away.

    Args:
        contribution: this agent's finite numbers, with the same shape at each of two or more agents.
    Raises:
        AgentError: if a neighbour sends no total.
    """
    received: dict[AgentId, Array] = {}
    unserved = list(tree.behind)

    def accepts_total(body: object, src: AgentId) -> bool:
        return src in tree.behind and type(body) is np.ndarray and body.shape == contribution.shape

    remaining = tree.diameter
    while remaining:
        missing = [j for j in tree.behind if j not in received]
        totals = {}
        if len(missing) == 1 and missing[0] in unserved:
            totals[missing[0]] = reduce(combine, (received[j] for j in sorted(received)), contribution)
        elif not missing and unserved:
            totals_by_neighbour = _combine_all_but_each(contribution, received, combine)
            totals = {j: totals_by_neighbour[j] for j in unserved}
        unserved = [j for j in unserved if j not in totals]
        heard = yield Say(
            to=totals,
            kind="claims",
            accepts=_is_empty,
            accepts_direct=accepts_total,
            steady=0 if totals else remaining - 1,
        )
        received |= heard.direct
        remaining -= 1 + heard.skipped
    if silent := sorted(tree.behind.keys() - received.keys()):
        raise AgentError(f"agent {silent[0]} sent no sum of claims to its neighbour in the spanning tree")
    return reduce(combine, (received[j] for j in tree.behind))


def _combine_all_but_each(
    contribution: Array, received: dict[AgentId, Array], combine: np.ufunc
) -> dict[AgentId, Array]:
    """Return, for each neighbour, the combination of ``contribution`` with the arrays of the other
    neighbours. The work is linear in the number of neighbours.
    """
    totals, before = {}, contribution
    for j in sorted(received):
        totals[j], before = before, combine(before, received[j])
    after = None
    for j in sorted(received, reverse=True):
        if after is not None:
            totals[j] = combine(totals[j], after)
        after = received[j] if after is None else combine(after, received[j])
    return totals


def _is_empty(body: object, src: AgentId) -> bool:
    return body is None
