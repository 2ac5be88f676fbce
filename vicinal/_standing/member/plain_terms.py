"""Aggregate the members' terms without masks. Sums are exact, so they do not depend on the tree."""

import math
from collections.abc import Generator, Iterable, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

from vicinal._standing.member.mechanism_interface import AggregationTerms
from vicinal.node.consensus.spanning_tree import (
    MAX_INPUT_MAGNITUDE,
    add_exactly,
    convergecast,
    partial_sums_shape,
)
from vicinal.node.protocol import Say, shapes
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node.consensus.spanning_tree import ConvergecastResult, ExactPartialSums
    from vicinal.node.protocol import Heard


def elect_tree_and_aggregate(
    member: str, *groups: AggregationTerms
) -> Generator[Say, Heard, tuple[ConvergecastResult, list[AggregationTerms]]]:
    """Elect a spanning tree. Return the member's position in it, and each group's totals."""
    terms = _join(groups)
    tree = yield from convergecast(member, terms.sums, terms.maxima)
    return tree, _split(tree.total, tree.maxima, groups)


def aggregate_on_tree(
    tree: ConvergecastResult, *groups: AggregationTerms
) -> Generator[Say, Heard, list[AggregationTerms]]:
    """Return each group's totals after twice the tree's depth in rounds, at all members in the same round.

    A member waits for all its children before it reports to its parent. So whoever has the totals knows that
    every member of the tree has sent its terms.

    Raises:
        AgentError: if one of this member's terms is too large or not finite.
    """
    terms = _join(groups)
    if not all(abs(x) <= MAX_INPUT_MAGNITUDE for x in (*terms.sums, *terms.maxima)):
        raise AgentError("a term of the decision is not finite or exceeds 2^1000")
    sums: ExactPartialSums = tuple((float(x),) if x else () for x in terms.sums)
    maxima = tuple(float(x) + 0.0 for x in terms.maxima)  # adding 0.0 avoids a negative zero
    shape = shapes.row(partial_sums_shape(len(sums)), shapes.reals(len(maxima)))

    def accepts(senders: tuple[str, ...], body: object, src: str) -> bool:
        return src not in senders if body is None else shape(body)

    up, down = tree.depth - tree.hops, tree.depth + tree.hops
    parent = () if tree.parent is None else (tree.parent,)
    for now in range(2 * tree.depth):
        senders = tree.children if now == up - 1 else parent if now == down - 1 else ()
        sends = (now == up and parent) or (now == down and tree.children)
        heard = yield Say((sums, maxima) if sends else None, kind="totals", accepts=partial(accepts, senders))
        for their_sums, their_maxima in (heard.messages[sender] for sender in senders):
            if now < up:
                sums = tuple(map(add_exactly, sums, their_sums))
                maxima = tuple(map(max, maxima, their_maxima))
            else:
                sums, maxima = their_sums, their_maxima
    return _split((math.fsum(partials) + 0.0 for partials in sums), maxima, groups)


def _join(groups: Sequence[AggregationTerms]) -> AggregationTerms:
    return AggregationTerms(
        tuple(x for group in groups for x in group.sums), tuple(x for group in groups for x in group.maxima)
    )


def _split(
    sums: Iterable[float], maxima: Iterable[float], groups: Sequence[AggregationTerms]
) -> list[AggregationTerms]:
    sums, maxima = iter(sums), iter(maxima)
    return [
        AggregationTerms(tuple(islice(sums, len(group.sums))), tuple(islice(maxima, len(group.maxima))))
        for group in groups
    ]
