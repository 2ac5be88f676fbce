"""Sum the members' private terms of a decision with masks, in a network with ``privacy.sums = "masked"``."""

from collections.abc import Generator
from itertools import islice
from typing import TYPE_CHECKING

import numpy as np

from vicinal._standing.member.mechanism_interface import AggregationTerms, NoDecision
from vicinal.node._privacy.keyring import MASKED_SUMS, Keyring
from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig
    from vicinal.node._privacy.keys import SecretKey
    from vicinal.node.consensus._tree_aggregation import MaskedTree
    from vicinal.node.protocol import Heard, Say


def build_keyring(config: NetworkConfig, member: str, key: SecretKey) -> Keyring | None:
    """Return a member's keys for masked sums, or None if it needs none."""
    if MASKED_SUMS not in config.rules or config.keys is None or member not in config.keys:
        return None
    names = sorted(config.keys)
    public = [config.keys[name] for name in names]
    return Keyring(
        secret=key.to_hex(), agents=len(names), position=names.index(member), first=0, public=public
    )


def aggregate_masked(
    tree: MaskedTree, *groups: AggregationTerms
) -> Generator[Say, Heard, list[AggregationTerms]]:
    """Return each group's totals, from one masked tree aggregation. All maxima must be flags, 0 or 1.

    Raises:
        NoDecision: at all members in the same round, if a number is out of range.
    """
    flags = [x for group in groups for x in group.maxima]
    if not set(flags) <= {0, 1}:
        raise ValueError("masked sums can maximise only flags")
    aggregation = TreeAggregation(
        [np.array(group.sums, dtype=np.float64) for group in groups], flags, threshold=0.0
    )
    try:
        sums, maxima = yield from aggregate_over_tree(tree, aggregation)
    except FloatingPointError as error:
        raise NoDecision(str(error)) from None
    raised = (float(x > 0.0) for x in maxima)
    return [
        AggregationTerms(tuple(total.tolist()), tuple(islice(raised, len(group.maxima))))
        for group, total in zip(groups, sums, strict=True)
    ]
