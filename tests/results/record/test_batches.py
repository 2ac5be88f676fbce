"""Test the decoding of telemetry, with and without long estimates."""

import contextlib
import math

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.results.record.payloads import payload
from vicinal._results.record.measurements.batch import decode_batch
from vicinal._results.record.measurements.estimate_targets import EstimateTargets
from vicinal.broker.codec import Malformed, pack


def test_batch_round_trips_through_the_codec():
    got = decode_batch(payload(last=True), "n1")
    assert (got.agent, got.columns, got.rounds.tolist(), got.last) == (
        "n1",
        ("allocation", "price"),
        [3, 4],
        True,
    )
    assert got.values.tolist() == [[0.0, 1.0], [2.0, 3.0]]
    assert got.value_count == 4


def test_the_last_batch_may_be_empty():
    got = decode_batch(payload(columns=(), rounds=(), last=True), "n1")
    assert got.last
    assert got.value_count == 0


@pytest.mark.parametrize(
    ("wrong", "kind"),
    [
        (b"", "undecodable"),
        (b"\xc1", "undecodable"),
        (b"\x00" * (1 << 20) + b"\x00", "oversized"),
        (pack(None), "header"),
        (pack((1, 2, 3)), "header"),
        (pack((2, 0, 0)), "header"),
        (pack((2, 0, 0, 0, 0, 0, False, "x", np.ones(1), np.ones(1), np.ones((1, 1)))), "header"),
        (payload(rounds=[[1], [2]], times=np.zeros((2, 1))), "shape"),
        (payload(times=np.array([1.0, math.inf])), "not-finite"),
        (payload(version=1), "header"),
        (payload(epoch=-1), "header"),
        (payload(origin=2**63), "header"),
        (payload(first=1.0), "header"),
        (payload(floor=3, first=2), "header"),
        (payload(incarnation="0"), "header"),
        (payload(last=1), "header"),
        (payload(columns=("a", "a")), "header"),
        (payload(columns=("a", "two\nlines")), "header"),
        pytest.param(payload(columns=tuple(f"c{i}" for i in range(8193))), "header", id="too-wide"),
        (payload(rounds=(0.5, 1)), "header"),
        (payload(rounds=(-1, 1)), "header"),
        (payload(rounds=(1, 2.0**53)), "header"),
        (payload(rounds=(1, 2), values=[[1.0, 2.0], [3.0, 4.0]]), "header"),
        (payload(values=np.zeros((3, 2))), "shape"),
        (payload(values=np.zeros(4)), "shape"),
        (payload(times=np.zeros(3)), "shape"),
        (payload(values=np.array([[1.0, math.nan], [0.0, 0.0]])), "not-finite"),
        (payload(rounds=(1, math.inf)), "not-finite"),
    ],
)
def test_a_wrong_batch_is_refused_by_kind(wrong: bytes, kind: str):
    with pytest.raises(Malformed) as caught:
        decode_batch(wrong, "n1")
    assert caught.value.kind == kind


@given(st.binary(max_size=300), st.integers(0, 200))
def test_garbage_raises_nothing_but_malformed(garbage: bytes, cut: int):
    for wrong in (garbage, payload()[:cut], payload()[:cut] + garbage):
        with contextlib.suppress(Malformed):
            decode_batch(wrong, "n1")


def test_a_batch_may_have_8192_measurements_and_the_largest_exact_round():
    got = decode_batch(payload(columns=[f"c{k}" for k in range(8192)], rounds=[2**53 - 1]), "n1")
    assert (got.value_count, got.rounds.tolist()) == (8192, [2**53 - 1])


@pytest.fixture
def targets():
    return EstimateTargets({"n1": np.array([1.0, 9.0])}, scale=2.0)


def test_a_long_estimate_becomes_its_error_also_in_rows_that_refer_to_it(targets):
    def decode(first, **estimate):
        got = decode_batch(payload(["x"], [first], first=first, **estimate), "n1", targets)
        return dict(zip(got.columns, got.values[0], strict=True))

    with_error = {"x": 0.0, "estimate error": (9 - 3) / 2}
    assert decode(4) == {"x": 0.0}
    assert decode(5, name="estimate", vector=np.array([2.0, 3.0])) == with_error
    assert decode(6, name="estimate", vector=5) == with_error
    assert decode(7, name="estimate", vector=4) == {"x": 0.0}
    assert decode(8, name="estimate", vector=None) == {"x": 0.0}


@pytest.mark.parametrize(
    "wrong",
    [
        pytest.param(pack(None), id="no-fields"),
        pytest.param(payload(times=np.zeros(2, np.float32)), id="short-floats"),
        pytest.param(payload(times=(0.0, 1.0)), id="no-array"),
        pytest.param(payload(rounds=[1], name="guess", vector=None), id="other-name"),
        pytest.param(payload(rounds=[1], name=np.zeros(2), vector=None), id="no-name"),
        pytest.param(payload(rounds=[1, 2], name="estimate", vector=None), id="two-rounds"),
        pytest.param(payload(rounds=[1], name="estimate", vector="text"), id="no-vector"),
    ],
)
def test_a_run_with_long_estimates_refuses_malformed_batches(targets, wrong):
    with pytest.raises(Malformed, match="telemetry"):
        decode_batch(wrong, "n1", targets)
