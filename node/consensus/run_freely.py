"""Consensus in asynchronous mode: ratio consensus, flow updating and set flooding."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.node.consensus._asynchronous import AsynchronousAverage
from vicinal.node.consensus._bypass import bypassing
from vicinal.node.consensus._gossip.rounds import applies
from vicinal.node.consensus._scale import agree_on_bounds
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.flooding import exact_sum, set_flooding
from vicinal.node.consensus.run import (
    FREE,
    ConsensusAgentResult,
    _Averaging,
    agreed,
    facts_of,
    known_so_far,
    primitive_of,
    recording,
)
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol.free_run import AsynchronousPlan, free_run
from vicinal.node.protocol.in_rounds import newest, throughout

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Protocol

# The number of agents and the graph's diameter, which the agents discover at the start.
Size = tuple[int, int]


def consensus_freely(part: AgentConfig, resume: object = None) -> Protocol:
    """Return one agent's asynchronous protocol for the consensus algorithm named in the run's shared rules.

    The rules are those of ``vicinal.node.consensus.run``. Discovery and the stopping rule use rounds, but the
    primitive does not wait for neighbours. Set flooding stops by counters once every agent holds N values, so
    its result is bit-identical to that of rounds mode.

    Args:
        part: the agent's configuration.
        resume: a snapshot taken after discovery, or None.
    Returns:
        A generator that returns a ``ConsensusAgentResult``, whose ``rounds`` are this agent's ticks.
    Raises:
        ValueError: if the primitive needs rounds, or if the rules are invalid.
    """
    primitive, _ = primitive_of(part)
    if primitive not in FREE:
        raise ValueError(
            f"{primitive} is correct in rounds mode only; asynchronous mode supports {', '.join(FREE)}"
        )
    if "bypass" in part.rules and "directed" not in part.private:
        return bypassing(_start, part, resume)
    return _start(part, resume)


def _start(part: AgentConfig, resume: Any) -> Protocol:
    """Create one agent's asynchronous consensus protocol. It uses every neighbour in the configuration
    ``part``, even one that stops responding.
    """
    primitive, values = primitive_of(part)
    if applies(part.rules, part.private):
        return free_run(AsynchronousAverage(part).build_plan(), part, resume)

    def surveyed() -> Protocol:
        routes = yield from survey(part.agent)
        bounds = () if primitive == "set" else (yield from agree_on_bounds(part, routes.diameter))
        return len(routes.agents), routes.diameter, *bounds

    # Below, `size` holds what the agents discover at the start: their number and the graph's diameter. With a
    # relative stopping tolerance, it also holds their smallest and largest input.
    plan: AsynchronousPlan[Any]
    if primitive == "set":
        plan = AsynchronousPlan(
            set_up=surveyed,
            rule=lambda size, state: counters(size[1], state),
            fold=throughout,
            work=lambda size, state: recording(
                set_flooding(part.agent, values, part.hears, size=size[0], resume=state),
                known_so_far,
                facts_of(*size) if state is None else None,
            ),
            result=lambda size, everything, stopped, ticks: ConsensusAgentResult(
                primitive, exact_sum(everything), size[0], size[1], ticks, True, True, stopped=stopped
            ),
            pack=tuple,
            unpack=tuple,
        )
    else:
        averaging = _Averaging(part)
        windowed = part.contract["stopping"].get("rule", "windows") == "windows"
        plan = AsynchronousPlan(
            set_up=surveyed,
            rule=lambda size, state: averaging.create_stopping_rule(size[1], size[2:], state),
            fold=newest if windowed else throughout,
            work=lambda size, state: averaging.run_averaging(size[0], size[1], size[2:], state),
            result=lambda size, averaged, stopped, ticks: agreed(
                primitive, averaged, size[0], size[1], stopped
            ),
            pack=tuple,
            unpack=tuple,
        )
    return free_run(plan, part, resume)
