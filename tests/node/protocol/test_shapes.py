"""Tests of message validators, and of decoding payloads that have one malformed element."""

import math
from functools import partial

import pytest

from vicinal._results.record.measurements.batch import decode_batch
from vicinal.broker import codec
from vicinal.mechanisms.testing.validator_fuzzing import REPLACEMENT_VALUES, mutate_message
from vicinal.node._driver import status
from vicinal.node._driver.telemetry import TelemetryBuffer
from vicinal.node._process import report_format
from vicinal.node.protocol import shapes


@pytest.mark.parametrize(
    ("shape", "good", "bad"),
    [
        (shapes.real(0.0, 1.0), [0.0, 1.0], [0, True, -1e-300, 1.0 + 2**-52, math.nan]),
        (shapes.POSITIVE, [5e-324, 1e308], [0.0, math.inf]),
        (shapes.integer(0, 1), [0, 1], [-1, 2, True, 1.0]),
        (shapes.ID, ["a", "a" * 64], ["", "a" * 65, b"a"]),
        (shapes.optional(shapes.FLAG), [None, False], [0, ()]),
        (shapes.row(shapes.ID, shapes.REAL), [("a", 1.0)], [("a",), ("a", 1.0, 1.0), ("a", 1), ["a", 1.0]]),
        (shapes.many(shapes.ID, 1, 2), [("a",), ("a", "b")], [(), ("a",) * 3, ("a", ""), "ab"]),
        (shapes.reals(0), [()], [(1.0,), None]),
    ],
)
def test_shape_accepts_exact_types_within_bounds_and_never_raises(shape, good, bad):
    assert all(shape(value) and shape(value, "anybody") for value in good)
    assert not any(map(shape, bad))
    assert {type(shape(value)) for value in mutate_message(good[-1])} == {bool}


def batch():
    telemetry = TelemetryBuffer("run", "a", 0, 1)
    telemetry.add_round(0, {"price": 1.0})
    return telemetry.take_due_payloads(0.0)[0]


READERS = {
    "status": (
        status.decode_status,
        status.AgentStatus("up", 0, 0, "digest", "nonce", ("b",), ("c",), False, 1).pack(),
    ),
    "report": (
        partial(report_format.decode_report, agent="a"),
        report_format.encode_report("failed", {"error": "why"}),
    ),
    "telemetry": (partial(decode_batch, agent="a"), batch()),
    "message": (codec.decode_all, codec.encode(codec.Prefix("run", "a", 0), 0, 0, "kind", 1.0)),
}


@pytest.mark.parametrize("name", READERS)
def test_reader_raises_only_counted_errors_for_any_wrong_field(name):
    read, payload = READERS[name]
    read(payload)
    refused = 0
    for wrong in mutate_message(codec.unpack(payload)):
        try:
            read(codec.pack(wrong))
        except codec.Malformed:
            refused += 1
    assert refused > len(REPLACEMENT_VALUES)
