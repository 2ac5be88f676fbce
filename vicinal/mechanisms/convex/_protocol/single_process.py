"""Run all convex agents of a network in one process, with the same messages as separate agents send."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.convex._protocol.agent import (
    PausablePriceSearch,
    compute_payments_and_result,
    search_and_build_result,
    set_up_task_and_tree,
    single_threaded_blas,
)
from vicinal.mechanisms.convex._protocol.schema import typed_input
from vicinal.node.consensus._vectorised.tree_aggregation import LocalAggregationTree
from vicinal.node.protocol.block import step_protocols_in_turn
from vicinal.node.protocol.errors import ProtocolMisaligned

if TYPE_CHECKING:
    from vicinal.node.consensus._tree_aggregation import AggregationReply
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block


def fits(config: AgentConfig) -> bool:
    """Return whether the function ``block`` can run this agent together with others. This is always true."""
    return True


def longest(config: AgentConfig, agents: int) -> None:
    """Return no bound on the message size, because one agent's bid may fill a whole message."""


def block(configs: Mapping[AgentId, AgentConfig]) -> Block:
    """Run all the given agents in one generator. During the price search, an agent is not run in rounds in
    which it would only wait.
    """
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    setups = yield from step_protocols_in_turn(
        {i: set_up_task_and_tree(config) for i, config in configs.items()}, in_neighbours
    )
    closed = all(j in configs for neighbours in in_neighbours.values() for j in neighbours)
    if not closed or any(tree.agents != len(configs) for tree, _ in setups.values()):
        return (
            yield from step_protocols_in_turn(
                {i: search_and_build_result(configs[i], *setups[i]) for i in configs}, in_neighbours
            )
        )
    local_tree = LocalAggregationTree({i: tree for i, (tree, _) in setups.items()})
    searches = {
        i: PausablePriceSearch(tree, task, typed_input(configs[i].private)["rule"])
        for i, (tree, task) in setups.items()
    }
    reply: AggregationReply | FloatingPointError | None = None
    while True:
        with single_threaded_blas():
            aggregations = {
                i: aggregation for i, search in searches.items() if (aggregation := search.advance(reply))
            }
        if not aggregations:
            break
        if len(aggregations) < len(searches):
            raise ProtocolMisaligned(
                f"only {len(aggregations)} of {len(searches)} agents continue the price search"
            )
        records = {i: record for i, search in searches.items() if (record := search.take_measurements())}
        try:
            reply = yield from local_tree.aggregate(aggregations, records)
        except FloatingPointError as error:
            reply = error
    endings = {
        i: compute_payments_and_result(configs[i], tree, task, *searches[i].result())
        for i, (tree, task) in setups.items()
    }
    return (yield from step_protocols_in_turn(endings, in_neighbours))
