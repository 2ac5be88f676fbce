"""Metropolis averaging of short arrays on a fixed graph, vectorised over a group of agents.

It has the messages and the bits of ``ArrayAverage``, also with weights and acceleration.
"""

from collections.abc import Generator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

import numpy as np

from vicinal.node.consensus._gossip.acceleration import create_accelerator
from vicinal.node.consensus._gossip.accuracy import (
    MAX_RECORDED_COORDINATES,
    MIN_WEIGHT,
    InputScaling,
    estimate_measurements,
    ignores_relays,
    input_range_validator,
    own_input_range,
    select_input_range,
)
from vicinal.node.consensus._gossip.mixers import MetropolisMixer
from vicinal.node.consensus._primitives.result import (
    ConsensusAgentResult,
    ResultWithoutRelays,
    graph_size_measurements,
)
from vicinal.node.consensus._runs.array_average import (
    create_spread_test,
    initial_mass,
    message_validator,
    needs_array_averaging,
)
from vicinal.node.consensus._vectorised.flooding import FloodedMaxima, flood_maxima
from vicinal.node.protocol import Say
from vicinal.node.protocol.block import BlockMessages, MemberMessages

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId
    from vicinal.node.protocol.block import Block, ExternalMessages, MeasureAgents
    from vicinal.node.protocol.numbers import Flags, Matrix, Vector
    from vicinal.node.protocol.segments import IncomingEdges

    # The range of the estimates, as ``point_range`` has it, and the largest and the smallest probe.
    _Ranges = tuple[Vector | None, tuple[float, float]]

_KIND = "metropolis-arrays"


def fits_array_average(config: AgentConfig) -> bool:
    """Return whether ``average_arrays`` covers an agent's run, provided that its graph is fixed."""
    return (
        config.rules["primitive"] == "metropolis"
        and needs_array_averaging(config.rules, config.private)
        and len(config.private["value"]) <= MAX_RECORDED_COORDINATES
    )


def average_arrays(
    configs: Mapping[AgentId, AgentConfig], edges: IncomingEdges, agents: int, diameter: int
) -> Block:
    """Average the members' values, once the size of the graph is known. Return each member's result."""
    first = next(iter(configs.values()))
    inputs = np.array([config.private["value"] for config in configs.values()], np.float64)
    bounds = yield from _flood_input_range(list(configs.values()), edges, inputs, diameter)
    scalings = [InputScaling(*own, bounds) for own in zip(configs.values(), inputs, strict=True)]
    mass = np.array([initial_mass(*own) for own in zip(configs, scalings, strict=True)])
    test = create_spread_test(first, scalings[0], bounds, agents, diameter)
    chebyshev = create_accelerator(first.rules, mass)
    mixer = _VectorisedMixer(edges, mass.shape[1])
    estimates = _Estimates(inputs, scalings[0], mass)
    accepts_mass = MetropolisMixer(mass[0]).accepts
    accepts = message_validator(accepts_mass, inputs.shape[1])
    length, limit = max(1, diameter), first.rules["stopping"].get("max_rounds")
    rounds = 0

    def build_message(k: int) -> Say:
        extra = estimates.residual_of(k) if rounds else graph_size_measurements(agents, diameter)
        return Say(
            ((int(edges.sizes[k]), mass[k]), *window.message_of(k)),
            kind=_KIND,
            accepts=accepts,
            accepts_direct=accepts_mass,
            record={**extra, **estimate_measurements(estimates.values[k])},
        )

    says = MemberMessages(edges.members, build_message)
    while not test.ended and rounds != limit:
        if rounds % length == 0:
            tested, window = estimates.values, _Window(edges, estimates, mass[:, -1])
        outside = yield BlockMessages(_KIND, says, _measure=estimates.defer_measuring() if rounds else None)
        bodies = [outside[j].body for j in edges.outside]
        mixed = mixer.mix(mass, [body[0] for body in bodies])
        mass = chebyshev.extrapolate(mass, mixed) if chebyshev else mixed
        window.process_round([body[1:] for body in bodies])
        estimates.update(mass)
        rounds += 1
        if rounds % length == 0:
            estimate_range, (high, low) = window.finish()
            test.check_convergence(estimate_range)
            if chebyshev:
                chebyshev.update_eigenvalue_estimate(high - low, length)
    *_, converged, stalled = test.state
    result_type = ResultWithoutRelays if ignores_relays(bounds) else ConsensusAgentResult
    return {
        i: result_type("metropolis", tuple(mean), agents, diameter, rounds, False, converged, stalled=stalled)
        for i, mean in zip(configs, (tested if test.ended else estimates.values).tolist(), strict=True)
    }


def _flood_input_range(
    configs: Sequence[AgentConfig], edges: IncomingEdges, inputs: Matrix, diameter: int
) -> Generator[BlockMessages, ExternalMessages, Vector]:
    """Find the range of all inputs, with the messages and the result of ``flood_input_range``."""
    width = inputs.shape[1] + 1

    def to_row(bounds: Vector) -> Vector:
        """Flatten a message to its number of rows and four rows. A single range is repeated."""
        return np.append(len(bounds), np.resize(bounds, 4 * width))

    def to_bounds(row: Vector) -> Vector:
        return row[1:].reshape(4, width)[: int(row[0])]

    own = np.array([to_row(own_input_range(*each)) for each in zip(configs, inputs, strict=True)])
    accepts = input_range_validator(inputs.shape[1])
    row = yield from flood_maxima(
        edges, own, diameter, kind="range", accepts=accepts, to_body=to_bounds, to_row=to_row
    )
    return select_input_range(to_bounds(row))


class _Estimates:
    """The members' estimates of the mean. A member that holds no weight has none, and keeps its values.

    Attributes:
        values: the latest estimates in the unit of the inputs, with one row for each member.
        scaled: the same on the scale of ``InputScaling``. The rows of members without an estimate are void.
        has_estimate: whether each member has one.
    """

    scaled: Matrix
    has_estimate: Flags

    def __init__(self, inputs: Matrix, scaling: InputScaling, mass: Matrix) -> None:
        self.values = self._previous = inputs
        self._scaling = scaling
        self._names = tuple(estimate_measurements(inputs[0]))
        self._divide_by_weights(mass)

    def update(self, mass: Matrix) -> None:
        """Compute the estimates after a round. The earlier arrays stay as they are."""
        self._divide_by_weights(mass)
        self._previous, self.values = self.values, self._scaling.to_input_units(self.scaled)
        if not self._is_complete:
            self.values[~self.has_estimate] = self._previous[~self.has_estimate]

    def residual_of(self, k: int) -> dict[str, float]:
        """Return the k-th member's latest change as a measurement, if it has an estimate."""
        if not self.has_estimate[k]:
            return {}
        return {"residual": float(np.abs(self.values[k] - self._previous[k]).max())}

    def defer_measuring(self) -> MeasureAgents | None:
        """Return a function for this round's measurements, or None if some member lacks a residual."""
        return partial(self._measure, self.values, self._previous) if self._is_complete else None

    def _measure(self, values: Matrix, previous: Matrix) -> dict[str, Vector]:
        columns = dict(zip(self._names, values.T, strict=True))
        return {"residual": np.abs(values - previous).max(axis=1), **columns}

    def _divide_by_weights(self, mass: Matrix) -> None:
        weights = mass[:, -2]
        self.has_estimate = weights > MIN_WEIGHT
        self._is_complete = bool(self.has_estimate.all())
        if not self._is_complete:
            weights = np.where(self.has_estimate, weights, 1.0)
        self.scaled = mass[:, :-2] / weights[:, None]


class _Window:
    """The flooding of the range of the estimates and of the probes, as they were when a window began.

    Infinite ends stand for the range None, which says that some agent had no estimate.
    """

    def __init__(self, edges: IncomingEdges, estimates: _Estimates, probes: Vector) -> None:
        ends = np.hstack((estimates.scaled, -estimates.scaled))
        ends[~estimates.has_estimate] = np.inf
        self._no_range = np.full(ends.shape[1], np.inf)
        self._maxima = FloodedMaxima(edges, np.column_stack((ends, probes, -probes)))

    def message_of(self, k: int) -> _Ranges:
        """Return the ranges that the k-th member has seen."""
        return self._to_ranges(self._maxima.seen_by(k))

    def process_round(self, messages: Sequence[_Ranges]) -> None:
        """Process one round. ``messages`` holds the ranges of each of ``edges.outside``."""
        self._maxima.process_round(
            [
                np.append(self._no_range if ends is None else ends, (high, -low))
                for ends, (high, low) in messages
            ]
        )

    def finish(self) -> _Ranges:
        """Return the ranges over all agents, at the end of the window."""
        return self._to_ranges(self._maxima.finish()[0])

    @staticmethod
    def _to_ranges(row: Vector) -> _Ranges:
        ends = None if row[0] == np.inf else row[:-2].reshape(2, -1)
        return ends, (float(row[-2]), -float(row[-1]))


class _VectorisedMixer:
    """``MetropolisMixer`` on a fixed graph, for a matrix with a row of ``width`` numbers for each member."""

    def __init__(self, edges: IncomingEdges, width: int) -> None:
        self._edges = edges
        self._width = width
        # NumPy is several times faster with flat indices than with whole rows.
        self._owner = (edges.owner[:, None] * width + np.arange(width)).ravel()
        self._speaker = (edges.speaker[:, None] * width + np.arange(width)).ravel()
        self._divisors: Vector | None = None

    def mix(self, mass: Matrix, messages: Sequence[tuple[int, Vector]]) -> Matrix:
        """Return the next matrix. ``messages`` holds the degree and the mass of each of ``edges.outside``."""
        if self._divisors is None:
            edges = self._edges
            others = edges.gather_sender_values(edges.sizes.astype(float), [degree for degree, _ in messages])
            self._divisors = (1.0 + np.maximum(edges.sizes[edges.owner], others)).repeat(self._width)
        sent = np.append(mass, [row for _, row in messages]) if messages else mass
        mixed = mass.flatten()
        np.add.at(mixed, self._owner, (sent.take(self._speaker) - mass.take(self._owner)) / self._divisors)
        return mixed.reshape(mass.shape)
