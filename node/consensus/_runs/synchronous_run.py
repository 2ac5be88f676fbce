"""Run a consensus algorithm (a *primitive*) from start to end. The agents discover the graph's size, compute
the result and stop in the same round.
"""

import math
from collections.abc import Callable, Generator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus._primitives.catalogue import FINITE_ALGORITHMS, PRIMITIVES, SCALAR_AVERAGES
from vicinal.node.consensus._primitives.declaration import ScalarOptions
from vicinal.node.consensus._primitives.finite import with_measurements
from vicinal.node.consensus._primitives.result import (
    ConsensusAgentResult,
    ResultWithoutRelays,
    build_agent_result,
    graph_size_measurements,
)
from vicinal.node.consensus._runs.array_average import ArrayAverage, needs_array_averaging
from vicinal.node.consensus._runs.relative_tolerance import (
    InputRange,
    agree_on_input_range,
    centre_on_input_range,
    tolerance_schedule,
    undo_centring,
)
from vicinal.node.consensus._stall_detection import StallMonitor
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.diameter import confirm_diameter
from vicinal.node.consensus.survey import survey
from vicinal.node.consensus.windows import asynchronous_windows, windows
from vicinal.node.protocol import AgentConfig, Heard, Protocol, Say, together

if TYPE_CHECKING:
    from vicinal.node.consensus.average import AverageResult, Tolerance


def run_consensus(config: AgentConfig) -> Generator[Say, Heard, ConsensusAgentResult]:
    """Run one agent's part of the consensus algorithm named in the run's shared rules, in synchronous rounds.

    The rules hold ``primitive`` (a key of ``PRIMITIVES``), ``rho`` for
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
    rules = config.rules
    primitive, _ = algorithm_and_input(config)
    if "diameter" in rules:
        diameter = int(rules["diameter"])
        agents = yield from confirm_diameter(config.agent, diameter)
    else:
        discovery: Protocol = survey(config.agent)
        if primitive == "diameter":
            discovery = with_measurements(discovery, lambda say: {"estimate": float(say.body[1])})
        routes = yield from discovery
        agents, diameter = len(routes.agents), routes.diameter
    return (yield from run_after_discovery(config, agents, diameter))


def run_after_discovery(
    config: AgentConfig, agents: int, diameter: int
) -> Generator[Say, Heard, ConsensusAgentResult]:
    """Run the configured consensus algorithm, once the number of agents and the graph's diameter
    are known.
    """
    primitive, values = algorithm_and_input(config)
    if primitive in FINITE_ALGORITHMS:
        return (yield from FINITE_ALGORITHMS[primitive].run(config, values, agents, diameter))
    if needs_array_averaging(config.rules, config.private):
        arrays = ArrayAverage(config, agents, diameter, graph_size_measurements(agents, diameter))
        yield from arrays.run()
        mean = tuple(arrays.values.tolist())
        result_type = ResultWithoutRelays if arrays.ignored_relays else ConsensusAgentResult
        return result_type(
            primitive, mean, agents, diameter, arrays.rounds, False, arrays.converged, stalled=arrays.stalled
        )
    bounds = yield from agree_on_input_range(config, diameter)
    averaging = AveragingFactory(config)
    averaged = yield from together(
        lambda resume: averaging.run_averaging(agents, diameter, bounds, resume),
        lambda resume: averaging.create_stopping_rule(diameter, bounds, resume),
    )
    return build_agent_result(primitive, averaged, agents, diameter)


class AveragingFactory:
    """A factory for one agent's averaging protocol and stopping rule, which share one stall detector. If
    the stopping tolerance is relative, both take the range of all agents' inputs into account.
    """

    def __init__(self, config: AgentConfig) -> None:
        self._config = config
        self._monitor = StallMonitor(enabled="detect_stall" in config.rules["stopping"], proved=True)

    @property
    def _own_offset(self) -> float:
        """The centred estimate that the agent has last sent, or NaN."""
        return next(iter(self._monitor.position), math.nan)

    def run_averaging(self, agents: int, diameter: int, bounds: InputRange, resume: Any) -> Protocol:
        """Run the averaging protocol, and pass each estimate to the stall detector. If ``bounds`` gives the
        range of all agents' inputs, first subtract its midpoint from this agent's input.
        """
        schedule = tolerance_schedule(self._config, bounds, diameter)
        own_schedule = (lambda rounds: float(schedule(rounds, self._own_offset))) if schedule else None
        protocol = create_averaging_protocol(
            centre_on_input_range(self._config, bounds), agents, diameter, resume, own_schedule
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
        tolerance = (lambda high: float(schedule(self._monitor.progress.rounds, high))) if schedule else None
        return self._monitor.add_stall_detection(
            lambda state: create_stopping_rule(config, diameter, state, tolerance, in_transit=in_transit),
            diameter,
            resume,
        )


def algorithm_and_input(config: AgentConfig) -> tuple[str, tuple[float, ...]]:
    """Return the name of the configured consensus algorithm and the numbers that this agent contributes to
    it.

    Raises:
        ValueError: if the primitive is unknown or cannot take these values.
    """
    primitive = config.rules["primitive"]
    if primitive not in PRIMITIVES:
        raise ValueError(f"unknown primitive {primitive!r}; expected one of {', '.join(PRIMITIVES)}")
    if config.private["family"] != "value":
        raise ValueError(f"expected a utility of family 'value', got {config.private['family']!r}")
    values = tuple(float(v) for v in config.private["value"])
    if primitive == "trimmed" and len(values) != 1:
        raise ValueError(f"{primitive} averages one number per agent, got {len(values)}")
    return primitive, values


def create_averaging_protocol(
    config: AgentConfig, agents: int, diameter: int, resume: Any, schedule: Callable[[int], float] | None
) -> Protocol:
    """Return the configured averaging protocol for one number. Run it together with a stopping rule.
    A ``schedule`` replaces the tolerance of the rules.
    """
    rules = config.rules
    (x,), stopping = config.private["value"], rules["stopping"]
    limit, initial_measurements = stopping.get("max_rounds"), graph_size_measurements(agents, diameter)
    # The ``counters`` stopping rule compares only neighbours' estimates, whose differences add up along a
    # path. Divide the tolerance by the diameter so that it holds between any two agents.
    hops = max(1, diameter)
    local: Tolerance | None = None
    if stopping_rule_name(config) == "counters":
        local = (lambda rounds: schedule(rounds) / hops) if schedule else float(stopping["tolerance"]) / hops
    options = ScalarOptions(local, limit, initial_measurements, resume)
    return SCALAR_AVERAGES[rules["primitive"]].create(config, x, options)


def create_stopping_rule(
    config: AgentConfig,
    diameter: int,
    resume: Any,
    tolerance: Callable[[float], float] | None = None,
    *,
    in_transit: bool = False,
) -> Protocol:
    """Return the protocol that decides when averaging stops.

    For the ``windows`` rule, ``tolerance`` replaces the tolerance of the rules, and ``in_transit`` selects
    the variant that accounts for mass in transit.

    Raises:
        ValueError: for an unknown rule.
    """
    if stopping_rule_name(config) == "windows":
        rule = asynchronous_windows if in_transit else windows
        return rule(diameter, tolerance or float(config.rules["stopping"]["tolerance"]), resume)
    return counters(diameter, resume)


def stopping_rule_name(config: AgentConfig) -> str:
    """Return the name of the stopping rule, or raise ValueError if it is unknown."""
    rule = config.rules["stopping"].get("rule", "windows")
    if rule not in ("windows", "counters"):
        raise ValueError(f"unknown stopping rule {rule!r}; expected windows or counters")
    return str(rule)
