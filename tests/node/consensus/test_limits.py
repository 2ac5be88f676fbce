"""Try the limits of the gossip protocols' inputs and messages from both sides."""

import math

import numpy as np
import pytest

from vicinal.node.consensus._gossip.mixers import array_validator
from vicinal.node.consensus.average import MAX_INPUT_MAGNITUDE, MAX_PLAUSIBLE_MAGNITUDE, validate_input
from vicinal.node.consensus.counters import NEVER, is_counter_message
from vicinal.node.consensus.flow import is_flow_message
from vicinal.node.consensus.metropolis import is_degree
from vicinal.node.consensus.sealed import sealed
from vicinal.node.consensus.windows import is_range_message

HUGE = MAX_PLAUSIBLE_MAGNITUDE
TOO_HUGE = math.nextafter(HUGE, math.inf)


@pytest.mark.parametrize(
    ("accepts", "valid", "invalid"),
    [
        (is_degree, [1, 2**31 - 1], [0, 2**31, 1.0, True, None]),
        (
            is_counter_message,
            [(0, 0), (NEVER, NEVER)],
            [(-1, 0), (0, -1), (NEVER + 1, 0), (0, NEVER + 1), (0.0, 0), (0, 0.0), (0,)],
        ),
        (
            is_flow_message,
            [(0, HUGE), (2**62 - 1, -HUGE)],
            [(-1, 0.0), (2**62, 0.0), (0, TOO_HUGE), (0, -TOO_HUGE), (0.0, 0.0), (0, 0), (0, 0.0, 0), None],
        ),
        (is_range_message, [(), (1.0, 1.0)], [(1.0, 1.01), (1, 1.0), (1.0, 1), (1.0,), None]),
        (
            array_validator(2),
            [np.array([HUGE, -HUGE])],
            [np.array([0.0, -TOO_HUGE]), np.zeros(3), np.zeros((2, 1)), (0.0, 0.0)],
        ),
    ],
    ids=["degree", "counters", "flow", "range", "array"],
)
def test_a_validator_accepts_its_limits_and_nothing_beyond(accepts, valid, invalid):
    assert not [body for body in valid if not accepts(body, "a")]
    assert not [body for body in invalid if accepts(body, "a")]


@pytest.mark.parametrize("x", [MAX_INPUT_MAGNITUDE, -MAX_INPUT_MAGNITUDE])
def test_an_input_may_be_as_large_as_the_limit(x):
    assert validate_input(x) == x
    with pytest.raises(ValueError, match="averaged"):
        validate_input(math.nextafter(x, 2 * x))


def test_every_part_of_a_committed_value_must_be_plain():
    assert next(sealed("a", (1, (2.0, None)), ["a", "b"], 1, "secret", "context")).kind == "sealing"
    with pytest.raises(TypeError):
        next(sealed("a", (1, (2.0, {})), ["a", "b"], 1, "secret", "context"))
