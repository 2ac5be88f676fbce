"""Try the limits on the names, the number and the size of an agent's measurements from both sides."""

import math

import numpy as np
import pytest

from vicinal.broker import codec
from vicinal.node.protocol._measuring.long_estimate import LongEstimate, split_long_estimate
from vicinal.node.protocol._measuring.measurement_names import (
    MAX_COLUMNS,
    is_measurement_name,
    select_finite_measurements,
    select_recordable,
)


def entries(name, count):
    return {f"{name}.{k}": 1.0 for k in range(count)}


def test_a_name_has_up_to_64_printable_characters_besides_what_vicinal_adds():
    longest = "x" * 64
    assert all(map(is_measurement_name, ["x", longest, f"{longest}.0", f"initial.{longest}.8191"]))
    assert not any(map(is_measurement_name, ["", "\n", 1, f"{longest}x", f"{longest}.x", f"{longest}.10000"]))


def test_invalid_names_are_left_out_with_a_bounded_number_of_notices():
    notices = {}
    assert select_recordable({"x": 1.0} | dict.fromkeys(range(50), 1.0), notices) == {"x": 1.0}
    assert 0 < len(notices) < 50


def test_the_longest_array_gives_way_to_one_number_too_many():
    notices = {}
    full = entries("long", MAX_COLUMNS - 1) | {"x": 1.0}
    assert len(select_recordable(full, notices)) == MAX_COLUMNS
    assert select_recordable(full | {"y": 2.0}, notices) == {"x": 1.0, "y": 2.0}
    (notice,) = notices
    assert "'long'" in notice
    assert "8,192" in notice


def test_names_may_take_80_bytes_for_each_column():
    notices = {}
    full = {chr(0x20000 + k) * 64: 1.0 for k in range(80 * MAX_COLUMNS // 256)}  # four bytes per character
    assert select_recordable(full | {"x": 1.0}, notices).keys() == full.keys()
    (notice,) = notices
    assert "bytes" in notice


def test_finite_measurements_are_kept_beside_others():
    assert select_finite_measurements("a", {"x": math.nan, "y": 2.0, "z": -math.inf}) == {"y": 2.0}


def test_only_a_long_estimate_is_split_from_the_numbers_and_keeps_its_type():
    estimate = LongEstimate.copy_of(np.ones((2, 3), np.float32), None)
    assert (estimate.vector.shape, estimate.vector.dtype) == ((6,), np.float32)
    assert split_long_estimate({"estimate": estimate, "x": 1.0}) == ({"x": 1.0}, estimate)
    assert split_long_estimate({"estimate": 2.0}) == ({"estimate": 2.0}, None)


@pytest.mark.parametrize(
    ("mib", "numbers", "limit", "advice"),
    [
        (0.99, 0, codec.SIZE_LIMIT, None),
        (0.99, 1000, codec.SIZE_LIMIT, "max_message_mib = 2"),
        (31.5, 0, codec.SIZE_LIMIT, "max_message_mib = 32"),
        (32, 0, codec.SIZE_LIMIT, "at most 32"),
        (0.1, 0, None, "if you give `expected`"),
    ],
)
def test_a_long_estimate_that_cannot_be_sent_is_left_out_with_advice(mib, numbers, limit, advice):
    estimate = LongEstimate("estimate", np.broadcast_to(0.0, int(mib * 2**20 / 8)), limit)
    notices = {}
    assert estimate.fits_beside(tuple(entries("x", numbers)), notices) == (advice is None)
    assert [advice in notice for notice in notices] == ([True] if advice else [])
