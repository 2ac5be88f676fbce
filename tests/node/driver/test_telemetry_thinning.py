"""Test which rounds are recorded if a protocol does not measure in all of them."""

import numpy as np
import pytest

from vicinal.node._driver.telemetry import TelemetryBuffer
from vicinal.node.protocol._long_estimate import LongEstimate
from vicinal.runner._record.batch import decode_batch
from vicinal.runner._record.estimate_targets import EstimateTargets


def measure(buffer, rounds):
    for round_ in rounds:
        buffer.add_round(round_, {"x": 1.0})


def recorded_rounds(buffer):
    targets = EstimateTargets({"a": np.ones(1001)}, 1.0)
    batches = [decode_batch(payload, "a", targets) for payload in buffer.take_due_payloads(0.0)]
    return [round_ for batch in batches for round_ in batch.rounds.tolist()]


def test_the_first_measurement_of_each_period_is_recorded():
    buffer = TelemetryBuffer("run", "a", 0, every=10)
    measure(buffer, range(0, 60, 7))
    assert recorded_rounds(buffer) == [0, 14, 21, 35, 42, 56]


@pytest.mark.parametrize(("crash", "step", "expected"), [(13, 1, [0, 10, 20]), (19, 3, [0, 12, 21])])
def test_a_buffer_that_is_restored_right_after_a_measurement_goes_on_with_the_same_rounds(
    crash, step, expected
):
    rounds = range(0, 30, step)
    buffer = TelemetryBuffer("run", "a", 0, every=10)
    measure(buffer, [k for k in rounds if k < crash])
    restored = TelemetryBuffer("run", "a", 1, every=10)
    restored.restore(buffer.serialise(), crash)
    measure(restored, [k for k in rounds if k >= crash])
    assert len(restored) == len(expected)
    assert recorded_rounds(restored) == expected
    assert len(restored) == 0


def test_the_first_long_estimate_is_recorded_whatever_its_round():
    buffer = TelemetryBuffer("run", "a", 0, every=10)
    measure(buffer, range(3))
    for round_ in range(3, 12):
        buffer.add_round(round_, {"x": 1.0, "estimate": LongEstimate.copy_of(np.ones(1001), 2**20)})
    assert recorded_rounds(buffer) == [0, 3, 10]
