"""Consensus in asynchronous mode: ratio consensus, flow updating and set flooding."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus._gossip.array_average import needs_array_averaging
from vicinal.node.consensus._runs.asynchronous_average import AsynchronousAverage
from vicinal.node.consensus._runs.edge_bypass import run_bypassing_silent_edges
from vicinal.node.consensus._runs.relative_tolerance import agree_on_input_range
from vicinal.node.consensus._runs.synchronous_run import (
    ASYNCHRONOUS_ALGORITHMS,
    AveragingFactory,
    ConsensusAgentResult,
    algorithm_and_input,
    build_agent_result,
    count_known_values,
    graph_size_measurements,
    stopping_rule_name,
    with_measurements,
)
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.flooding import exact_sum, set_flooding
from vicinal.node.consensus.survey import survey
from vicinal.node.consensus.windows import widen
from vicinal.node.protocol.free_run import AsynchronousPlan, run_asynchronously
from vicinal.node.protocol.in_rounds import throughout

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol

# The number of agents and the graph's diameter, which the agents discover at the start.
GraphSize = tuple[int, int]


def run_asynchronous_consensus(part: AgentConfig, resume: object = None) -> Protocol:
    """Return one agent's asynchronous protocol for the consensus algorithm named in the run's shared rules.

    The rules are those of ``vicinal.node.consensus._runs.synchronous_run``. Discovery and the stopping rule
    use rounds, but the primitive does not wait for neighbours. Set flooding stops by counters once every
    agent holds N values, so its result is bit-identical to that of rounds mode. Averages always stop by
    ``asynchronous_windows``, because the other rules overlook mass in transit.

    Args:
        part: the agent's configuration.
        resume: a snapshot taken after discovery, or None.
    Returns:
        A generator that returns a ``ConsensusAgentResult``, whose ``rounds`` are this agent's ticks.
    Raises:
        ValueError: if the primitive needs rounds, or if the rules are invalid.
    """
    primitive, _ = algorithm_and_input(part)
    if primitive not in ASYNCHRONOUS_ALGORITHMS:
        raise ValueError(
            f"{primitive} is correct in rounds mode only; "
            f"asynchronous mode supports {', '.join(ASYNCHRONOUS_ALGORITHMS)}"
        )
    if "bypass" in part.rules and "directed" not in part.private:
        return run_bypassing_silent_edges(_create_protocol, part, resume)
    return _create_protocol(part, resume)


def _create_protocol(config: AgentConfig, resume: Any) -> Protocol:
    """Create one agent's asynchronous consensus protocol. It uses every neighbour in the configuration
    ``config``, even one that stops responding.
    """
    primitive, values = algorithm_and_input(config)
    if needs_array_averaging(config.rules, config.private):
        return run_asynchronously(AsynchronousAverage(config).build_plan(), config, resume)

    def discover_graph_size() -> Protocol:
        routes = yield from survey(config.agent)
        bounds = () if primitive == "set" else (yield from agree_on_input_range(config, routes.diameter))
        return len(routes.agents), routes.diameter, *bounds

    # Below, `size` holds what the agents discover at the start: their number and the graph's diameter. With a
    # relative stopping tolerance, it also holds their smallest and largest input.
    plan: AsynchronousPlan[Any]
    if primitive == "set":
        plan = AsynchronousPlan(
            set_up=discover_graph_size,
            rule=lambda size, state: counters(size[1], state),
            fold=throughout,
            work=lambda size, state: with_measurements(
                set_flooding(config.agent, values, config.hears, size=size[0], resume=state),
                count_known_values,
                graph_size_measurements(*size) if state is None else None,
            ),
            result=lambda size, all_values, stopped, ticks: ConsensusAgentResult(
                primitive, exact_sum(all_values), size[0], size[1], ticks, True, True, stopped=stopped
            ),
            pack=tuple,
            unpack=tuple,
        )
    else:
        stopping_rule_name(config)  # refuse an unknown rule
        stopping = {**config.rules["stopping"], "rule": "windows"}
        averaging = AveragingFactory(replace(config, contract={**config.rules, "stopping": stopping}))
        plan = AsynchronousPlan(
            set_up=discover_graph_size,
            rule=lambda size, state: averaging.create_stopping_rule(
                size[1], size[2:], state, in_transit=True
            ),
            fold=widen,
            work=lambda size, state: averaging.run_averaging(size[0], size[1], size[2:], state),
            result=lambda size, averaged, stopped, ticks: build_agent_result(
                primitive, averaged, size[0], size[1], stopped
            ),
            pack=tuple,
            unpack=tuple,
        )
    return run_asynchronously(plan, config, resume)
