"""Run all convex agents of a network in one process, with the same messages as separate agents send."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.mechanisms.convex.agent import _conclude, _join, _play, _PriceSearch, _reproducible
from vicinal.mechanisms.convex.schema import typed_input
from vicinal.node.consensus._wave_block import WholeTree
from vicinal.node.protocol.block import one_by_one
from vicinal.node.protocol.errors import Misaligned

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.consensus._waves import Reply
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
    hears = {i: config.in_neighbours for i, config in configs.items()}
    joined = yield from one_by_one({i: _join(config) for i, config in configs.items()}, hears)
    closed = all(j in configs for neighbours in hears.values() for j in neighbours)
    if not closed or any(tree.agents != len(configs) for tree, _ in joined.values()):
        return (yield from one_by_one({i: _play(configs[i], *joined[i]) for i in configs}, hears))
    whole = WholeTree({i: tree for i, (tree, _) in joined.items()})
    searches = {
        i: _PriceSearch(tree, task, typed_input(configs[i].private)["rule"])
        for i, (tree, task) in joined.items()
    }
    reply: Reply | FloatingPointError | None = None
    while True:
        with _reproducible():
            waves = {i: wave for i, search in searches.items() if (wave := search.advance(reply))}
        if not waves:
            break
        if len(waves) < len(searches):
            raise Misaligned(f"only {len(waves)} of {len(searches)} agents continue the price search")
        records = {i: record for i, search in searches.items() if (record := search.take_measurements())}
        try:
            reply = yield from whole.aggregate(waves, records)
        except FloatingPointError as error:
            reply = error
    endings = {
        i: _conclude(configs[i], tree, task, *searches[i].result()) for i, (tree, task) in joined.items()
    }
    return (yield from one_by_one(endings, hears))
