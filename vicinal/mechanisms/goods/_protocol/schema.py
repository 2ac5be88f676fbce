"""The keys and types of the goods mechanisms' private inputs and results.

The type of the public rules is ``GoodsRules``, which the shared best-response loop defines.
"""

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypedDict, cast


class GoodsInput(TypedDict):
    """One agent's private input: a utility, and any bounds on its share. The utility's family defines
    further keys, which ``vicinal.node.utilities.build`` reads.
    """

    family: str
    floor: NotRequired[list[float]]
    ceiling: NotRequired[list[float]]


class StoredAllocationResult(TypedDict):
    """An ``AllocationResult`` as the runner stores it."""

    allocation: Sequence[float]
    price: Sequence[float]
    tax: float
    agents: int
    diameter: int
    parameters: Mapping[str, float]
    bound: float
    norm: str
    guaranteed: bool
    play_rounds: int
    residual: float
    satisfied: bool
    stopped: NotRequired[int | None]
    message: NotRequired[Sequence[Sequence[float]]]
    stalled: NotRequired[str | None]


def goods_inputs(private: Mapping[str, Mapping[str, object]]) -> Mapping[str, GoodsInput]:
    """Return the agents' private inputs, typed as those of a goods problem."""
    return cast("Mapping[str, GoodsInput]", private)


def goods_results(results: Mapping[str, Mapping[str, object]]) -> Mapping[str, StoredAllocationResult]:
    """Return the agents' stored results, typed as those of a goods mechanism."""
    return cast("Mapping[str, StoredAllocationResult]", results)
