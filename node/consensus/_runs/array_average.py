"""Weighted averages of arrays, computed in synchronous rounds.

Mass is conserved, so whenever all agents hold positive weight, the mean lies between the smallest and the
largest estimate. Agents flood that range over the whole topology in windows of D rounds, and return the
estimates that passed the test. Stopping is therefore sound for any schedule and any acceleration.
"""

from collections.abc import Generator, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.consensus._gossip.acceleration import create_accelerator
from vicinal.node.consensus._gossip.accuracy import (
    COORDINATES_PER_BLOCK,
    InputScaling,
    SpreadTest,
    estimate_measurements,
    flood_input_range,
    ignores_relays,
    merge_ranges,
    point_range,
)
from vicinal.node.consensus._gossip.edge_schedule import SCHEDULE_KEYS, EdgeSchedule, uniform_from_key
from vicinal.node.consensus._gossip.mixers import array_validator
from vicinal.node.consensus._primitives.catalogue import GOSSIP_AVERAGES, SCALAR_AVERAGES
from vicinal.node.consensus._runs.relative_tolerance import find_finest_spread, tolerance_schedule
from vicinal.node.protocol import Say, shapes

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId, Heard
    from vicinal.node.protocol.numbers import Vector


def needs_array_averaging(rules: Mapping[str, Any], private: Mapping[str, Any]) -> bool:
    """Return whether a run needs the general averaging code of this module. That is the case for averages
    with vectors, weights, acceleration, or a directed or time-varying graph, and for those that have no
    scalar protocol.
    """
    return rules["primitive"] in GOSSIP_AVERAGES and (
        rules["primitive"] not in SCALAR_AVERAGES
        or len(private["value"]) > 1
        or any(key in private for key in ("weight", "directed"))
        or any(key in rules for key in ("accelerate", *SCHEDULE_KEYS))
    )


def initial_mass(agent: AgentId, scaling: InputScaling) -> Vector:
    """Return an agent's weighted values, its weight, and the probe by which acceleration adapts."""
    return np.append(scaling.mass, uniform_from_key("probe", agent) - 0.5)


def create_spread_test(
    config: AgentConfig, scaling: InputScaling, bounds: Vector, agents: int, diameter: int
) -> SpreadTest:
    """Return the stopping test of a run in rounds, given the flooded range ``bounds`` of the inputs.

    An accelerated average of single numbers follows ``tolerance_schedule``, as the scalar protocols do.
    """
    rules, low, high = config.rules, -float(bounds[-1, 0]), float(bounds[-2, 0])
    has_aim = (
        "accelerate" in rules and rules["stopping"].get("relative") and len(config.private["value"]) == 1
    )
    schedule = tolerance_schedule(config, (low, high), diameter) if has_aim else None
    length = max(1, diameter)
    return SpreadTest(
        config,
        scaling,
        agents,
        aim=(lambda windows: schedule(windows * length, np.nan) / (high - low)) if schedule else None,
        finest=lambda windows: find_finest_spread(config, windows * length, diameter),
    )


def message_validator(accepts_mass: shapes.Shape, size: int) -> shapes.Shape:
    """Return the validator for a broadcast: a mass, the range of the estimates and that of the probes."""
    return shapes.row(accepts_mass, shapes.optional(array_validator(2, size)), shapes.reals(2))


class ArrayAverage:
    """One agent's averaging run. A long vector is split into blocks of coordinates, which are averaged in
    turn.

    Attributes:
        values: the current estimate.
        rounds: the averaging rounds of all blocks.
        converged: whether every block met the tolerance.
        stalled: the reason for a stall, or None.
        ignored_relays: whether any block was scaled by the range without the relays.
    """

    def __init__(
        self, config: AgentConfig, agents: int, diameter: int, initial_measurements: Mapping[str, float]
    ) -> None:
        self._config = config
        self._agents = agents
        self._diameter = diameter
        self._initial_measurements = initial_measurements
        self.values = np.array(config.private["value"], dtype=np.float64)
        self.rounds, self.converged = 0, True
        self.stalled: str | None = None
        self.ignored_relays = False

    def run(self) -> Generator[Say, Heard]:
        """Average the whole vector with the other agents, ``COORDINATES_PER_BLOCK`` coordinates at a time."""
        for start in range(0, len(self.values), COORDINATES_PER_BLOCK):
            block = self.values[start : start + COORDINATES_PER_BLOCK]
            bounds = yield from flood_input_range(self._config, block, self._diameter)
            self.ignored_relays |= ignores_relays(bounds)
            scaling = InputScaling(self._config, block, bounds)
            test = create_spread_test(self._config, scaling, bounds, self._agents, self._diameter)
            yield from self._average_block(block, scaling, test)
            *_, converged, stalled = test.state
            self.converged, self.stalled = self.converged and converged, self.stalled or stalled

    def _average_block(self, block: Vector, scaling: InputScaling, test: SpreadTest) -> Generator[Say, Heard]:
        """Overwrite ``block``, a slice of this agent's vector, with its average over all agents."""
        rules = self._config.rules
        schedule = EdgeSchedule(self._config)
        length = max(1, self._diameter)
        mixer = GOSSIP_AVERAGES[rules["primitive"]].mixer(initial_mass(self._config.agent, scaling))
        chebyshev = create_accelerator(rules, mixer.mass)
        broadcasts = mixer.broadcasts and not schedule.varies
        accepts = message_validator(mixer.accepts if broadcasts else shapes.exactly(type(None)), len(block))
        step = 0
        estimate = scaling.scaled_estimate(mixer.mass)
        extra = self._initial_measurements if not self.rounds else {}
        while not test.ended:
            tested, bounds = block.copy(), point_range(estimate)
            high = low = float(mixer.mass[-1])
            for _ in range(length):
                if step == rules["stopping"].get("max_rounds"):
                    return
                before = mixer.mass
                messages = mixer.send(schedule.recipients_in_round(step), step)
                heard = yield Say(
                    (next(iter(messages.values()), None) if broadcasts else None, bounds, (high, low)),
                    to={} if broadcasts else messages,
                    kind=f"{rules['primitive']}-arrays",
                    accepts=accepts,
                    accepts_direct=mixer.accepts,
                    record={**extra, **estimate_measurements(self.values)},
                )
                bodies = heard.messages
                mixer.receive({j: body[0] for j, body in bodies.items()} if broadcasts else heard.direct)
                if chebyshev:
                    mixer.mass = chebyshev.extrapolate(before, mixer.mass)
                bounds = merge_ranges(bounds, (body[1] for body in bodies.values()))
                for _, _, probe in bodies.values():
                    high, low = max(high, probe[0]), min(low, probe[1])
                step = step + 1
                self.rounds = self.rounds + 1
                extra = {}
                if (estimate := scaling.scaled_estimate(mixer.mass)) is not None:
                    restored = scaling.to_input_units(estimate)
                    extra = {"residual": float(np.abs(restored - block).max())}
                    block[:] = restored
            test.check_convergence(bounds)
            if chebyshev:
                chebyshev.update_eigenvalue_estimate(high - low, length)
        block[:] = tested
