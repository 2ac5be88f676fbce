"""Run a consensus algorithm (a *primitive*) from start to end. The agents discover the graph's size, compute
the result and stop in the same round.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal.node._privacy.keyring import MASKED_SUMS
from vicinal.node.consensus._gossip.array_average import ArrayAverage, needs_array_averaging
from vicinal.node.consensus._runs.relative_tolerance import (
    InputRange,
    agree_on_input_range,
    centre_on_input_range,
    tolerance_schedule,
    undo_centring,
)
from vicinal.node.consensus._stall_detection import StallMonitor
from vicinal.node.consensus.average import AverageResult, Tolerance
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.diameter import confirm_diameter
from vicinal.node.consensus.extremes import maximum, minimum
from vicinal.node.consensus.flooding import exact_sum, set_flooding
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.spanning_tree import ConvergecastResult, tree_sum
from vicinal.node.consensus.survey import survey
from vicinal.node.consensus.trimmed import trimmed, verify_minimum_degree
from vicinal.node.consensus.windows import asynchronous_windows, windows
from vicinal.node.protocol import AgentConfig, Heard, Protocol, Say, together

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping


EXACT_ALGORITHMS = ("minimum", "maximum", "set", "tree", "diameter")
AVERAGING_ALGORITHMS = ("ratio", "metropolis", "flow", "trimmed")
# The consensus algorithms that may run asynchronously. The others would give wrong results, or be no faster
# than in synchronous rounds.
ASYNCHRONOUS_ALGORITHMS = ("ratio", "flow", "set")


@dataclass(frozen=True, slots=True)
class ConsensusAgentResult:
    """One agent's result of a consensus run.

    Attributes:
        primitive: the name of the primitive.
        value: the extremum or exact sum (set, tree) of each coordinate, the diameter, or the agent's estimate
            of the mean. Empty if the agent never had an estimate.
        agents, diameter: N and D from discovery, or the D given in the rules.
        rounds: the rounds of the primitive, or this agent's ticks in asynchronous mode. Discovery is not
            counted, except for the ``diameter`` primitive.
        exact: whether the value is bit-identical at all agents.
        satisfied: False if ``max_rounds`` or a stall ended an average. Always true for exact primitives and
            for trimmed averaging, which runs a fixed number of rounds.
        root, parent, height: this agent's position in the ``tree`` primitive, otherwise None. The root's
            parent is None.
        stopped: in asynchronous mode, the stopping rule's last round, including the rounds of discovery.
        stalled: why the agents gave up, if they did.
    """

    primitive: str
    value: tuple[float, ...]
    agents: int
    diameter: int
    rounds: int
    exact: bool
    satisfied: bool
    root: str | None = None
    parent: str | None = None
    height: int | None = None
    stopped: int | None = None
    stalled: str | None = None


def run_consensus(part: AgentConfig) -> Generator[Say, Heard, ConsensusAgentResult]:
    """Run one agent's part of the consensus algorithm named in the run's shared rules, in synchronous rounds.

    The rules hold ``primitive`` (from ``EXACT_ALGORITHMS`` or ``AVERAGING_ALGORITHMS``), ``rho`` for
    Metropolis averaging and ``f`` for trimmed averaging. An optional ``diameter`` is verified and replaces
    discovery. Averages also read ``stopping``: ``rule`` (``windows`` or ``counters``), ``detect_stall``,
    ``max_rounds``, and ``tolerance``, the spread of estimates that ends the run. The tolerance is absolute,
    or with ``relative`` a fraction of the range of the inputs. Trimmed averaging always runs for
    ``max_rounds``.

    Raises:
        ValueError: for an unknown primitive or stopping rule, or a missing setting.
        DiameterTooSmall: if the given diameter is less than the graph's.
        NotRobust: at all agents in the same round, if an agent has too few neighbours for trimmed averaging.
    """
    rules = part.contract
    primitive, _ = algorithm_and_input(part)
    if "diameter" in rules:
        diameter = int(rules["diameter"])
        agents = yield from confirm_diameter(part.agent, diameter)
    else:
        discovery: Protocol = survey(part.agent)
        if primitive == "diameter":
            discovery = with_measurements(discovery, lambda say: {"estimate": float(say.body[1])})
        routes = yield from discovery
        agents, diameter = len(routes.agents), routes.diameter
    return (yield from run_after_discovery(part, agents, diameter))


def run_after_discovery(
    part: AgentConfig, agents: int, diameter: int
) -> Generator[Say, Heard, ConsensusAgentResult]:
    """Run the configured consensus algorithm, once the number of agents and the graph's diameter
    are known.
    """
    primitive, values = algorithm_and_input(part)
    initial_measurements = graph_size_measurements(agents, diameter)
    if needs_array_averaging(part.rules, part.private):
        arrays = ArrayAverage(part, agents, diameter, initial_measurements)
        yield from arrays.run()
        mean = tuple(arrays.values.tolist())
        return ConsensusAgentResult(
            primitive, mean, agents, diameter, arrays.rounds, False, arrays.converged, stalled=arrays.stalled
        )
    match primitive:
        case "diameter":
            # The diameter was already found while discovering the graph, so no more rounds are needed.
            return ConsensusAgentResult(
                primitive, (float(diameter),), agents, diameter, 2 * diameter + 2, True, True
            )
        case "minimum" | "maximum":
            flood = minimum if primitive == "minimum" else maximum
            extremum = yield from with_measurements(
                flood(values, diameter), measure_extremum, initial_measurements
            )
            return ConsensusAgentResult(primitive, extremum, agents, diameter, diameter, True, True)
        case "tree":
            if MASKED_SUMS in part.rules:
                summed = yield from _sum_masked(part, values)
            else:
                summed = yield from with_measurements(
                    tree_sum(part.agent, values), _count_summed_values, initial_measurements
                )
            return ConsensusAgentResult(
                primitive,
                summed.total,
                agents,
                diameter,
                summed.rounds,
                True,
                True,
                summed.root,
                summed.parent,
                summed.height,
            )
        case "set":
            flooding = set_flooding(part.agent, values, part.hears, diameter)
            all_values = yield from with_measurements(flooding, count_known_values, initial_measurements)
            return ConsensusAgentResult(
                primitive, exact_sum(all_values), agents, diameter, diameter, True, True
            )
        case "trimmed":
            averaged: AverageResult = yield from _run_trimmed_averaging(
                part, values[0], diameter, initial_measurements
            )
        case _:
            bounds = yield from agree_on_input_range(part, diameter)
            averaging = AveragingFactory(part)
            averaged = yield from together(
                lambda resume: averaging.run_averaging(agents, diameter, bounds, resume),
                lambda resume: averaging.create_stopping_rule(diameter, bounds, resume),
            )
    return build_agent_result(primitive, averaged, agents, diameter)


def _sum_masked(config: AgentConfig, values: tuple[float, ...]) -> Generator[Say, Heard, ConvergecastResult]:
    """Do what ``tree_sum`` does, with a masked aggregation after the election."""
    import numpy as np

    from vicinal.node.consensus._masked_tree import elect_masked_tree
    from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree

    tree = yield from elect_masked_tree(config)
    (total,), _ = yield from aggregate_over_tree(tree, TreeAggregation([np.array(values)]))
    return replace(tree, total=tuple(total.tolist()), rounds=tree.rounds + 2 * tree.depth)


class AveragingFactory:
    """A factory for one agent's averaging protocol and stopping rule, which share one stall detector. If
    the stopping tolerance is relative, both take the range of all agents' inputs into account.
    """

    def __init__(self, config: AgentConfig) -> None:
        self._config = config
        self._monitor = StallMonitor(enabled="detect_stall" in config.contract["stopping"], proved=True)

    def run_averaging(self, agents: int, diameter: int, bounds: InputRange, resume: Any) -> Protocol:
        """Run the averaging protocol, and pass each estimate to the stall detector. If ``bounds`` gives the
        range of all agents' inputs, first subtract its midpoint from this agent's input.
        """
        schedule = tolerance_schedule(self._config, bounds, diameter)
        protocol = create_averaging_protocol(
            centre_on_input_range(self._config, bounds), agents, diameter, resume, schedule
        )
        try:
            say = next(protocol)
            while True:
                self._monitor.position = ()
                if say.record and (offset := say.record.get("estimate")) is not None:
                    self._monitor.position = (offset,)
                    if bounds:
                        say.record = {**say.record, "estimate": undo_centring(offset, bounds)}
                say = protocol.send((yield say))
        except StopIteration as end:
            result: AverageResult = end.value
        estimate = None if result.estimate is None else undo_centring(result.estimate, bounds)
        # Averages stall only at the level of rounding, which is all that a schedule asks for.
        stalled = None if schedule else self._monitor.progress.stalled
        return replace(result, estimate=estimate, agreed=result.agreed and not stalled, stalled=stalled)

    def create_stopping_rule(
        self, diameter: int, bounds: InputRange, resume: object, *, in_transit: bool = False
    ) -> Protocol:
        """Return the stopping rule, extended by stall detection."""
        config = centre_on_input_range(self._config, bounds)
        schedule = tolerance_schedule(self._config, bounds, diameter)
        tolerance = (lambda: schedule(self._monitor.progress.rounds)) if schedule else None
        return self._monitor.add_stall_detection(
            lambda state: create_stopping_rule(config, diameter, state, tolerance, in_transit=in_transit),
            diameter,
            resume,
        )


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


def algorithm_and_input(part: AgentConfig) -> tuple[str, tuple[float, ...]]:
    """Return the name of the configured consensus algorithm and the numbers that this agent contributes to
    it.

    Raises:
        ValueError: if the primitive is unknown or cannot take these values.
    """
    primitive = part.contract["primitive"]
    if primitive not in EXACT_ALGORITHMS + AVERAGING_ALGORITHMS:
        raise ValueError(
            f"unknown primitive {primitive!r}; "
            f"expected one of {', '.join(EXACT_ALGORITHMS + AVERAGING_ALGORITHMS)}"
        )
    if part.utility["family"] != "value":
        raise ValueError(f"expected a utility of family 'value', got {part.utility['family']!r}")
    values = tuple(float(v) for v in part.utility["value"])
    if primitive == "trimmed" and len(values) != 1:
        raise ValueError(f"{primitive} averages one number per agent, got {len(values)}")
    return primitive, values


def create_averaging_protocol(
    part: AgentConfig, agents: int, diameter: int, resume: Any, schedule: Callable[[int], float] | None = None
) -> Protocol:
    """Return the configured averaging protocol: ratio consensus, Metropolis averaging or flow updating. Run
    it together with a stopping rule. A ``schedule`` replaces the tolerance of the rules.
    """
    rules, hears = part.contract, part.hears
    (x,), stopping = part.utility["value"], rules["stopping"]
    limit, initial_measurements = stopping.get("max_rounds"), graph_size_measurements(agents, diameter)
    # The ``counters`` stopping rule compares only neighbours' estimates, whose differences add up along a
    # path. Divide the tolerance by the diameter so that it holds between any two agents.
    hops = max(1, diameter)
    local: Tolerance | None = None
    if stopping_rule_name(part) == "counters":
        local = (lambda rounds: schedule(rounds) / hops) if schedule else float(stopping["tolerance"]) / hops
    match rules["primitive"]:
        case "ratio":
            return ratio(x, hears, 1.0, local, limit, initial_measurements, resume)
        case "metropolis":
            return metropolis(x, hears, rules.get("rho"), local, limit, initial_measurements, resume)
        case _:
            return flow_updating(x, hears, local, limit, initial_measurements, resume)


def create_stopping_rule(
    part: AgentConfig,
    diameter: int,
    resume: Any,
    tolerance: Callable[[], float] | None = None,
    *,
    in_transit: bool = False,
) -> Protocol:
    """Return the protocol that decides when averaging stops.

    For the ``windows`` rule, ``tolerance`` replaces the tolerance of the rules, and ``in_transit`` selects
    the variant that accounts for mass in transit.

    Raises:
        ValueError: for an unknown rule.
    """
    if stopping_rule_name(part) == "windows":
        rule = asynchronous_windows if in_transit else windows
        return rule(diameter, tolerance or float(part.contract["stopping"]["tolerance"]), resume)
    return counters(diameter, resume)


def stopping_rule_name(part: AgentConfig) -> str:
    """Return the name of the stopping rule, or raise ValueError if it is unknown."""
    rule = part.contract["stopping"].get("rule", "windows")
    if rule not in ("windows", "counters"):
        raise ValueError(f"unknown stopping rule {rule!r}; expected windows or counters")
    return str(rule)


def graph_size_measurements(agents: int, diameter: int) -> dict[str, float]:
    """Return the number of agents and the diameter as measurements, to be recorded with the first round."""
    return {"N": float(agents), "diameter": float(diameter)}


def build_agent_result(
    primitive: str, averaged: AverageResult, agents: int, diameter: int, stopped: int | None = None
) -> ConsensusAgentResult:
    """Convert an averaging result into the agent's final result."""
    value = () if averaged.estimate is None else (averaged.estimate,)
    return ConsensusAgentResult(
        primitive,
        value,
        agents,
        diameter,
        averaged.rounds,
        False,
        averaged.agreed,
        stopped=stopped,
        stalled=averaged.stalled,
    )


def _run_trimmed_averaging(
    config: AgentConfig, x: float, diameter: int, initial_measurements: dict[str, float]
) -> Protocol:
    limit = config.contract.get("stopping", {}).get("max_rounds")
    if limit is None:
        # Require a fixed number of rounds, because a Byzantine agent could delay or trigger any stopping rule
        # that relies on the agents' messages.
        raise ValueError("trimmed averaging stops after stopping.max_rounds, which is missing")
    max_byzantine = int(config.contract["f"])
    yield from verify_minimum_degree(config.agent, config.hears, max_byzantine, diameter)
    averaged: AverageResult = yield from trimmed(x, max_byzantine, None, limit, initial_measurements)
    return AverageResult(averaged.estimate, averaged.rounds, True)
