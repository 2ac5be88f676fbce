"""Test what a run in one process reports, records and counts, and when it gives up."""

import itertools
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from tests.costs import read_costs
from tests.harness.network import parts_of
from vicinal._results.judge.components import MembershipLog
from vicinal._results.record.measurements.estimate_targets import write_estimate_targets
from vicinal._results.record.measurements.parquet import ChunkWriter, RecordError, read_record
from vicinal.errors import Interrupted, RunFailed
from vicinal.interface.registry import protocol_of
from vicinal.mechanisms import Say
from vicinal.node._driver import telemetry
from vicinal.runner._modes import lockstep
from vicinal.runner._observers import RunObservers
from vicinal.runner._virtual import virtual_time
from vicinal.topologies import load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments
from vicinal.topologies.faults import FaultsSection

PAIR = [("a", "b")]
PATH = [("a", "b"), ("b", "c")]


def count_rounds(config, resume=None):
    for k in range(config.rules["rounds"]):
        yield Say(1.0, record={"k": k})
    return len(config.in_neighbours)


def configure(graph=PAIR, **rules):
    return scenario_from_arguments(graph, agent=count_rounds, rules=rules).parts("run")


def play(configs, directory=None, events=(), latency=0.25, protocol=protocol_of, **options):
    faults = FaultsSection.model_validate({"latency": latency, "event": list(events)})
    observers = RunObservers(
        record_in=directory, watch=options.pop("watch", None), warn=options.pop("warn", print)
    )
    reports, _ = virtual_time.run_virtual(configs, 0, observers, faults=faults, protocol=protocol, **options)
    return reports


def event(kind, at, agent, **more):
    return {"kind": kind, "at": at, "agents": [agent], **more}


def set_real_clock(monkeypatch, module, read):
    monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=read))


def test_the_counters_of_a_restarted_agent_cover_both_incarnations():
    reports = play(configure(rounds=6), events=[event("crash", 0.6, "a", down=0.5)])
    assert [(report["restarts"], report["sent"]) for report in reports.values()] == [(1, 6), (0, 6)]


def test_agents_that_departed_early_leave_counters_but_no_report_or_costs(tmp_path):
    configs = configure([*PATH, ("c", "d"), ("d", "e")], rounds=8)
    configs = {agent: replace(config, on_down="continue", grace=0.5) for agent, config in configs.items()}
    events = [event("join", 0.1, "c"), event("leave", 0.9, "a"), event("crash", 1.1, "e", down="forever")]
    roll = MembershipLog()
    reports = play(configs, tmp_path, events, roll=roll)
    assert (roll.joined, roll.left, roll.died) == ({"c": 0.1}, {"a": 0.9}, {"e": 1.1})
    assert {agent: counters["restarts"] for agent, counters in roll.accounts.items()} == {"a": 0, "e": 0}
    assert list(reports) == list(read_costs(tmp_path).agents) == ["b", "c", "d"]


def test_an_agent_that_dies_with_a_result_keeps_its_report_and_costs(tmp_path):
    # The rounds end at 0.5 s, and their acknowledgements arrive at 0.75 s.
    reports = play(configure(rounds=2), tmp_path, [event("crash", 0.6, "a", down="forever")])
    assert list(reports) == list(read_costs(tmp_path).agents) == ["a", "b"]


@pytest.mark.parametrize(("silent_until", "fails"), [(26.0, False), (60.0, True)])
def test_an_asynchronous_run_fails_if_one_neighbour_stays_silent(silent_until, fails, monkeypatch):
    monkeypatch.setattr(virtual_time, "STALL_TIMEOUT", 15.0)

    def fate(rng, src, dst, topic, now):
        return [] if (src, dst) == ("a", "b") and 12.0 < now < silent_until else [0.01]

    configs = parts_of(PAIR, synchrony="free", tick=1.0, rules={"rounds": 50})
    if fails:
        with pytest.raises(RunFailed, match="no progress"):
            play(configs, fate=fate, protocol=count_rounds)
    else:
        assert len(play(configs, fate=fate, protocol=count_rounds)) == 2


@pytest.mark.parametrize("calm_polls", [0, 2])
def test_even_a_short_virtual_run_can_be_interrupted(calm_polls):
    polls = itertools.count(1)
    with pytest.raises(Interrupted):
        play(configure(rounds=1), stopped=lambda: next(polls) > calm_polls)


def test_progress_is_reported_in_every_virtual_second(monkeypatch):
    set_real_clock(monkeypatch, virtual_time, lambda: 100.0)
    seen = []
    play(configure(rounds=10), watch=lambda agent, progress: seen.append((agent, progress["round"])))
    assert seen == [("a", 4), ("b", 4), ("a", 8), ("b", 8)]


def test_progress_is_reported_while_a_virtual_second_takes_long(monkeypatch):
    set_real_clock(monkeypatch, virtual_time, itertools.count(0.0, 60.0).__next__)
    seen = set()
    play(configure(rounds=1), watch=lambda agent, progress: seen.add(agent))
    assert seen == {"a", "b"}


@pytest.mark.parametrize(("latency", "events_per_collection"), [(0.125, 10**6), (1e-6, 4)])
def test_a_run_records_more_rounds_than_an_agent_can_buffer(
    latency, events_per_collection, monkeypatch, tmp_path
):
    monkeypatch.setattr(telemetry, "MAX_BUFFER_BYTES", 400)  # 15 rows
    monkeypatch.setattr(virtual_time, "EVENTS_PER_CLOCK_CHECK", 4)
    monkeypatch.setattr(virtual_time, "EVENTS_PER_AGENT_AND_COLLECTION", events_per_collection)
    play(configure(rounds=60), tmp_path, latency=latency)
    # The first two messages both belong to round 0, which keeps the later value.
    assert sorted(read_record(tmp_path).value) == sorted([*range(1, 60)] * 2)


def estimate_vectors(config, resume=None):
    for k in range(12):
        yield Say(record={"estimate": np.full(config.rules["length"], float(k))})


@pytest.mark.parametrize(("length", "rows", "notices"), [(2000, 22, 0), (2001, 0, 1)])
def test_each_long_estimate_is_compared_before_the_next_displaces_it(
    length, rows, notices, monkeypatch, tmp_path
):
    monkeypatch.setattr(telemetry, "MAX_VECTOR_BYTES", 40_000)  # two vectors
    loaded = scenario_from_arguments(
        PAIR, agent=estimate_vectors, rules={"length": length}, expected=np.ones(2000)
    )
    write_estimate_targets(tmp_path, loaded)
    warnings = []
    play(loaded.parts("run"), tmp_path, latency=0.01, warn=warnings.append)
    assert (len(read_record(tmp_path)), len(warnings)) == (rows, notices)


def test_a_measurement_that_cannot_be_recorded_gets_one_notice(tmp_path):
    def record_long_name(config, resume):
        for _ in range(3):
            yield Say(record={"x" * 500: 1.0})

    notices = []
    play(configure(), tmp_path, protocol=record_long_name, warn=notices.append)
    assert ["xxx" in notice for notice in notices] == [True]


@pytest.mark.parametrize("method", ["append", "flush"])
def test_a_record_that_cannot_be_written_gets_one_notice(method, monkeypatch, tmp_path):
    def fail(*arguments):
        raise RecordError("no space")

    monkeypatch.setattr(ChunkWriter, method, fail)
    notices = []
    assert len(play(configure(rounds=10), tmp_path, warn=notices.append)) == 2
    assert ["no space" in notice for notice in notices] == [True]


def test_lockstep_reports_progress_at_intervals_and_keeps_the_first_agent_s_constants(monkeypatch):
    def measure(config, resume):
        for k in range(5):
            yield Say(record={"constant": 7.0} if k == 1 else {config.agent: k})

    rounds, seen = [], []
    step = 0.6 * lockstep.REPORT_EVERY
    set_real_clock(monkeypatch, lockstep, lambda: 100.0 + step * len(rounds))
    _, seconds = lockstep.run_scenario_in_lockstep(
        parts_of(PAIR),
        RunObservers(
            on_round=rounds.append, watch=lambda agent, progress: seen.append(dict(progress["record"]))
        ),
        protocol=measure,
    )
    assert seen[0::2] == [{"a": 0}, {"a": 2, "constant": 7.0}, {"a": 4, "constant": 7.0}]
    assert seen[1::2] == [{"b": 0}, {"b": 2}, {"b": 4}]
    assert seconds == pytest.approx(5 * step)


def test_a_stop_in_lockstep_is_no_failure():
    with pytest.raises(Interrupted):
        lockstep.run_scenario_in_lockstep(configure(rounds=1), stopped=lambda: True)


def test_lockstep_counts_direct_messages_as_a_network_does():
    def whisper(config, resume):
        yield Say(1.0)
        yield Say(to=dict.fromkeys(config.out_neighbours, 2.0))

    stepped, _ = lockstep.run_scenario_in_lockstep(parts_of(PATH), protocol=whisper)
    for reports in (stepped, play(parts_of(PATH), protocol=whisper)):
        assert reports["a"]["rounds"] == 2
        assert [(report["sent"], report["received"]) for report in reports.values()] == [
            (2, 2),
            (3, 4),
            (2, 2),
        ]


@pytest.mark.parametrize("inspects", [False, True])
def test_lockstep_records_always_but_counts_costs_only_if_it_inspects_messages(inspects, tmp_path):
    lockstep.run_scenario_in_lockstep(
        configure(rounds=3), RunObservers(record_in=tmp_path, inspects_messages=inspects)
    )
    assert (len(read_record(tmp_path)), read_costs(tmp_path) is not None) == (4, inspects)


def test_the_progress_of_a_vectorised_run_has_the_first_agent_s_measurements(monkeypatch):
    rounds, latest = [], {}
    set_real_clock(monkeypatch, lockstep, lambda: 60.0 * len(rounds))
    configs = load_scenario("summary-tree-31", {"stopping.max_rounds": 3}).parts("run")
    lockstep.run_scenario_in_lockstep(configs, RunObservers(on_round=rounds.append, watch=latest.__setitem__))
    assert "tax" in latest["a00"]["record"]


@pytest.mark.parametrize("is_recorded", [False, True])
def test_an_agent_keeps_no_measurement_that_was_collected(is_recorded, tmp_path):
    buffer = telemetry.TelemetryBuffer("run", "a", 0, every=1)
    buffer.add_round(0, {"x": 1.0})
    recorder = virtual_time.DirectRecorder(tmp_path if is_recorded else None, "run", "a", pytest.fail)
    recorder.collect_telemetry({"a": SimpleNamespace(telemetry=buffer)}, 0.0)
    assert buffer.all_acknowledged


def test_a_new_epoch_in_any_component_voids_the_costs_of_a_departed_agent(tmp_path):
    # All restart without c. Only d restarts again without e.
    configs = {
        i: replace(config, on_down="continue", grace=0.5)
        for i, config in configure([*PATH, ("c", "d"), ("d", "e")], rounds=8).items()
    }
    reports = play(configs, tmp_path, [event("leave", 0.0, "c"), event("leave", 0.9, "e")])
    assert [report["epoch"] for report in reports.values()] == [1, 1, 2]
    assert list(read_costs(tmp_path).agents) == ["a", "b", "d"]
