"""Test in Chromium that the page says how a run has ended, and then calls no agent running."""

import asyncio
import contextlib
import signal
import subprocess
import sys
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.show.page.conftest import WAIT
from vicinal._cli.entry_point import main
from vicinal._results.record.journal.events import read_events

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

ENDLESS = """
import itertools, time, vicinal

def count(config):
    for k in itertools.count():
        time.sleep(0.02)
        yield vicinal.Say(k, record={"k": k})

if __name__ == "__main__":
    from vicinal._show import python_page
    python_page.DEFAULT_PAGE_PORT = 0
    vicinal.run([(0, 1)], count, lockstep=True, page=True, out="run")
"""
SCENARIO = 'topology.edges = [[0, 1]]\nmechanism.agent = "endless:count"\n'
OPTIONS = ["--lockstep", "--trace", "--quiet", "--out", "run"]
COMMANDS = {
    "script": ["endless.py"],
    "run --page": ["-m", "vicinal", "run", "endless.toml", "--page", "--port", "0", *OPTIONS],
    "page --live": ["-m", "vicinal", "page", "--port", "0", "--live", "endless.toml", "--", *OPTIONS],
}


def assert_states(eyes, expected):
    """Wait until the table of all agents has these states, because it follows the other views."""
    cells = "[...document.querySelectorAll('.table tbody td:has(i)')]"
    eyes.until(f"{cells}.map((cell) => cell.textContent).join() === '{','.join(expected)}'")


def open_saved(eyes, run_dir):
    assert main(["page", run_dir, "--save", "page.html"]) == 0
    eyes.open(Path("page.html").resolve().as_uri())


@pytest.fixture(autouse=True)
def _use_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.processes
@pytest.mark.skipif(sys.platform == "win32", reason="sends SIGINT")
@pytest.mark.parametrize("command", COMMANDS)
def test_after_ctrl_c_an_open_tab_says_so_and_has_the_last_steps(command, eyes):
    Path("endless.py").write_text(ENDLESS)
    Path("endless.toml").write_text(SCENARIO)
    with subprocess.Popen(
        [sys.executable, *COMMANDS[command]],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.default_int_handler) and None,
    ) as process:
        try:
            eyes.open(next(line for line in process.stdout if line.startswith("page: ")).split()[1])
            eyes.until("document.body.dataset.updates > 0 && document.body.dataset.round > 2")
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=WAIT)
        finally:
            process.kill()
    page = eyes.page
    page.wait_for_selector("#badge.interrupted")
    assert page.inner_text("#verdict h2").startswith("The run was interrupted: Ctrl-C")
    page.keyboard.press("End")
    assert_states(eyes, ["ended", "ended"])
    assert page.is_hidden("#problem")
    steps = page.inner_text(".count")
    page.click("#private")
    page.wait_for_selector("#private-problem:has-text('does not answer')")
    assert not page.is_checked("#private")
    open_saved(eyes, "run")
    page.keyboard.press("End")
    assert page.inner_text(".count") == steps


def fail_at_once(config):
    if config.agent == 1:
        raise ValueError("no prices today")
    yield vicinal.Say(1)


@pytest.mark.parametrize("trace", [False, True])
def test_a_run_that_fails_before_its_first_round_shows_why(trace, eyes):
    with pytest.raises(vicinal.RunFailed):
        vicinal.run(nx.path_graph(3), fail_at_once, virtual=True, trace=trace, out="run")
    open_saved(eyes, "run")
    assert eyes.page.inner_text("#verdict h2").startswith("The run failed: agent 1, round 0: ValueError")
    assert_states(eyes, ["ended", "failed", "ended"])
    assert eyes.page.is_hidden(".curves")
    assert eyes.complaints == []


def test_a_run_that_was_killed_while_it_started_has_no_running_agents(eyes):
    with pytest.raises(vicinal.RunFailed):
        vicinal.run(nx.path_graph(3), fail_at_once, virtual=True, out="run")
    Path("run/failed.json").unlink()
    open_saved(eyes, "run")
    assert eyes.page.inner_text("#badge") == "did not finish"
    assert_states(eyes, ["ended"] * 3)


async def raise_later(node):
    for k in range(100):
        node.record(k=k)
        node.broadcast(k)
        await asyncio.sleep(0.03)
        if node.id == "b" and k == 4:
            raise KeyError("door")


@pytest.mark.parametrize("virtual", [True, pytest.param(False, marks=pytest.mark.processes)])
def test_after_an_exception_its_agent_has_failed_and_the_others_have_ended(virtual, eyes):
    with contextlib.suppress(vicinal.RunFailed):
        vicinal.run(nx.path_graph("abc"), raise_later, duration=30, trace=True, virtual=virtual, out="run")
    open_saved(eyes, "run")
    page = eyes.page
    page.keyboard.press("End")
    assert_states(eyes, ["ended", "failed", "ended"])
    assert page.locator(".states tbody th").all_inner_texts() == ["a ended", "b failed", "c ended"]
    assert page.locator("#diagram .time").last.is_visible()
    page.keyboard.press("Home")
    eyes.until("!/failed|ended/.test(document.querySelector('.table tbody').textContent)")


SLOW = """
import pathlib, time, networkx as nx, vicinal

def step_slowly(config):
    yield vicinal.Say(0, record={"k": 0})
    if config.agent == "stuck":
        time.sleep(60)
    while True:
        time.sleep(2)  # so Ctrl-C comes long after the last sign of life
        if pathlib.Path("run/events.jsonl").exists():
            pathlib.Path("stepping").touch()
        time.sleep(0.5)
        yield vicinal.Say(1)

if __name__ == "__main__":
    graph = nx.union(nx.path_graph("ab"), nx.empty_graph(["stuck"]))
    vicinal.run(graph, step_slowly, hosts=3, out="run")
"""


@pytest.mark.processes
@pytest.mark.skipif(sys.platform == "win32", reason="sends SIGINT")
def test_ctrl_c_makes_nobody_fall_silent_and_keeps_an_earlier_silence(eyes):
    Path("slow.py").write_text(SLOW)
    with subprocess.Popen(
        [sys.executable, "slow.py"],
        stderr=subprocess.DEVNULL,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.default_int_handler) and None,
    ) as process:
        try:
            while not Path("stepping").exists():
                assert process.poll() is None
                eyes.page.wait_for_timeout(30)
            process.send_signal(signal.SIGINT)
            process.wait(WAIT)
        finally:
            process.kill()
    assert [(x["kind"], x["agents"]) for x in read_events(Path("run"))] == [("silent", ["stuck"])]
    open_saved(eyes, "run")
    assert_states(eyes, ["ended", "ended", "silent"])
    assert eyes.page.inner_text("#events").count("fell silent") == 1
