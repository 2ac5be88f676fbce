"""The result type of the goods mechanisms, with helpers that read the size and scale of a problem from its
public rules.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypedDict

if TYPE_CHECKING:
    from vicinal.mechanisms.game._schema import GoodsRules
    from vicinal.mechanisms.game.play import PlayResult
    from vicinal.node.protocol.numbers import Matrix


@dataclass(frozen=True, slots=True)
class AllocationResult:
    """One agent's allocation, price and tax, with convergence diagnostics.

    Attributes:
        allocation: x_i, K numbers.
        price: p_i, K numbers.
        tax: t_i.
        agents: the number of agents N, as the agents counted it.
        diameter: the diameter D of the graph, or of the spanning tree if the mechanism uses one.
        parameters: the agreed contract parameters, bit-identical at every agent.
        bound: an upper bound on the factor by which one round shrinks the distance to the Nash message.
        norm: the norm in which ``bound`` holds.
        guaranteed: whether ``bound`` is proved. If not, the allocation has no guaranteed accuracy.
        play_rounds: rounds of play (ticks in asynchronous mode), excluding the set-up.
        residual: the distance of the agent's last message from its best response.
        satisfied: whether the residual was within the threshold when the agents stopped.
        stopped: in asynchronous mode, the stopping rule's round (set-up included) in which all stopped.
        message: the agent's last message by rows. The outcome can be recomputed from all last messages.
        stalled: why the agents gave up, or None.
    """

    allocation: tuple[float, ...]
    price: tuple[float, ...]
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
    stopped: int | None = None
    message: tuple[tuple[float, ...], ...] = ()
    stalled: str | None = None


def to_nested_tuples(message: Matrix | None) -> tuple[tuple[float, ...], ...]:
    """Convert a message array to nested tuples."""
    return () if message is None else tuple(map(tuple, message.tolist()))


def count_goods(rules: GoodsRules) -> int:
    """Return the number of private goods K, or of features P of a public good."""
    return len(rules["capacities"]) if "capacities" in rules else int(rules["features"])


def allocation_error_scale(rules: GoodsRules, agents: int) -> float:
    """Return the reference quantity of goods for allocation errors. The allowed error is this quantity
    times ``stopping.tolerance``.

    The default for private goods is an equal share of the largest absolute capacity. Some agent gets at least
    that much, so the tolerance also holds relative to the largest share. The default for a public good is 1,
    because its optimum is unknown in advance.
    """
    scale = rules["stopping"].get("scale")
    if scale is not None:
        return float(scale)
    return max(abs(c) for c in rules["capacities"]) / agents if "capacities" in rules else 1.0


class SharedResultFields(TypedDict):
    """The fields of ``AllocationResult`` that are the same at every agent."""

    agents: int
    diameter: int
    parameters: dict[str, float]
    bound: float
    norm: str
    guaranteed: bool


def build_allocation_result(
    play_result: PlayResult, shared: SharedResultFields, stopped: int | None = None
) -> AllocationResult:
    """Return an agent's result from its outcome of play, and the fields that all agents share."""
    return AllocationResult(
        allocation=tuple(play_result.outcome.allocation.tolist()),
        price=tuple(play_result.outcome.price.tolist()),
        tax=play_result.outcome.tax,
        play_rounds=play_result.rounds,
        residual=play_result.residual,
        satisfied=play_result.satisfied,
        stopped=stopped,
        message=to_nested_tuples(play_result.message),
        stalled=play_result.stalled,
        **shared,
    )
