"""Step the islands of a graph side by side. As on a network, each has its own kinds and last round."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol.protocol import Say

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block, BlockMessages

SILENCE = Say()  # stands in for the message of an agent that has returned


def split_into_islands(configs: Mapping[AgentId, AgentConfig]) -> Iterator[dict[AgentId, AgentConfig]]:
    """Yield the connected components of the graph among these agents, whatever the edges' directions."""
    remaining = set(configs)
    for start in configs:
        if start not in remaining:
            continue
        remaining.remove(start)
        island = [start]
        for i in island:
            if not remaining:
                break
            reached = remaining.intersection((*configs[i].in_neighbours, *configs[i].out_neighbours))
            remaining -= reached
            island.extend(reached)
        yield {i: configs[i] for i in sorted(island)}


def number_directed_islands(configs: dict[AgentId, AgentConfig]) -> dict[AgentId, AgentConfig]:
    """Return the configurations, with ``_places`` on each island that has a one-way edge."""
    numbered = {}
    for island in split_into_islands(configs):
        if any(config.in_neighbours != config.out_neighbours for config in island.values()):
            places = {i: place for place, i in enumerate(island)}
            for i, config in island.items():
                numbered[i] = replace(config, _places={j: places[j] for j in (i, *config.out_neighbours)})
    return configs | numbered


def step_islands(blocks: Sequence[Block], agents: Iterable[AgentId], rounds: dict[AgentId, int]) -> Block:
    """Run one block for each island as a single block, in which an agent that has returned is silent.

    Args:
        blocks: the islands' blocks, not yet started.
        agents: all their members.
        rounds: receives the number of rounds that each agent ran.
    """
    silence = dict.fromkeys(sorted(agents), SILENCE)
    results: dict[AgentId, Any] = {}
    round_ = 0
    while True:
        running = {}
        for block in blocks:
            try:
                running[block] = block.send({}) if round_ else next(block)
            except StopIteration as stop:
                results.update(stop.value)
                rounds.update({i: round_ for i in stop.value if i not in rounds})
            else:
                rounds.update(dict.fromkeys(running[block]._returned, round_))
        if not running:
            return results
        yield _merge_messages(list(running.values()), silence)
        blocks = list(running)
        round_ += 1


def _merge_messages(islands: Sequence[BlockMessages], silence: dict[AgentId, Say]) -> BlockMessages:
    if len(islands[0].says) == len(silence):  # the graph is connected, and nobody has returned
        return islands[0]
    says = silence.copy()
    for messages in islands:
        says.update(messages.says)
    direct_senders = [i for messages in islands for i in messages.private]
    return replace(islands[0], says=says, private=direct_senders, _measure=None)
