"""Test which absences of agents the event log gets."""

import time

import pytest

from vicinal._results.record.journal.absences import POLL_SECONDS, AbsenceLog
from vicinal._results.record.journal.events import read_events


@pytest.fixture
def log(tmp_path):
    log = AbsenceLog(tmp_path, pytest.fail, [("a", "b", "finished")], lambda agent: agent != "finished")
    log.note_sign_of_life("a")
    log.note_sign_of_life("c")
    return log


def let_pass(log, seconds, alive):
    for _ in range(seconds):
        for _ in range(round(1 / POLL_SECONDS)):
            log.poll()
        for agent in alive:
            log.note_sign_of_life(agent)


def list_events(folder):
    return [(event["kind"], *event["agents"]) for event in read_events(folder)]


def test_the_unfinished_agents_of_a_process_fall_silent_and_return_together(tmp_path, log):
    let_pass(log, 3, alive="c")
    assert list_events(tmp_path) == []
    let_pass(log, 1, alive="c")
    assert list_events(tmp_path) == [("silent", "a", "b")]
    let_pass(log, 9, alive="c")
    let_pass(log, 9, alive="ac")
    assert list_events(tmp_path) == [("silent", "a", "b"), ("back", "a", "b")]


def test_silence_begins_when_the_next_sign_of_life_was_due(tmp_path, log, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(time, "time", lambda: 100.0)
        log.note_sign_of_life("c")
    let_pass(log, 4, alive="a")
    assert [event["time"] for event in read_events(tmp_path)] == [101.5]


def test_a_known_cause_replaces_silence_and_is_logged_once(tmp_path, log):
    log.note_stop("a")
    log.note_stop("b")
    for _ in range(2):
        let_pass(log, 9, alive="")
        log.note_loss("abc", "lost the connection")
    assert list_events(tmp_path) == [("stopped", "a", "b"), ("silent", "c"), ("down", "c")]


def test_a_restarted_recorder_logs_the_return_of_agents_that_were_absent_before(tmp_path, log):
    let_pass(log, 4, alive="a")
    restarted = AbsenceLog(tmp_path, pytest.fail, [], lambda agent: True)
    let_pass(restarted, 2, alive="ac")
    assert list_events(tmp_path) == [("silent", "c"), ("back", "c")]


def test_what_an_injector_has_logged_is_not_repeated(tmp_path, log):
    log.log_event("leave", "", ["b"])
    log.note_stop("b")
    log.log_event("down", "", ["c"])
    log.log_event("back", "", ["c"])
    let_pass(log, 9, alive="a")  # the new process is slow to start
    let_pass(log, 1, alive="ac")
    assert list_events(tmp_path) == [("leave", "b"), ("down", "c"), ("back", "c")]
