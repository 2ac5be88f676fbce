"""Tests of the live progress display."""

import io
import itertools
import re
import threading
from typing import Any
from unittest.mock import Mock

import pytest
from rich.console import Console

from vicinal._show.progress import RunProgressDisplay
from vicinal.runner._launch.progress_log import RestartStormDetector

FACTS = {"xi": 0.9927, "delta": 15.96, "contraction_bound": 0.992717}


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now


def console(terminal: bool = False) -> tuple[Console, io.StringIO]:
    file = io.StringIO()
    return Console(file=file, force_terminal=terminal, width=100), file


def info(round_: int, kind: str = "play+counters", **other: Any) -> dict[str, Any]:
    return {"round": round_, "kind": kind, "record": {}, **other}


def test_the_network_is_in_the_phase_of_its_last_agent():
    with RunProgressDisplay(console()[0], ["a", "b"], quiet=True) as shown:
        phases = []
        for agent, told in [
            ("a", info(0, "", state="joining")),
            ("a", info(1, "survey")),
            ("b", info(1, "survey")),
            ("a", info(9, "maximum")),
            ("b", info(8, "minimum")),
            ("a", info(12)),
            ("b", info(11)),
            ("b", info(10, "survey")),
            ("a", info(90, state="lingering")),
        ]:
            shown.update(agent, told)
            phases.append(shown.phase)
        shown.update("b", info(90, state="gone"))
        phases.append(shown.phase)
    assert phases == ["starting"] * 2 + ["discovery"] * 2 + ["agreeing"] * 2 + ["running"] * 3 + ["stopping"]


def test_progress_statistics_cover_all_agents():
    clock = Clock()
    with RunProgressDisplay(console()[0], ["a", "b", "c"], total=500, quiet=True, clock=clock) as shown:
        assert shown.panel_lines() == {"phase": "starting", "agents": "0 of 3 connected, 0 finished"}
        shown.update("stranger", info(7))
        shown.update("a", info(0))
        shown.update("b", info(0))
        shown.update("c", info(0))
        clock.now = 4.0
        shown.update("a", info(102, record={"residual": 3e-4, **FACTS}, rejected={"undecodable": 2}))
        shown.update("b", info(101, record={"residual": 5e-3}, rejected={"undecodable": 1}))
        clock.now = 5.0
        shown.update("c", info(100, state="gone"))
        clock.now = 8.0
        shown.update("a", info(104, record={"residual": 3e-4, **FACTS}, rejected={"undecodable": 2}))
        assert shown.panel_lines() == {
            "phase": "running",
            "agents": "3 of 3 connected, 1 finished",
            "round": "100 to 104 (at most 500), 25 per second",
            "largest residual": "5.00e-03",
            "contraction bound": "0.992717 per round, at xi 0.9927, delta 15.96",
            "dropped": "3 undecodable",
        }


def test_without_a_terminal_each_phase_is_one_line():
    where, file = console()
    with RunProgressDisplay(where, ["a"], clock=Clock()) as shown:
        for k in range(50):
            shown.update("a", info(k, "survey"))
        for k in range(50, 90):
            shown.update("a", info(k, record=FACTS))
    assert file.getvalue().splitlines() == [
        "discovery: 1 agent, round 0, 0.0 s",
        "running: 1 agent, round 50, 0.0 s; contraction bound 0.992717 per round, at xi 0.9927, delta 15.96",
    ]


def test_progress_can_be_printed_every_few_seconds():
    clock = Clock()
    where, file = console()
    with RunProgressDisplay(where, ["a", "b"], every=3.0, clock=clock) as shown:
        clock.now = 3.0
        shown.update("a", info(0, "survey", suspects={"b": "down"}))  # b has not started yet
        for k in range(4, 11):
            clock.now = float(k)
            for agent in ("a", "b"):
                shown.update(agent, info(10 * k, record={"residual": 1 / k, **FACTS}))
    bound = "contraction bound 0.992717 per round, at xi 0.9927, delta 15.96"
    assert file.getvalue().splitlines() == [
        "starting: 1 of 2 agents, 3.0 s",
        f"running: 2 agents, round 40, 4.0 s, largest residual 2.50e-01; {bound}",
        "running: 2 agents, round 60, 7.0 s, largest residual 1.67e-01",
        "running: 2 agents, round 90, 10.0 s, largest residual 1.11e-01",
    ]


def test_quiet_says_nothing():
    for terminal in (False, True):
        where, file = console(terminal)
        with RunProgressDisplay(where, ["a"], quiet=True) as shown:
            shown.update("a", info(3))
        assert file.getvalue() == ""


def test_a_terminal_is_redrawn_at_most_ten_times_a_second():
    clock = Clock()
    where, file = console(terminal=True)
    with RunProgressDisplay(where, ["a"], clock=clock) as shown:
        file.truncate(file.seek(0))
        for k in range(1000):
            clock.now = 1.0 + k / 1000
            shown.update("a", info(k))
        assert 1 <= file.getvalue().count("phase") <= 11
        assert "running" in file.getvalue()


def test_terminal_is_restored_after_an_error():
    where, file = console(terminal=True)
    try:
        with RunProgressDisplay(where, ["a"]):
            raise KeyboardInterrupt
    except KeyboardInterrupt:
        pass
    assert file.getvalue().count("\x1b[?25l") == file.getvalue().count("\x1b[?25h") == 1


def test_neighbours_that_seem_to_be_down_are_named_with_their_accusers():
    progress = RunProgressDisplay(Console(file=io.StringIO()), ["a", "b", "c"])
    progress.update("a", {"round": 3, "kind": "play", "suspects": {"c": "suspect"}})
    progress.update("b", {"round": 3, "kind": "play", "suspects": {"c": "down"}})
    assert progress.panel_lines()["suspected down"] == "c (reported by a, b)"
    progress.update("a", {"round": 4, "kind": "play", "suspects": {}})
    progress.update("b", {"round": 4, "kind": "play"})
    assert "suspected down" not in progress.panel_lines()


def test_without_a_terminal_suspected_and_recovered_agents_are_named_once():
    screen, file = console()
    clock = Clock()
    with RunProgressDisplay(screen, ["a", "b", "c"], clock=clock) as shown:
        shown.update("a", info(3, suspects={"c": "suspect"}))
        for _ in range(50):
            clock.now += 0.1
            shown.update("a", info(3, suspects={"c": "down"}))
            shown.update("b", info(3, suspects={"c": "suspect"}))
        shown.update("a", info(4))
        clock.now += 10
        shown.update("b", info(4))
    said = file.getvalue().splitlines()
    assert said == ["suspected down: c (reported by a)", "responding again: c"]


def test_without_a_terminal_many_suspects_give_one_line_per_second():
    screen, file = console()
    clock = Clock()
    agents = [f"a{i:02}" for i in range(40)]
    with RunProgressDisplay(screen, agents, clock=clock) as shown:
        for k in range(1, 31):  # every 0.1 s, one more agent is suspected to be down
            shown.update("a00", info(3, suspects=dict.fromkeys(agents[1 : k + 1], "down")))
            clock.now += 0.1
    first, second, third = file.getvalue().splitlines()
    assert first == "suspected down: a01 (reported by a00)"
    assert re.fullmatch(
        r"suspected down: (a\d\d \(reported by a00\), ){4}a\d\d \(reported by a00\) and \d+ more", second
    )
    assert "a02" in second
    assert "a02" not in third


def test_suspicions_of_a_finished_agent_are_not_shown():
    screen, file = console()
    clock = Clock()
    with RunProgressDisplay(screen, ["a", "b"], clock=clock) as shown:
        shown.update("a", info(3, suspects={"b": "down"}))
        assert "suspected down" in shown.panel_lines()
        clock.now += 2
        shown.update("a", info(3, state="gone"))
        assert "suspected down" not in shown.panel_lines()
    assert file.getvalue().splitlines() == ["suspected down: b (reported by a)", "responding again: b"]


def test_agent_that_causes_restarts_is_named_with_its_accusers():
    with RunProgressDisplay(console()[0], ["a", "b", "c"], quiet=True) as shown:
        shown.update("a", info(1, restarted_by={"c": 30}))
        shown.update("a", info(1, restarted_by={"c": 32}))
        shown.update("b", info(1, restarted_by={"a": 2, "c": 31}))
        assert (
            shown.panel_lines()["epoch restarts"]
            == "63 times by c (reported by a, b); 2 times by a (reported by b)"
        )


def test_a_storm_of_restarts_is_warned_of_once_for_each_neighbour_that_is_named():
    warned: list[str] = []
    storms = RestartStormDetector(warned.append)
    few = {"rejected": {"duplicate": 3}, "restarted_by": {"c": 5}}
    many = {"rejected": {"epoch-storm": 3}, "restarted_by": {"c": 35, "b": 1}}
    for agent, account in (("a", few), ("a", many), ("a", many), ("b", many)):
        storms.check_progress_report(agent, account)
    (text,) = warned
    assert "agent a has restarted 35 times at the request of c" in text
    storms.check_progress_report("a", {**many, "restarted_by": {"d": 90, "c": 35}})
    assert len(warned) == 2


def test_agents_of_one_process_are_shown_as_they_stand_after_a_whole_turn():
    clock = Clock()
    where, file = console(terminal=True)
    with RunProgressDisplay(where, ["a", "b"], together="in one process", clock=clock) as shown:
        for round_ in (3, 4, 5):
            for agent in "ab":
                clock.now += 1.0
                shown.update(agent, info(round_))
    drawn = file.getvalue()
    assert "2 in one process, 0 finished" in drawn
    assert "connected" not in drawn
    assert "3 to 4" not in drawn


def test_a_long_final_check_shows_its_time(monkeypatch):
    monkeypatch.setattr("vicinal._show.progress._CHECK_UPDATE_SECONDS", 0.001)
    (screen, file), clock, written = console(), Clock(), threading.Event()
    monkeypatch.setattr(file, "flush", written.set)
    with RunProgressDisplay(screen, ["a"], every=5, clock=clock) as shown, shown.show_final_check():
        clock.now = 6.0
        assert written.wait(10)
    assert file.getvalue() == "checking the outcome: 6 s\n"


def test_the_panel_counts_connected_agents_from_round_zero():
    shown = RunProgressDisplay(console()[0], "abc", clock=Clock())
    shown.update("a", info(0))
    assert "round" in shown.panel_lines()
    shown.update("b", info(2))
    assert shown.panel_lines()["round"] == "0 to 2"
    assert shown.panel_lines()["agents"].startswith("2 of 3")


def test_async_agents_are_shown_in_seconds():
    screen, file = console()
    shown = RunProgressDisplay(screen, "a", tick=0.5)
    assert "time" not in shown.panel_lines()
    for sample, seconds in ((0, "0.0 s"), (7, "3.5 s")):
        shown.update("a", info(sample))
        assert shown.panel_lines()["time"] == seconds
    assert "round" not in file.getvalue()


def test_joining_and_the_setup_of_an_asynchronous_run_are_not_called_running():
    shown = RunProgressDisplay(console()[0], "a")
    shown.update("a", info(0, state="joining"))
    assert shown.phase == "starting"
    shown.update("a", info(1, "waiting+rounds(survey)"))
    assert shown.phase == "discovery"


def test_the_speed_is_that_of_the_latest_seconds():
    clock = Clock()
    clock.now = 100.0
    shown = RunProgressDisplay(console()[0], "a", clock=clock)
    for clock.now, round_, speed in ((104.0, 40, 10), (104.1, 99, 10), (109.0, 140, 20)):
        shown.update("a", info(round_))
        assert shown.pace == speed


def test_a_line_has_the_limit_the_elapsed_time_and_no_stale_residual():
    clock = Clock()
    clock.now = 100.0
    screen, file = console()
    shown = RunProgressDisplay(screen, "ab", 50, every=3.0, together="in one process", clock=clock)
    for clock.now, round_, state in ((101, 4, ""), (102, 5, ""), (103, 6, "gone"), (104, 6, "gone")):
        shown.update("a", info(round_, state=state, record={"residual": 0.5}))
        shown.update("b", info(round_, state=state, record={"residual": 0.25}))
    numbers = [re.findall(r"\d[\d.e-]*", line) for line in file.getvalue().splitlines()]
    assert numbers == [["2", "4", "50", "2.0", "5.00e-01"], ["2", "6", "50", "4.0"]]


def test_long_lists_of_missing_agents_say_what_they_omit():
    for count in range(1, 9):
        screen, file = console()
        shown = RunProgressDisplay(screen, "a", every=60.0, clock=Clock())
        others = {f"@{k}": "down" for k in range(count)}
        shown.update("a", info(1, suspects=others, absent=others))
        excluded = shown.panel_lines()["excluded"]
        assert ("..." in excluded) == (excluded.count("@") < count)
        omitted = count - file.getvalue().count("@")
        assert re.findall(r"(\S+) more", file.getvalue()) == ([str(omitted)] if omitted else [])


def test_a_terminal_has_a_panel_from_the_start_and_no_lines():
    clock = Clock()
    screen, file = console(terminal=True)
    with RunProgressDisplay(screen, "a", every=3.0, clock=clock) as shown:
        assert "starting" in file.getvalue()
        clock.now = 10.0
        shown.update("a", info(1, suspects={"b": "down"}))
    assert "suspected down" in file.getvalue()
    assert ":" not in file.getvalue()


def test_the_final_check_replaces_the_panel_on_a_terminal(monkeypatch):
    monkeypatch.setattr("vicinal._show.progress._CHECK_UPDATE_SECONDS", 0.001)
    screen, file = console(terminal=True)
    written = threading.Event()
    with RunProgressDisplay(screen, "a", clock=lambda: 100.0) as shown:
        monkeypatch.setattr(file, "flush", written.set)
        with shown.show_final_check():
            assert written.wait(10)
    assert "checking the outcome: 0 s" in file.getvalue()


@pytest.mark.parametrize(("every", "expected"), [(None, []), (5, ["6", "12"])])
def test_the_final_check_prints_lines_only_at_the_given_interval(monkeypatch, every, expected):
    monkeypatch.setattr("vicinal._show.progress._CHECK_UPDATE_SECONDS", 0.001)
    screen, file = console()
    clock = Mock(return_value=100.0)
    shown = RunProgressDisplay(screen, "a", every=every, clock=clock)
    ended = threading.Event()

    def pass_time():
        yield from range(100, 115, 2)
        ended.set()
        yield from itertools.repeat(114)

    clock.side_effect = pass_time()
    with shown.show_final_check():
        assert ended.wait(10)
    assert re.findall(r"\d+", file.getvalue()) == expected


def test_a_protocol_without_a_kind_is_running_and_its_dead_agent_is_named():
    output, file = console()
    with RunProgressDisplay(output, ["a", "b"], every=3.0, clock=Clock()) as shown:
        shown.update("a", info(0, "", state="playing", suspects={"b": "suspect"}))
        shown.update("b", info(0, "", state="playing"))
        shown.update("a", info(5, "", state="playing"))
        shown.update("b", info(4, "", state="playing"))
        shown.update("a", info(5, "", state="playing", suspects={"b": "down"}))
    assert file.getvalue() == "running: 2 agents, round 4, 0.0 s\nsuspected down: b (reported by a)\n"


def test_an_agent_that_dies_before_its_first_report_is_named_and_does_not_hold_back_the_phase():
    output, file = console()
    clock = Clock()
    with RunProgressDisplay(output, ["a", "b"], every=3.0, clock=clock) as shown:
        shown.update_disconnected(["b", "world"])  # a world is no agent
        assert file.getvalue() == "suspected down: b (reported by the broker)\n"
        shown.update("a", info(5, "", state="playing"))
        assert shown.phase == "running"
        clock.now = 2.0
        shown.update_disconnected([])
    assert file.getvalue().endswith("responding again: b\n")


def test_a_long_replay_shows_its_round_until_the_agent_is_back():
    clock = Clock()
    terminal, file = console()
    with RunProgressDisplay(terminal, ["a", "b"], clock=clock) as shown:
        for clock.now in range(25):
            shown.update("b", info(50, replay=(2 * clock.now, 50)))
        assert shown.panel_lines()["replaying"] == "b, round 48 of 50"
        shown.update("b", info(50))
        assert "replaying" not in shown.panel_lines()
    assert re.findall("replaying: b, round (.*) of 50", file.getvalue()) == ["20", "40"]
