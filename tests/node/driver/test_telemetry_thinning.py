"""Test which rounds are recorded if a protocol does not measure in all of them."""

from dataclasses import replace

import numpy as np
import pytest

from tests.harness.network import Network, parts_of
from vicinal._results.record.measurements.batch import decode_batch
from vicinal._results.record.measurements.estimate_targets import EstimateTargets
from vicinal.node._driver.telemetry import TelemetryBuffer
from vicinal.node.protocol import Say
from vicinal.node.protocol._measuring.long_estimate import LongEstimate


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


@pytest.mark.parametrize(
    ("step", "expected"),
    [(1, [0, 10, 20, 30]), (3, [0, 12, 21, 30]), (7, [0, 14, 21]), (11, [0, 11, 22, 33])],
)
def test_two_crashes_in_any_round_change_no_row(step, expected):
    for first_crash in range(1, 33):
        buffer = TelemetryBuffer("run", "a", 0, every=10)
        for round_ in range(35):
            if round_ in (first_crash, first_crash + 2):
                state = buffer.serialise(round_)
                buffer = TelemetryBuffer("run", "a", round_, every=10)
                buffer.restore(state, round_)
            if round_ % step == 0:
                measure(buffer, [round_])
        assert len(buffer) == len(expected)
        assert recorded_rounds(buffer) == expected
        assert len(buffer) == 0


def test_an_agent_that_resumes_between_two_measurements_records_the_second():
    def measure_rarely(config, resume=None):
        for round_ in range(resume or 0, 30):
            # A message carries the measurement of the round before.
            yield Say(0.0, snapshot=round_, record={"x": 1.0} if round_ in (8, 19) else None)

    configs = {i: replace(config, record_every=10) for i, config in parts_of([("a", "b")]).items()}
    network = Network(configs, measure_rarely, snapshot_every=13)
    network.run_until(lambda: network.agents["a"].round >= 15)
    network.kill("a", 0.1)
    network.run()
    assert [recorded_rounds(network.agents[i].telemetry) for i in "ab"] == [[7, 18], [7, 18]]


def test_the_first_long_estimate_is_recorded_whatever_its_round():
    buffer = TelemetryBuffer("run", "a", 0, every=10)
    measure(buffer, range(3))
    for round_ in range(3, 12):
        buffer.add_round(round_, {"x": 1.0, "estimate": LongEstimate.copy_of(np.ones(1001), 2**20)})
    assert recorded_rounds(buffer) == [0, 3, 10]
