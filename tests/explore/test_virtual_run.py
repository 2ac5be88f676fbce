"""Test the reports, the samples, the progress and the log of a scenario of async agents in virtual time."""

import asyncio
import copy
from types import SimpleNamespace

import pytest

from vicinal._explore.scheduling.clock import VirtualClock
from vicinal._results.judge.components import MembershipLog
from vicinal._results.record.journal.events import read_events
from vicinal._results.record.measurements.parquet import read_record
from vicinal._results.record.run_files.message_diagram import read_diagram
from vicinal.errors import Interrupted
from vicinal.node._driver.states import GONE, PLAYING
from vicinal.runner._async_runs import recording, virtual_run
from vicinal.topologies import load_scenario

BEGAN = 1000
EVENTS = [
    {"kind": "crash", "at": 0.625, "agents": ["b"], "down": 0.5},
    {"kind": "crash", "at": 1.25, "agents": ["c"], "down": "forever"},
    {"kind": "pause", "at": 9, "agents": ["b"], "lasts": 1},
]


async def stopwatch(node):
    """Record the time between the samples. Agent a returns early, and agent d records nothing."""
    node.broadcast("hello")
    while True:
        await asyncio.sleep(0.25)
        if node.id != "d":
            node.record(time=node.time())
        if node.id == "a" and node.time() > 0.5:
            return "done"
        await asyncio.sleep(0.25)


def holds(net):
    return True


def all_are_up(net):
    return net.now < 1.3 or len(net.states) == 4


def no_result_is_wrong(net):
    return "wrong" not in net.results.values()


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Return a function that runs four agents on a real clock that reads 1000, and gives what they leave."""
    monkeypatch.setattr(recording, "time", SimpleNamespace(time=lambda: BEGAN, monotonic=lambda: BEGAN))
    path = tmp_path / "line.toml"
    path.write_text('topology.edges = [["a", "b"], ["b", "c"], ["c", "d"]]')

    def run_scenario(stopped=lambda: False, duration=2, events=EVENTS, **conditions):
        mechanism = {"agent": f"{__name__}:stopwatch", "duration": duration}
        mechanism |= {key: [f"{__name__}:{name}"] for key, name in conditions.items()}
        scenario = load_scenario(
            path,
            {
                "mechanism": mechanism,
                "synchrony": {"tick": 0.5},
                "faults": {"latency": 0.01, "event": events},
            },
        )
        left = SimpleNamespace(membership=MembershipLog(), progress=[], notices=[])
        output = recording.RunOutput(
            tmp_path, lambda *row: left.progress.append(copy.deepcopy(row)), left.notices.append
        )
        left.reports, left.seconds = virtual_run.run_async_agents_virtually(
            scenario.parts("run"),
            scenario.spec.faults,
            left.membership,
            output,
            stopped=stopped,
            graph=scenario._given_graph,
        )
        return left

    return run_scenario


def test_the_reports_tell_who_has_returned_restarted_and_died(run):
    left = run(eventually="holds")
    found = {name: (report["restarts"], report["result"]["value"]) for name, report in left.reports.items()}
    assert found == {"a": (0, "done"), "b": (1, None), "d": (0, None)}
    assert (left.membership.died, left.membership.accounts["c"]["restarts"]) == ({"c": 1.25}, 0)
    assert (left.seconds, left.notices, left.progress) == (2, [], [])


@pytest.mark.parametrize("duration", [2, 1.9])
def test_each_sample_has_the_latest_values_of_the_agents_that_are_up(run, duration, tmp_path):
    run(duration=duration)
    record = read_record(tmp_path)
    rows = {name: [] for name in record.agents}
    for agent, number, value in sorted(zip(record.agent, record.round, record.value, strict=True)):
        rows[record.agents[agent]].append((number, value))
    early = [(1, 0.25), (2, 0.75)]
    assert rows == {"a": early, "b": [(1, 0.25), (3, 1.375), (4, 1.875)], "c": early}
    assert record.time.tolist() == (BEGAN + record.round / 2).tolist()
    assert [event["time"] for event in read_events(tmp_path)] == [BEGAN + 0.625, BEGAN + 1.25]


def test_progress_shows_the_latest_values_and_who_has_returned(run, monkeypatch):
    monkeypatch.setattr(recording, "WATCH_EVERY", -1)
    rows = [
        (row["round"], row["state"], row["record"]["time"]) for name, row in run().progress if name == "a"
    ]
    assert rows == [(1, PLAYING, 0.25), (2, GONE, 0.75), (3, GONE, 0.75)]


@pytest.mark.parametrize(("kind", "other"), [("always", "eventually"), ("eventually", "always")])
def test_one_failed_condition_leaves_its_verdict_and_a_diagram(run, kind, other, tmp_path):
    left = run(**{kind: "all_are_up", other: "holds"})
    assert left.reports["a"]["result"]["verdicts"][kind][f"{__name__}:all_are_up"]
    assert "crash" in [row[1] for row in read_diagram(tmp_path)]


def test_a_condition_without_anything_to_examine_fails(run):
    report, *_ = run(duration=0.5, eventually="no_result_is_wrong").reports.values()
    (flaw,) = report["result"]["verdicts"]["eventually"].values()
    assert "no agent returned" in flaw


def test_an_interrupted_run_keeps_its_samples(run, tmp_path, monkeypatch):
    def stopped():
        return clocks[0].now >= 0.32

    clocks = []
    call_every = VirtualClock.call_every
    monkeypatch.setattr(VirtualClock, "call_every", lambda *x: (clocks.append(x[0]), call_every(*x)))
    with pytest.raises(Interrupted):
        run(stopped=stopped)
    assert read_record(tmp_path).latest("time") == dict.fromkeys("abc", 0.25)


def test_an_agent_that_has_not_started_by_the_end_has_not_died(run):
    left = run(events=[{"kind": "join", "at": 9, "agents": ["d"]}])
    assert (left.membership.died, left.reports["d"]["result"]["state"]) == ({}, None)


def test_samples_reach_the_recorder_during_the_run_once_they_may_fill_a_file(run, monkeypatch):
    batches = []
    monkeypatch.setattr(recording, "CHUNK_ROWS", 1)
    monkeypatch.setattr(recording, "_MIN_SAMPLES_PER_FLUSH", 2)
    monkeypatch.setattr(recording.DirectRecorder, "append", lambda self, batch: batches.append(batch))
    run(duration=3.25)
    assert [batch.rounds.tolist() for batch in batches if batch.agent == "b"] == [[1], [3, 4], [5, 6], [7]]


def test_the_warning_of_a_flood_reaches_the_user(run, monkeypatch):
    monkeypatch.setattr("vicinal.node._async.port.MAX_INBOX_MESSAGES", 0)
    assert any("a floods agent b" in notice for notice in run().notices)


def test_the_fault_that_ends_the_run_is_logged(run, tmp_path):
    assert run(events=[{"kind": "leave", "at": 1, "agents": ["b", "c", "d"]}]).seconds == 1
    assert [event["kind"] for event in read_events(tmp_path)] == ["leave"]
