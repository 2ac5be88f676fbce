"""Run the consensus algorithms that end by themselves, once the size of the graph is known."""

from collections.abc import Callable, Generator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node._privacy.keyring import MASKED_SUMS
from vicinal.node.consensus._primitives.result import (
    ConsensusAgentResult,
    build_agent_result,
    graph_size_measurements,
)
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.extremes import maximum, minimum
from vicinal.node.consensus.flooding import exact_sum, set_flooding
from vicinal.node.consensus.spanning_tree import ConvergecastResult, tree_sum
from vicinal.node.consensus.survey import survey
from vicinal.node.consensus.trimmed import trimmed, verify_minimum_degree
from vicinal.node.protocol.free_run import AsynchronousPlan
from vicinal.node.protocol.in_rounds import throughout

if TYPE_CHECKING:
    from vicinal.node.consensus._primitives.declaration import Values
    from vicinal.node.protocol import AgentConfig, Heard, Protocol, Say

    Run = Generator[Say, Heard, ConsensusAgentResult]


def run_minimum(config: AgentConfig, values: Values, agents: int, diameter: int) -> Run:
    """Find the minimum of each coordinate by flooding."""
    size = graph_size_measurements(agents, diameter)
    lowest = yield from with_measurements(minimum(values, diameter), measure_extremum, size)
    return ConsensusAgentResult(
        "minimum", lowest, agents, diameter, rounds=diameter, exact=True, satisfied=True
    )


def run_maximum(config: AgentConfig, values: Values, agents: int, diameter: int) -> Run:
    """Find the maximum of each coordinate by flooding."""
    size = graph_size_measurements(agents, diameter)
    highest = yield from with_measurements(maximum(values, diameter), measure_extremum, size)
    return ConsensusAgentResult(
        "maximum", highest, agents, diameter, rounds=diameter, exact=True, satisfied=True
    )


def report_diameter(config: AgentConfig, values: Values, agents: int, diameter: int) -> Run:
    """Return the diameter that discovery has found, without a further round."""
    yield from ()
    return ConsensusAgentResult(
        "diameter", (float(diameter),), agents, diameter, rounds=2 * diameter + 2, exact=True, satisfied=True
    )


def run_set_flooding(config: AgentConfig, values: Values, agents: int, diameter: int) -> Run:
    """Collect the inputs of all agents, and sum them."""
    flooding = set_flooding(config.agent, values, config.in_neighbours, diameter)
    size = graph_size_measurements(agents, diameter)
    inputs = yield from with_measurements(flooding, count_known_values, size)
    return ConsensusAgentResult(
        "set", exact_sum(inputs), agents, diameter, rounds=diameter, exact=True, satisfied=True
    )


def plan_set_flooding(config: AgentConfig, values: Values) -> AsynchronousPlan[Any]:
    """Plan set flooding without rounds. It stops by counters once every agent holds all inputs."""

    def discover_graph_size() -> Protocol:
        routes = yield from survey(config.agent)
        return len(routes.agents), routes.diameter

    return AsynchronousPlan(
        set_up=discover_graph_size,
        rule=lambda size, state: counters(size[1], state),
        fold=throughout,
        work=lambda size, state: with_measurements(
            set_flooding(config.agent, values, config.in_neighbours, size=size[0], resume=state),
            count_known_values,
            graph_size_measurements(*size) if state is None else None,
        ),
        result=lambda size, inputs, stopped, ticks: ConsensusAgentResult(
            "set", exact_sum(inputs), size[0], size[1], ticks, exact=True, satisfied=True, stopped=stopped
        ),
        pack=tuple,
        unpack=tuple,
    )


def run_tree_sum(config: AgentConfig, values: Values, agents: int, diameter: int) -> Run:
    """Sum the inputs over a spanning tree."""
    if MASKED_SUMS in config.rules:
        summed = yield from _sum_masked(config, values)
    else:
        size = graph_size_measurements(agents, diameter)
        summed = yield from with_measurements(tree_sum(config.agent, values), _count_summed_values, size)
    return ConsensusAgentResult(
        "tree",
        summed.total,
        agents,
        diameter,
        summed.rounds,
        exact=True,
        satisfied=True,
        root=summed.root,
        parent=summed.parent,
        height=summed.height,
    )


def _sum_masked(config: AgentConfig, values: tuple[float, ...]) -> Generator[Say, Heard, ConvergecastResult]:
    """Do what ``tree_sum`` does, with a masked aggregation after the election."""
    import numpy as np

    from vicinal.node.consensus._masked_tree import elect_masked_tree
    from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree

    tree = yield from elect_masked_tree(config)
    (total,), _ = yield from aggregate_over_tree(tree, TreeAggregation([np.array(values)]))
    return replace(tree, total=tuple(total.tolist()), rounds=tree.rounds + 2 * tree.depth)


def run_trimmed_averaging(config: AgentConfig, values: Values, agents: int, diameter: int) -> Run:
    """Average for a fixed number of rounds, ignoring the most extreme neighbours."""
    limit = config.rules.get("stopping", {}).get("max_rounds")
    if limit is None:
        # Require a fixed number of rounds, because a Byzantine agent could delay or trigger any stopping rule
        # that relies on the agents' messages.
        raise ValueError("trimmed averaging stops after stopping.max_rounds, which is missing")
    max_byzantine = int(config.rules["f"])
    yield from verify_minimum_degree(config.agent, config.in_neighbours, max_byzantine, diameter)
    averaged = yield from trimmed(
        values[0], max_byzantine, None, limit, graph_size_measurements(agents, diameter)
    )
    return build_agent_result("trimmed", replace(averaged, agreed=True), agents, diameter)


def with_measurements(
    protocol: Protocol, measure: Callable[[Say], dict[str, float]], facts: Mapping[str, float] | None = None
) -> Protocol:
    """Wrap an exact consensus protocol, such as flooding, so that it records measurements in every round. Its
    messages and its result are unchanged.

    Args:
        protocol: the primitive, which records nothing itself.
        measure: extracts measurements from the body or snapshot of a ``Say``.
        facts: measurements to record with the first round.
    """
    pending = dict(facts or {})
    try:
        say = next(protocol)
        while True:
            say.record, pending = {**pending, **measure(say)}, {}
            say = protocol.send((yield say))
    except StopIteration as end:  # an isolated agent returns before its first message
        return end.value


def measure_extremum(say: Say) -> dict[str, float]:
    """Return the minimum or maximum found so far as measurements to record. The key is ``estimate`` for a
    single number, and ``estimate.0``, ``estimate.1`` and so on for a vector.
    """
    best: tuple[float, ...] = say.body
    if len(best) == 1:
        return {"estimate": best[0]}
    return {f"estimate.{k}": v for k, v in enumerate(best)}


def count_known_values(say: Say) -> dict[str, float]:
    """Return how many agents' values this agent has received so far during set flooding."""
    return {"known": float(len(say.snapshot[0]))}


def _count_summed_values(say: Say) -> dict[str, float]:
    """Return how many agents' values this agent has summed so far. That is 1 at first, then the size of its
    subtree, and all agents once the root's total has arrived.
    """
    _, _, _, aggregate, down = say.body
    return {"known": float(down[0][3] if down is not None else aggregate[3] if aggregate is not None else 1)}
