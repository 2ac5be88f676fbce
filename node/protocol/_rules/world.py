"""The world as the drivers see it: one more peer of every agent, which is in no graph and in no count."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import replace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId

WORLD = "world"
WORLD_PREFIX = "world."  # of the world's measurements in the record
# The kind of all the world's messages. It fits any other, because the world cannot know the agents' phase.
ANY_KIND = "<world>"
# The kinds of an agent's messages while it acts, awaits a reading, and tells the world that it has returned.
ACT_KIND, READ_KIND, RETURN_KIND = "<act>", "<read>", "<return>"
ACTING_KINDS = frozenset((ACT_KIND, READ_KIND, RETURN_KIND))
# The key under which the world reports how many rounds its steps took, as [rounds, steps in a row] pairs.
STEP_LENGTHS = "<step lengths>"
ACT_TOGETHER = "all agents must act in the same round, if only with None, and return in the same round"

StepLengths = list[list[int]]
_WATCHED_LENGTHS: ContextVar[dict[str, StepLengths]] = ContextVar("step lengths by run")


def find_world(rules: Mapping[str, Any]) -> AgentId | None:
    """Return the id of a run's world, or None. Without a world, an agent may have that id."""
    return WORLD if "world" in rules and rules.get("mechanism") == "protocol" else None


def add_world(configs: dict[AgentId, AgentConfig]) -> dict[AgentId, AgentConfig]:
    """Return the agents' configurations and the world's, which knows no private input."""
    agents = tuple(configs)
    world = replace(
        configs[agents[0]], agent=WORLD, in_neighbours=agents, out_neighbours=agents, private={"value": None}
    )
    linked = {
        i: replace(
            x,
            in_neighbours=tuple(sorted((*x.in_neighbours, WORLD))),
            out_neighbours=tuple(sorted((*x.out_neighbours, WORLD))),
        )
        for i, x in configs.items()
    }
    return linked | {WORLD: world}


def remove_world(config: AgentConfig) -> AgentConfig:
    """Return an agent's configuration with only its neighbours in the graph."""
    if not find_world(config.rules):
        return config
    in_neighbours, out_neighbours = (
        tuple(j for j in ids if j != WORLD) for ids in (config.in_neighbours, config.out_neighbours)
    )
    return replace(config, in_neighbours=in_neighbours, out_neighbours=out_neighbours)


@contextmanager
def watch_step_lengths(run: str, lengths: StepLengths) -> Iterator[None]:
    """Let a run's world in this process keep its ``STEP_LENGTHS`` in a list, which outlasts a failure."""
    token = _WATCHED_LENGTHS.set({run: lengths})
    try:
        yield
    finally:
        _WATCHED_LENGTHS.reset(token)


def start_step_lengths(run: str) -> StepLengths:
    """Return the empty list in which a world that starts, or starts over, keeps its ``STEP_LENGTHS``."""
    lengths = _WATCHED_LENGTHS.get({}).get(run, [])
    lengths.clear()
    return lengths


def name_world(text: str, rules: Mapping[str, Any]) -> str:
    """Return a sentence about a run's peers, in which its world, if it has one, is not called an agent."""
    if not find_world(rules):
        return text
    return re.sub(r"(?:\bagent |(?<=waits for ))world(?=[ ,;:]|$)", "the world", text)


def format_acting_advice(*kinds: str) -> str:
    """Return the rule to append to an error about these different kinds, or "" if no world is involved."""
    is_involved = any(ACT_KIND in kind or RETURN_KIND in kind for kind in kinds)
    return f"; {ACT_TOGETHER}" if is_involved else ""
