"""Tests of message validators, and of decoding payloads that have one malformed element."""

from __future__ import annotations

import math
from functools import partial

import pytest

from vicinal.broker import codec
from vicinal.mechanisms.testing.malformed import ODD, changed
from vicinal.node.driver import status
from vicinal.node.driver.telemetry import Telemetry
from vicinal.node.process import report
from vicinal.node.protocol import shapes
from vicinal.runner.record.batch import decode_batch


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
def test_a_shape_takes_exact_types_within_both_ends_and_answers_for_anything(shape, good, bad):
    assert all(shape(value) and shape(value, "anybody") for value in good)
    assert not any(map(shape, bad))
    assert {type(shape(value)) for value in changed(good[-1])} == {bool}


def batch():
    telemetry = Telemetry("run", "a", 0, 1)
    telemetry.add_round(0, {"price": 1.0})
    return telemetry.take_due_payloads(0.0)[0]


READERS = {
    "status": (status.read, status.Status("up", 0, 0, "digest", "nonce", ("b",), ("c",), False, 1).pack()),
    "report": (partial(report.read, agent="a"), report.pack("failed", {"error": "why"})),
    "telemetry": (partial(decode_batch, agent="a"), batch()),
    "message": (codec.decode_all, codec.encode(codec.Prefix("run", "a", 0), 0, 0, "kind", 1.0)),
}


@pytest.mark.parametrize("name", READERS)
def test_a_reader_raises_only_what_is_counted_whichever_piece_is_wrong(name):
    read, payload = READERS[name]
    read(payload)
    refused = 0
    for wrong in changed(codec.unpack(payload)):
        try:
            read(codec.pack(wrong))
        except codec.Malformed:
            refused += 1
    assert refused > len(ODD)
