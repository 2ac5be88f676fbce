"""Test the log of a run's faults, and the diagram of a failed run's last messages."""

import pytest

from vicinal._results.record.journal import events
from vicinal._results.record.journal.events import RunEventLog, read_events
from vicinal._results.record.run_files.message_diagram import (
    SHOWN_EVENTS,
    AsyncRunFailed,
    merge_deliveries,
    read_diagram,
    write_diagram,
)
from vicinal._results.record.run_files.timeline import write_virtual_start
from vicinal.topologies.faults import CrashEvent, LeaveEvent, LinkCutEvent


@pytest.fixture
def log(tmp_path):
    return RunEventLog(tmp_path, pytest.fail)


def test_a_virtual_fault_is_logged_on_the_clock_of_the_record(tmp_path, log):
    crash = CrashEvent(kind="crash", at=2.0, agents=("a",), down=3.0)
    log.log_virtual_fault(crash)  # a run that records nothing has no such clock
    write_virtual_start(tmp_path, 100.0)
    log.log_virtual_fault(crash)
    log.log_virtual_fault(CrashEvent(kind="crash", at=5.0, agents=("a",), down="forever"))
    log.log_fault(crash, 7.0)
    assert [(x["time"], x["lasts"]) for x in read_events(tmp_path)[1:]] == [(102, 3), (105, None), (7, 3)]
    assert ["3 s" in x["text"] for x in read_events(tmp_path)] == [True, True, False, True]


def test_a_list_of_agents_or_links_has_an_ellipsis_exactly_if_it_is_cut(tmp_path, log):
    for count in range(1, 7):
        agents = tuple(f"X{k}" for k in range(count))
        log.log_fault(LeaveEvent(kind="leave", at=1.0, agents=agents))
        log.log_fault(LinkCutEvent(kind="cut", at=1.0, lasts=1.0, links=tuple((i, "b") for i in agents)))
        for event in read_events(tmp_path)[-2:]:
            assert ("..." in event["text"]) == (event["text"].count("X") < count)


def test_the_log_ends_at_its_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(events, "MAX_EVENTS", 4)
    log = RunEventLog(tmp_path, pytest.fail)
    for _ in range(6):
        log.log_event("down", "a is down")
    assert (tmp_path / "events.jsonl").read_text().count("\n") == 4


def test_a_torn_line_is_no_event(tmp_path, log):
    log.log_event("down", "a is down")
    with (tmp_path / "events.jsonl").open("a") as file:
        file.write('{"time": 1')
    assert len(read_events(tmp_path)) == 1


def test_the_diagram_has_the_latest_deliveries_of_all_agents_in_order(tmp_path):
    reports = [{"recent": [[k / 2, "a", "b", "hi"] for k in range(first, 100, 2)]} for first in (1, 0)]
    failure = AsyncRunFailed("a raised", merge_deliveries([*reports, {}]))
    write_diagram(tmp_path, failure.events, pytest.fail)
    assert str(failure) == "a raised"
    assert (
        read_diagram(tmp_path) == [(k / 2, "delivered", "a", "b", "hi") for k in range(100)][-SHOWN_EVENTS:]
    )


def test_a_diagram_that_cannot_be_written_gets_a_notice_unless_it_is_empty(tmp_path):
    notices = []
    for diagram in ([], [(1.0, "crash", "a", None, "")]):
        write_diagram(tmp_path / "absent", diagram, notices.append)
        assert len(notices) == len(diagram)


def test_a_diagram_of_a_later_format_says_so(tmp_path):
    (tmp_path / "diagram.json").write_text('{"format": 4, "events": []}')
    assert "format 4" in read_diagram(tmp_path)[0][-1]
