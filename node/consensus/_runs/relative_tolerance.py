"""Support for a relative stopping tolerance in averaging, which is the default. The tolerance is then a
fraction of the range of all agents' inputs.

Agents flood the smallest and the largest input, and average their offsets from the middle of that range.
Rounding errors then scale with the range too, even for inputs such as timestamps. They do the same for a
stated tolerance if their private inputs have the key ``centred``.

As far as rounding allows, agents also aim for the same number as an absolute tolerance, and for three digits
of the mean itself; see ``tolerance_schedule``.
"""

import math
import sys
from collections.abc import Callable, Generator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.consensus._gossip.accuracy import OWN_ACCURACY, SPREAD_ROUNDING_TOLERANCE
from vicinal.node.consensus.average import validate_input
from vicinal.node.consensus.extremes import maximum
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Heard, Say
    from vicinal.node.protocol.numbers import Vector


# The smallest and the largest input of all agents. The tuple is empty unless ``needs_input_range``.
type InputRange = tuple[float, ...]
# After t rounds, rounding is taken to account for a spread of (t / this)^2 machine epsilons of the range. The
# noise in running sums grows only linearly with t, so this allowance eventually exceeds it.
ROUNDING_ALLOWANCE_ROUNDS = 32
# The assumed number of ticks in one round of an asynchronous stopping rule.
TICKS_PER_ROUND = 8
# Agents refine a mean at most to this fraction of the range. It is half of what the judge takes for rounding.
_FINEST_SPREAD = 2.5e-14
# A function of the completed rounds and of one or several centred estimates, which are NaN if unknown.
type ToleranceSchedule = Callable[[int, Any], Any]


def needs_input_range(rules: Mapping[str, Any], private: Mapping[str, Any]) -> bool:
    """Return whether agents that average one number first centre their inputs."""
    return bool(rules["stopping"].get("relative") or "centred" in private)


def agree_on_input_range(config: AgentConfig, diameter: int) -> Generator[Say, Heard, InputRange]:
    """Find the smallest and largest input of all agents by flooding for ``diameter`` rounds. If the range is
    not needed, return an empty tuple at once.
    """
    if not needs_input_range(config.rules, config.private):
        return ()
    x = validate_input(config.private["value"][0])
    negated, high = yield from maximum((-x, x), diameter)
    return -negated, high


def centre_on_input_range(config: AgentConfig, bounds: InputRange) -> AgentConfig:
    """Adapt an agent's configuration to ``bounds``, the range of all agents' inputs.

    The result has the midpoint of the range subtracted from the input, and the relative tolerance converted
    to an absolute one. Empty ``bounds`` leave the configuration unchanged.
    """
    if not bounds:
        return config
    low, high = bounds
    (x,) = config.private["value"]
    stopping = config.rules["stopping"]
    if "centred" not in config.private:
        tolerance = stopping["tolerance"] * (high - low)
    else:
        # Leave room for the rounding of ``undo_centring``. If there is none, be as exact as a default run.
        room = stopping["tolerance"] - 2.0 * math.ulp(max(-low, high))
        tolerance = min(stopping["tolerance"], max(room, DEFAULT_TOLERANCE * min(1.0, high - low)))
    absolute = {**stopping, "tolerance": tolerance, "relative": False}
    return replace(
        config,
        private={**config.private, "value": [x - 0.5 * (low + high)]},
        rules={**config.rules, "stopping": absolute},
    )


def tolerance_schedule(config: AgentConfig, bounds: InputRange, diameter: int) -> ToleranceSchedule | None:
    """Return the absolute tolerance in force, or None if that of ``centre_on_input_range`` always applies.

    A range above 1 makes the relative tolerance looser than the absolute one, and inputs that nearly cancel
    make it too loose for their mean. The schedule starts at the finer tolerance, and rises with the rounding
    errors. It never exceeds the relative tolerance, and takes that value in time for the agents to stop
    before ``max_rounds``.
    """
    if not bounds or "centred" in config.private:
        return None
    low, high = bounds
    width = high - low
    absolute = float(config.rules["stopping"]["tolerance"])
    relative = absolute * width
    if width <= 1.0 and relative <= OWN_ACCURACY * max(low, -high, 0.0):
        return None

    def tolerance(rounds: int, offset: Any) -> Any:
        by_range = max(absolute, width * _allow_for_rounding(config, rounds, diameter))
        size = abs(undo_centring(offset, bounds))
        by_size = np.maximum(OWN_ACCURACY * size, width * find_finest_spread(config, rounds, diameter))
        return np.fmin(min(relative, by_range), by_size)

    return tolerance


def find_finest_spread(config: AgentConfig, rounds: int, diameter: int) -> float:
    """Return the fraction of the range at which agents stop refining a mean that is nearly zero."""
    allowance = _allow_for_rounding(config, rounds, diameter)
    if allowance >= 1.0:
        return allowance
    return min(max(allowance, _FINEST_SPREAD), SPREAD_ROUNDING_TOLERANCE)


def _allow_for_rounding(config: AgentConfig, rounds: int, diameter: int) -> float:
    """Return the fraction of the range that rounding may explain, or all of it at the last chance."""
    steps = rounds * TICKS_PER_ROUND if config.free else rounds
    if steps >= find_last_chance(config.rules["stopping"], diameter):
        return 1.0
    return sys.float_info.epsilon * (steps / ROUNDING_ALLOWANCE_ROUNDS) ** 2


def find_last_chance(stopping: Mapping[str, Any], diameter: int) -> int:
    """Return the round from which agents settle for the relative tolerance, to stop before ``max_rounds``."""
    return int(stopping.get("max_rounds", sys.maxsize)) - 2 * diameter - 3


def undo_centring[Estimate: (float, "Vector")](offset: Estimate, bounds: InputRange) -> Estimate:
    """Undo ``centre_on_input_range``: add the midpoint of the input range, if there is one, back to an
    estimate.
    """
    return offset + 0.5 * (bounds[0] + bounds[1]) if bounds else offset
