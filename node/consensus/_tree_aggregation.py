"""Sum arrays over all agents repeatedly, by passing them up and down a fixed spanning tree.

An aggregation carries sums and maxima up the tree and the root's reply down. It takes twice the tree's depth
in rounds. Children are added in the order of their ids, and every agent receives the same bits.

On a ``MaskedTree`` the sums travel up masked, so that only the root's total has a meaning.
"""

import math
import sys
from bisect import bisect_left
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

import numpy as np
from numpy.typing import NDArray

from vicinal.node.consensus.spanning_tree import ConvergecastResult
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from vicinal.node._privacy.masks import Masks
    from vicinal.node.protocol import AgentId, Heard

Array = NDArray[np.float64]
# The result that the spanning tree's root sends to all agents: the sums and the maxima of their inputs. If a
# ``TreeAggregation.finish`` function is given, its output replaces the sums.
AggregationReply = tuple[list[Array], list[float]]
# Sums and maxima in one flat array, or False if some number was not finite.
Packed = Array | Literal[False]
AGGREGATION_KIND = "wave"


@dataclass(frozen=True, slots=True)
class TreeAggregation:
    """One agent's input to an aggregation over the spanning tree. Values are combined on their way
    up the tree, and the result is sent back down. All agents must use the same array shapes.

    Attributes:
        sums: the arrays to add.
        maxima: the numbers to maximise. A masked tree cannot maximise, and returns their sums as upper
            bounds, so they must not be negative there.
        finish: a function that the root applies to the sums. Its result is sent down instead of them.
        shapes: the shapes of that result, if they differ from those of the sums.
        threshold: set it if the maxima are only compared with this number, which must not be negative. A
            masked tree then returns 0 for a maximum that does not exceed it, and the largest float otherwise.
    """

    sums: Sequence[Array] = ()
    maxima: Sequence[float] = ()
    finish: Callable[[list[Array]], Sequence[Array]] | None = None
    shapes: Sequence[tuple[int, ...]] | None = None
    threshold: float | None = None


@dataclass(frozen=True, slots=True)
class MaskedTree(ConvergecastResult):
    """An agent's position in a spanning tree, with the masks for its terms. See ``elect_masked_tree``."""

    masks: Masks


def aggregate_over_tree(
    tree: ConvergecastResult,
    aggregation: TreeAggregation,
    record: Mapping[str, float] | None = None,
    resume: tuple[int, Packed] | None = None,
) -> Generator[Say, Heard, AggregationReply]:
    """Aggregate all agents' sums and maxima up the spanning tree, and return the result that the root sends
    back down. Only an agent's parent sees the sums of its subtree, and on a ``MaskedTree`` nobody does.

    Args:
        tree: this agent's position, from ``convergecast`` or ``elect_masked_tree``.
        aggregation: this agent's contribution.
        record: measurements to attach to the first message.
        resume: a snapshot of the same aggregation, or None. Masked ones offer no snapshots.
    Raises:
        FloatingPointError: at all agents in the same round, if any number is not finite, or too large for a
            masked sum.
        AgentError: if a child sends no sums, or masks do not cancel.
    """
    member = _WaveMember(tree, aggregation)
    # `value` is what this agent passes on: first its subtree's sums on their way up the tree, then the
    # overall result on its way down. False signals that some number was not finite.
    value: Any
    round_, value = resume or (0, member.pack_own_terms())
    send_up = tree.depth - tree.hops
    send_down = tree.depth + tree.hops
    end = 2 * tree.depth
    busy_rounds = sorted((send_up - 1, send_up, send_down - 1, send_down, end))
    if end == 0:  # the agent is alone
        value = member.build_reply(value)
    while round_ < end:
        idle_rounds = max(busy_rounds[bisect_left(busy_rounds, round_)] - round_ - 1, 0)
        measurements = record if round_ == 0 else None
        heard = yield Say(
            value if round_ == send_down and tree.children else None,
            to={tree.parent: value} if round_ == send_up and tree.parent is not None else {},
            kind=AGGREGATION_KIND,
            accepts=member.accepts_reply if round_ == send_down - 1 else member.accepts_any,
            accepts_direct=member.accepts_sums,
            record=measurements,
            snapshot=None if member.masks else (round_, value),
            steady=0 if measurements else idle_rounds,
        )
        if round_ == send_up - 1:
            value = member.add_subtotals(value, heard.direct)
            if tree.parent is None:
                value = member.build_reply(value)
        elif round_ == send_down - 1 and tree.parent is not None:
            value = heard.messages[tree.parent]
        round_ += 1 + heard.skipped
    return member.read_reply(value)


class _WaveMember:
    """What one agent computes and accepts in an aggregation, with or without masks."""

    def __init__(self, tree: ConvergecastResult, aggregation: TreeAggregation) -> None:
        self._tree = tree
        self._aggregation = aggregation
        self._summed = sum(array.size for array in aggregation.sums)
        replied = self._summed if aggregation.shapes is None else sum(map(math.prod, aggregation.shapes))
        self._reply_size = replied + len(aggregation.maxima)
        self.masks = tree.masks if isinstance(tree, MaskedTree) else None
        self._masked_terms = (
            None if self.masks is None else self.masks.hide(_flatten_for_masking(aggregation))
        )

    def pack_own_terms(self) -> Packed | bytes:
        """Return the agent's own sums and maxima in the form in which they travel up the tree."""
        return self._masked_terms or pack_sums_and_maxima(self._aggregation.sums, self._aggregation.maxima)

    def add_subtotals(self, total: Any, subtotals: Mapping[AgentId, Any]) -> Any:
        """Add the subtotals of the agent's children, in the order of their ids."""
        if isinstance(total, np.ndarray):
            total = total.copy()  # a snapshot may still hold it
        for child in self._tree.children:
            if child not in subtotals:
                raise AgentError(f"agent {child} sent no sums to its parent in the spanning tree")
            if self.masks:
                total = self.masks.add(total, subtotals[child])
            else:
                total = combine_subtotals(total, subtotals[child], self._summed)
        return total

    def build_reply(self, total: Any) -> Packed:
        """Return what the root sends down, given the total of all agents."""
        return build_root_reply(
            self._aggregation, _unmask(self._aggregation, self.masks, total) if self.masks else total
        )

    def read_reply(self, reply: Packed) -> AggregationReply:
        """Unpack the root's reply, and move on to the masks of the next aggregation."""
        if self.masks:
            if reply is False:
                raise FloatingPointError(
                    "a term of a masked sum is not finite or exceeds 2^107; use other units"
                )
            self.masks.advance(reply.tobytes())
        return unpack_root_reply(self._aggregation, reply)

    def accepts_sums(self, body: object, src: AgentId) -> bool:
        """Return whether a direct message is the subtotal of a child."""
        if src not in self._tree.children:
            return False
        if self._masked_terms is not None:
            return type(body) is bytes and len(body) == len(self._masked_terms)
        return _has_size(body, self._summed + len(self._aggregation.maxima))

    def accepts_any(self, body: object, src: AgentId) -> bool:
        """Return whether a broadcast is empty or the root's reply."""
        return body is None or _has_size(body, self._reply_size)

    def accepts_reply(self, body: object, src: AgentId) -> bool:
        """Like ``accepts_any``, for the round in which the parent's broadcast must be the reply."""
        return src != self._tree.parent if body is None else self.accepts_any(body, src)


def _flatten_for_masking(aggregation: TreeAggregation) -> Array:
    maxima = np.asarray(aggregation.maxima, dtype=np.float64)
    if aggregation.threshold is not None:
        maxima = np.where(np.isfinite(maxima), maxima > aggregation.threshold, np.nan)
    if (maxima < 0.0).any():
        raise ValueError("a masked sum cannot bound the maximum of negative numbers")
    return np.concatenate([*(array.ravel() for array in aggregation.sums), maxima], dtype=np.float64)


def _unmask(aggregation: TreeAggregation, masks: Masks, total: bytes) -> Packed:
    if (numbers := masks.reveal(total)) is None:
        return False
    if aggregation.threshold is not None:
        counts = numbers[len(numbers) - len(aggregation.maxima) :]
        counts[counts > 0.0] = sys.float_info.max
    return numbers


def build_root_reply(aggregation: TreeAggregation, total: Packed) -> Packed:
    """Return the message that the root sends down, given the packed sums and maxima of all agents."""
    if total is False or aggregation.finish is None:
        return total
    sums = _split_into_arrays(total, [array.shape for array in aggregation.sums])
    return pack_sums_and_maxima(aggregation.finish(sums), total[len(total) - len(aggregation.maxima) :])


def unpack_root_reply(aggregation: TreeAggregation, body: Packed) -> AggregationReply:
    if body is False:
        raise FloatingPointError("a sum on the spanning tree is not finite")
    shapes = [array.shape for array in aggregation.sums] if aggregation.shapes is None else aggregation.shapes
    return _split_into_arrays(body, shapes), body[len(body) - len(aggregation.maxima) :].tolist()


def _has_size(body: object, size: int) -> bool:
    return body is False or (type(body) is np.ndarray and body.shape == (size,) and body.dtype == np.float64)


def pack_sums_and_maxima(arrays: Sequence[Array], maxima: Sequence[float] | Array) -> Packed:
    flat = np.concatenate([*(array.ravel() for array in arrays), maxima], dtype=np.float64)
    return flat if np.isfinite(flat).all() else False


def _split_into_arrays(flat: Array, shapes: Sequence[tuple[int, ...]]) -> list[Array]:
    """Split a flat array into arrays of the given shapes. They are copies, because the memory alignment of a
    view can change the last bit of a sum.
    """
    arrays = []
    start = 0
    for shape in shapes:
        size = math.prod(shape)
        arrays.append(flat[start : start + size].reshape(shape).copy())
        start += size
    return arrays


def combine_subtotals(total: Packed, child: Packed, summed: int) -> Packed:
    """Add a child's subtotal to ``total`` in place, since copying a large bid takes longer than adding it."""
    if total is False or child is False:
        return False
    with np.errstate(over="ignore"):
        total[:summed] += child[:summed]
    np.maximum(total[summed:], child[summed:], out=total[summed:])
    return total if np.isfinite(total).all() else False
