"""Compare the record of lockstep with the telemetry that the same agents would send over a network."""

import errno
import random
from unittest.mock import Mock

import numpy as np
import pytest

from tests.runner.records import rows_of
from vicinal._results.record.measurements import downsampling
from vicinal._results.record.measurements.batch import decode_batch, record_from_batches
from vicinal._results.record.measurements.estimate_targets import TARGETS_FILE, read_estimate_targets
from vicinal._results.record.measurements.parquet import read_record
from vicinal._results.record.recording import lockstep_recorder
from vicinal.interface._run_data.record import sort_rows
from vicinal.node._driver.telemetry import TelemetryBuffer
from vicinal.node.protocol import AgentConfig, Say
from vicinal.node.protocol._measuring.long_estimate import LongEstimate
from vicinal.node.protocol.block import BlockMessages

AGENTS = "cab"
EVERY_ROUND = dict.fromkeys(AGENTS, 1)


@pytest.fixture(autouse=True)
def low_thresholds(monkeypatch):
    monkeypatch.setattr(downsampling, "FULL_ROUNDS", 20)
    monkeypatch.setattr(downsampling, "FULL_VALUES", 30)


def from_agents(records, measure=None):
    says = {agent: Say(None, record=record) for agent, record in zip(AGENTS, records, strict=True)}
    return BlockMessages("play", says, _measure=measure)


def from_arrays(**columns):
    records = [{name: values[k] for name, values in columns.items()} for k in range(len(AGENTS))]
    return from_agents(records, lambda: {name: np.array(values) for name, values in columns.items()})


def start_recorder(folder, periods=EVERY_ROUND, warn=pytest.fail, thin=False, thin_above=0):
    configs = {i: AgentConfig(i, "run", (), (), {}, {}, record_every=k) for i, k in periods.items()}
    return lockstep_recorder.LockstepRecorder(configs, folder, thin, warn, thin_above)


def record_in_lockstep(rounds, folder, **options):
    recorder = start_recorder(folder, **options)
    for round_, messages in enumerate(rounds):
        recorder.record_round(round_, messages)
    recorder.close()
    return sort_rows(read_record(folder))


def record_by_telemetry(rounds, periods=EVERY_ROUND, targets=None):
    batches = []
    for agent, every in periods.items():
        buffer = TelemetryBuffer("run", agent, 0, every)
        for round_, messages in enumerate(rounds):
            if (record := messages.says[agent].record) is not None:
                buffer.add_round(max(round_ - 1, 0), record)
        batches += [decode_batch(data, agent, targets) for data in buffer.take_due_payloads(0.0, last=True)]
    return sort_rows(record_from_batches("run", batches))


def draw_rounds(rng, stretches):
    """Return stretches of rounds with arrays, with separate measurements and with none, and some NaN."""

    def draw():
        return rng.random() if rng.random() < 0.96 else np.nan

    rounds = [from_arrays(x=[1.0, 2.0, 3.0]), from_arrays(x=[4.0, 5.0, 6.0])]
    for _ in range(stretches):
        source = rng.choice(["arrays", "arrays", "agents", "nobody"])
        names = rng.choice(["x", "x", "yx"])
        for _ in range(rng.randint(1, 4)):
            if source == "arrays":
                rounds.append(from_arrays(**{name: [draw() for _ in AGENTS] for name in names}))
            elif source == "agents":
                records = [{name: draw() for name in names} for _ in AGENTS]
                rounds.append(from_agents([rng.choice([own, own, own, None, {}]) for own in records]))
            else:
                rounds.append(from_agents([None] * 3, dict))
    return rounds


@pytest.mark.extended(but=["(2, 0, 2)"])
@pytest.mark.parametrize("every", [(1, 1, 1), (2, 0, 2), (4, 4, 4), (1, 3, 2)], ids=str)
def test_lockstep_records_the_rows_that_agents_would_send(tmp_path, every):
    periods = dict(zip(AGENTS, every, strict=True))
    rounds = draw_rounds(random.Random(0), 120)
    record = record_in_lockstep(rounds, tmp_path, periods=periods)
    assert rows_of(record) == rows_of(record_by_telemetry(rounds, periods))


def test_an_agent_without_measurements_is_not_in_the_record(tmp_path):
    rounds = [from_agents([None] * 3)] * 2 + [from_agents([{"x": 1.0}, {}, {"x": 2.0}])]
    record = record_in_lockstep(rounds, tmp_path, periods=dict.fromkeys(AGENTS, 2))
    assert (record.agents, record.latest("x")) == (("b", "c"), {"b": 2.0, "c": 1.0})


@pytest.mark.parametrize(
    ("every", "thin", "thin_above", "is_thinned"),
    [
        (1, True, 0, True),
        (2, True, 0, True),
        (1, True, 449, True),
        (1, True, 450, False),
        (1, False, 0, False),
    ],
)
def test_skipping_rounds_equals_thinning_afterwards(tmp_path, every, thin, thin_above, is_thinned):
    periods = dict.fromkeys(AGENTS, every)
    silence = [from_agents([None] * 3, dict)]
    rounds = silence * 600 + [from_arrays(x=[k, -k, 0.5]) for k in range(80)]
    rounds += silence + [from_arrays(y=[k, -k, 0.5]) for k in range(70)]
    expected = record_by_telemetry(rounds, periods)
    if is_thinned:
        expected = downsampling.downsample([expected])
    record = record_in_lockstep(rounds, tmp_path, periods=periods, thin=thin, thin_above=thin_above)
    assert (rows_of(record), record.thinned_from) == (rows_of(expected), expected.thinned_from)


def test_a_record_is_marked_as_thinned_as_soon_as_it_lacks_a_round(tmp_path):
    start = downsampling.next_interval_start(1000)
    # After 20 whole rounds, the first of an interval and the last three are kept.
    for count, thinned_from in ((24, None), (25, start)):
        rounds = [from_agents([None] * 3, dict)] * (start - 19) + [from_arrays(x=[1.0, 2.0, 3.0])] * count
        assert record_in_lockstep(rounds, tmp_path, thin=True).thinned_from == thinned_from
    rounds.append(from_arrays(x=[1.0, np.inf, 3.0]))
    assert np.isfinite(record_in_lockstep(rounds, tmp_path, thin=True).value).all()


def test_long_estimates_become_errors_and_what_is_left_out_gets_a_notice(tmp_path):
    np.savez(tmp_path / TARGETS_FILE, agents=[(i, "all") for i in AGENTS], scale=1.0, all=np.zeros(2))

    def estimate(vector, size_limit=1000):
        return {"estimate": LongEstimate.copy_of(np.array(vector, float), size_limit)}

    too_short = {"x": 1.0, "two\nlines": 2.0, **estimate([1])}
    too_large = {"x": 3.0, **estimate([1, 2], size_limit=10)}
    rounds = [from_agents([{"x": np.nan, **estimate([k, -2])}, too_short, too_large]) for k in range(7)]
    rounds.append(from_agents([{"y": 1.0}] * 3))
    periods = dict.fromkeys(AGENTS, 2)
    notices = []
    record = record_in_lockstep(rounds, tmp_path, periods=periods, warn=notices.append)
    assert rows_of(record) == rows_of(record_by_telemetry(rounds, periods, read_estimate_targets(tmp_path)))
    assert record.latest("estimate error") == {"c": 5.0}
    assert len(notices) == 3


@pytest.mark.parametrize(("limit", "value", "written"), [("_FLUSH_VALUES", 6, 12), ("_FLUSH_SECONDS", 0, 15)])
def test_rows_reach_the_disk_during_the_run(tmp_path, monkeypatch, limit, value, written):
    monkeypatch.setattr(lockstep_recorder, "time", Mock(monotonic=lambda: 1000.0, time=lambda: 0.0))
    monkeypatch.setattr(lockstep_recorder, limit, value)
    recorder = start_recorder(tmp_path)
    for round_ in range(1, 6):
        recorder.record_round(round_, from_arrays(x=[1.0, 2.0, 3.0]))
    assert len(read_record(tmp_path)) == written


@pytest.mark.parametrize("operation", ["pathlib.Path.mkdir", "os.replace"])
def test_a_full_disk_gets_one_notice(tmp_path, monkeypatch, operation):
    monkeypatch.setattr(lockstep_recorder, "_FLUSH_VALUES", 1)
    monkeypatch.setattr(operation, Mock(side_effect=OSError(errno.ENOSPC, "full")))
    notices = []
    record_in_lockstep([from_arrays(x=[1.0, 2.0, 3.0])] * 3, tmp_path, warn=notices.append)
    assert len(notices) == 1


def test_without_recorded_agents_nothing_is_written(tmp_path):
    record_in_lockstep([from_arrays(x=[1.0, 2.0, 3.0])], tmp_path, periods=dict.fromkeys(AGENTS, 0))
    assert list(tmp_path.iterdir()) == []
