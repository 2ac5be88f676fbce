"""Support for a relative stopping tolerance in averaging, which is the default. The tolerance is then a
fraction of the range of all agents' inputs.

Agents flood the smallest and the largest input, and average their offsets from the middle of that range.
Rounding errors then scale with the range too, even for inputs such as timestamps. They do the same for a
stated tolerance if their private inputs have the key ``centred``.

If the range exceeds 1, agents also aim for the same number as an absolute tolerance, as far as rounding
allows; see ``tolerance_schedule``.
"""

import math
import sys
from collections.abc import Callable, Generator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus.average import validate_input
from vicinal.node.consensus.extremes import maximum
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, Heard, Say
    from vicinal.node.protocol.numbers import Vector


# The smallest and the largest input of all agents. The tuple is empty unless ``needs_input_range``.
InputRange = tuple[float, ...]
# After t rounds, rounding is taken to account for a spread of (t / this)^2 machine epsilons of the range. The
# noise in running sums grows only linearly with t, so this allowance eventually exceeds it.
ROUNDING_ALLOWANCE_ROUNDS = 32
# The assumed number of ticks in one round of an asynchronous stopping rule.
TICKS_PER_ROUND = 8


def needs_input_range(rules: Mapping[str, Any], private: Mapping[str, Any]) -> bool:
    """Return whether agents that average one number first centre their inputs."""
    return bool(rules["stopping"].get("relative") or "centred" in private)


def agree_on_input_range(config: AgentConfig, diameter: int) -> Generator[Say, Heard, InputRange]:
    """Find the smallest and largest input of all agents by flooding for ``diameter`` rounds. If the range is
    not needed, return an empty tuple at once.
    """
    if not needs_input_range(config.rules, config.private):
        return ()
    x = validate_input(config.utility["value"][0])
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
    (x,) = config.utility["value"]
    stopping = config.contract["stopping"]
    if "centred" not in config.private:
        tolerance = stopping["tolerance"] * (high - low)
    else:
        # Leave room for the rounding of ``undo_centring``. If there is none, be as exact as a default run.
        room = stopping["tolerance"] - 2.0 * math.ulp(max(-low, high))
        tolerance = min(stopping["tolerance"], max(room, DEFAULT_TOLERANCE * min(1.0, high - low)))
    absolute = {**stopping, "tolerance": tolerance, "relative": False}
    return replace(
        config,
        utility={**config.utility, "value": [x - 0.5 * (low + high)]},
        contract={**config.contract, "stopping": absolute},
    )


def tolerance_schedule(
    config: AgentConfig, bounds: InputRange, diameter: int
) -> Callable[[int], float] | None:
    """Return a function from the number of completed rounds to the absolute tolerance in force, or None if
    the tolerance of ``centre_on_input_range`` applies throughout.

    A range above 1 makes the relative tolerance looser than the absolute one. The schedule starts at the
    absolute tolerance, and rises with the rounding errors. It never exceeds the relative tolerance, and takes
    that value in time for the agents to stop before ``max_rounds``.
    """
    stopping = config.rules["stopping"]
    if not bounds or "centred" in config.private or (width := bounds[1] - bounds[0]) <= 1.0:
        return None
    absolute, relative = float(stopping["tolerance"]), float(stopping["tolerance"]) * width
    last_chance = find_last_chance(stopping, diameter)

    def tolerance(rounds: int) -> float:
        steps = rounds * TICKS_PER_ROUND if config.free else rounds
        rounding = width * sys.float_info.epsilon * (steps / ROUNDING_ALLOWANCE_ROUNDS) ** 2
        return relative if steps >= last_chance else min(relative, max(absolute, rounding))

    return tolerance


def find_last_chance(stopping: Mapping[str, Any], diameter: int) -> int:
    """Return the round from which agents settle for the relative tolerance, to stop before ``max_rounds``."""
    return int(stopping.get("max_rounds", sys.maxsize)) - 2 * diameter - 3


def undo_centring[Estimate: (float, "Vector")](offset: Estimate, bounds: InputRange) -> Estimate:
    """Undo ``centre_on_input_range``: add the midpoint of the input range, if there is one, back to an
    estimate.
    """
    return offset + 0.5 * (bounds[0] + bounds[1]) if bounds else offset
