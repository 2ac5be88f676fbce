"""Test in Chromium that the views of a trace show who is absent, and claim no presence that is not known."""

import contextlib
import json
import time
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.show.page.test_endings import assert_states, open_saved
from vicinal._results.record.journal.events import read_events
from vicinal._results.record.run_files.directory import mark_run_live

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

ROUNDS = 6
CHURN = {"churn": {"leave": 0.4, "rejoin": 0.5}}
# JavaScript that gives, for each band of the time view, whether a bar covers the start of each round.
READ_BANDS = """(rounds) => {
    const labels = [...document.querySelectorAll(".spacetime svg > text")];
    const titles = labels.filter((text) => text.textContent.startsWith("round")).slice(0, rounds);
    const places = titles.map((text) => text.x.baseVal[0].value + 5);
    return [...document.querySelectorAll(".spacetime .band")].map((band) => {
        const bars = [...band.querySelectorAll("rect")].map((bar) => bar.getBBox());
        return places.map((place) => bars.some(({ x, width }) => x < place && place < x + width));
    });
}"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def greet(config):
    presences = []
    for _ in range(ROUNDS):
        presences.append(config.present)
        yield vicinal.Say(1, record={"x": 1})
    return presences


def run_ring():
    return vicinal.run(
        nx.cycle_graph(5), greet, links=CHURN, trace=True, lockstep=True, plot=False, out="run"
    )


def test_the_time_view_marks_who_is_absent(eyes):
    result = run_ring()
    result.save_page("run.html")
    eyes.open(Path("run.html").resolve().as_uri())
    eyes.page.select_option(".view", "time")
    presences = [result.values[i] for i in range(5)]
    assert not all(map(all, presences))
    assert eyes.page.evaluate(READ_BANDS, ROUNDS) == presences
    assert set(eyes.page.locator(".spacetime .absence").all_text_contents()) == {"absent"}
    assert eyes.complaints == []


def test_a_live_round_claims_no_presence_of_an_agent_that_has_yet_to_report(eyes, served):
    page, last = eyes.page, ROUNDS - 1
    result = run_ring()
    late = next(i for i in range(5) if not result.values[i][last])
    late_id = next(agent for agent, node in result.nodes.items() if node == late)
    # Take the run back to the moment at which one absent agent's last round is on its way to the recorder.
    trace = Path("run/trace.jsonl")
    events = [x for x in map(json.loads, trace.read_text("utf-8").splitlines()) if isinstance(x, list)]
    pending = [event for event in events if (event[0], event[2]) == (late_id, last)]
    trace.write_text("".join(f"{json.dumps(event)}\n" for event in events if event not in pending))
    Path("run/result.json").unlink()
    mark_run_live(Path("run"))

    def wait_for_state(state):
        eyes.until(f"document.querySelectorAll('.table tbody tr')[{late}].cells[1].textContent === '{state}'")
        assert page.locator(".states tbody th").all_inner_texts()[late] == f"{late} {state}"

    eyes.open(served("run"))
    wait_for_state("not known")
    assert page.inner_text(".clock") == f"round {last}"
    assert page.is_visible(".incomplete")
    assert f"incomplete: nothing has come yet from {late}." in page.inner_text(".log .current")
    assert page.inner_text(".log").count("incomplete") == 1
    assert not page.inner_text(".log .current .absent").startswith("absent")

    with trace.open("a") as file:
        file.writelines(f"{json.dumps(event)}\n" for event in pending)
    wait_for_state("absent")
    assert not page.is_visible(".incomplete")
    assert "incomplete" not in page.inner_text(".log")
    assert eyes.complaints == []


def greet_slowly(config):
    for _ in range(ROUNDS):
        time.sleep(config.rules["step"])  # as for an audience
        yield vicinal.Say(1, record={"x": 1})
    return 1


def wait_for_round(eyes, round_, states):
    """Wait until "All agents" has these states in a round."""
    cells = "[...document.querySelectorAll('.table tbody tr')].map((row) => row.cells[1].textContent).join()"
    eyes.until(f"document.querySelector('#where').textContent.startsWith('round {round_}')")
    eyes.until(f"{cells} === '{','.join(states)}'")


@pytest.mark.processes
def test_a_slow_run_under_churn_has_the_states_of_its_result_and_no_silence(eyes):
    # The five steps of a round take four seconds, in which their one process does nothing else.
    options = {"links": CHURN, "rules": {"step": 0.8}, "hosts": 1, "trace": True, "plot": False}
    result = vicinal.run(nx.cycle_graph(5), greet_slowly, out="run", **options)
    assert read_events(Path("run")) == []
    assert min(map(len, result.present)) < 5
    result.save_page("run.html")
    eyes.open(Path("run.html").resolve().as_uri())
    for round_, present in enumerate(result.present):
        assert eyes.page.inner_text(".clock") == f"round {round_}"
        wait_for_round(eyes, round_, ["running" if i in present else "absent" for i in range(5)])
        heads = eyes.page.locator(".states tbody th").all_inner_texts()
        assert heads == [str(i) if i in present else f"{i} absent" for i in range(5)]
        eyes.page.keyboard.press("ArrowRight")
    assert eyes.complaints == []


@pytest.mark.parametrize("trace", [False, True])
def test_absence_outranks_silence_in_every_part_of_the_page(trace, eyes):
    result = vicinal.run(nx.cycle_graph(5), greet, links=CHURN, trace=trace, lockstep=True, out="run")
    silence = {"time": 0.0, "kind": "silent", "text": "all", "agents": list(result.nodes), "lasts": None}
    Path("run/events.jsonl").write_text(f"{json.dumps(silence)}\n")
    result.save_page("run.html")
    page = eyes.page
    eyes.open(Path("run.html").resolve().as_uri())
    for round_ in range(1, ROUNDS - 1):
        page.locator(".slider" if trace else "#slider").fill(str(round_))
        states = ["silent" if i in result.present[round_] else "absent" for i in range(5)]
        wait_for_round(eyes, round_, states)
        if trace:
            heads = page.locator(".states tbody th").all_inner_texts()
            assert heads == [f"{i} {state}" for i, state in enumerate(states)]
    assert min(map(len, result.present[1 : ROUNDS - 1])) < 5


def greet_and_fail(config):
    for _ in range(ROUNDS):
        yield vicinal.Say(1, record={"x": 1})
    if config.agent == 4 and config.rules["fails"]:
        raise ValueError("no result")
    return 1


@pytest.mark.parametrize("fails", [False, True])
def test_the_final_states_are_the_same_with_and_without_a_trace(fails, eyes):
    options = {"links": CHURN, "rules": {"fails": fails}, "lockstep": True, "plot": False}
    for trace in (False, True):
        with pytest.raises(vicinal.RunFailed) if fails else contextlib.nullcontext():
            vicinal.run(nx.cycle_graph(5), greet_and_fail, trace=trace, out=f"run-{trace}", **options)
        result = vicinal.open_run(f"run-{trace}")
        assert len(result.present[-1]) < 4
        open_saved(eyes, f"run-{trace}")
        eyes.page.keyboard.press("End")
        assert_states(eyes, ["ended"] * 4 + ["failed"] if fails else ["done" for _ in result.values])
        assert "absent" not in eyes.page.inner_text(".states")
