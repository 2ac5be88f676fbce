"""Tests that step through traced runs and counterexamples in Chromium, and tests of outages on the page."""

import asyncio
import json
import os
import signal

import networkx as nx
import pytest

import vicinal
from vicinal import Failure, Say, Simulation
from vicinal._cli.entry_point import main
from vicinal._show.page import scene
from vicinal._show.page.html_export import render_html, save_page
from vicinal._show.page.run_follower import RunFollower

pytestmark = pytest.mark.extended("runs agents, and drives a browser")

NAME = "<u>x</u>"
BODY = "</script><img src=x onerror=alert(1)>"
# JavaScript that keeps the texts of each canvas's latest drawing.
KEEP_TEXTS = """
const pen = CanvasRenderingContext2D.prototype;
const { clearRect, fillText } = pen;
pen.clearRect = function (...rest) { this.canvas.texts = []; clearRect.apply(this, rest); };
pen.fillText = function (...rest) { this.canvas.texts?.push(rest[0]); fillText.apply(this, rest); };
"""
DRAWN = "document.querySelector('#graph canvas').texts"


@pytest.fixture
def page(eyes):
    eyes.page.add_init_script(KEEP_TEXTS)
    yield eyes.page
    assert eyes.page.locator("img, u").count() == 0
    assert eyes.complaints == []


def read_step(page):
    return [line.strip() for line in page.locator(".log .current p").all_inner_texts()]


def pass_token(config):
    has_token = config.agent == 2
    for round_, receiver in enumerate([10, NAME, None]):
        to = {receiver: ("token", BODY)} if has_token and receiver else {}
        heard = yield Say(to=to, record={"held": 7 * has_token, "round": round_})
        has_token = bool(heard.direct)
    return "over"


@pytest.fixture
def token_run(tmp_path):
    graph = nx.Graph([(10, NAME, {"km": 41}), (2, 10, {"km": 42})])
    options = {"lockstep": True, "plot": False, "trace": True}
    vicinal.run(graph, agent=pass_token, out=tmp_path / "run", **options)
    return tmp_path / "run"


@pytest.mark.browser
def test_the_keys_step_through_exactly_the_messages_that_were_sent(token_run, tmp_path, eyes, page):
    save_page(token_run, tmp_path / "run.html")
    eyes.open((tmp_path / "run.html").as_uri())
    assert page.locator(".states tbody th").all_inner_texts() == [NAME, "2", "10"]
    assert sorted(page.evaluate(DRAWN)) == sorted([NAME, "2", "10", "7", "0", "0", "41", "42", "token …"])
    assert f"2 → 10 token '{BODY}'" in read_step(page)
    page.keyboard.press("ArrowRight")
    assert [line for line in read_step(page) if "→" in line] == [f"10 → {NAME} token '{BODY}'"]
    page.keyboard.press("ArrowRight")
    assert page.inner_text(".clock") == "round 2"
    assert page.inner_text(".as-of") == "values after round 1"
    assert "token …" not in page.evaluate(DRAWN)
    page.keyboard.press("End")
    assert page.evaluate(DRAWN).count("over") == 3

    page.locator(".states tbody tr").first.click()
    assert page.locator(".log .send").count() == 1
    page.keyboard.press("Escape")
    assert page.locator(".log .send").count() == 2
    page.set_viewport_size({"width": 400, "height": 800})
    eyes.until("document.documentElement.scrollWidth === 400")


def test_a_browser_gets_only_the_events_from_the_first_that_it_lacks(token_run):
    follower = RunFollower(scene.read_scene(token_run))
    first = follower.read_trace()
    assert follower.read_trace(first["version"])["events"] == []
    for round_ in (2, 3):  # the line of round 2 belongs before some that the browser has
        with (token_run / "trace.jsonl").open("a") as file:
            file.write(json.dumps([first["events"][0][0], 0, round_, "state", {"late": "1"}]) + "\n")
        news = follower.read_trace(first["version"])
    assert 0 < news["kept"] < len(first["events"])
    assert first["events"][: news["kept"]] + news["events"] == follower.read_trace("unknown")["events"]


async def grant_once(node):
    if node.id == NAME:
        node.state["granted"] = False
        async for sender, _ in node:
            if not node.state["granted"]:
                node.state["granted"] = True
                node.send(sender, ("grant", BODY))
    node.state["grants"] = 0
    for number in range(3):  # the first is held, and the third meets the crash
        await asyncio.sleep(1)
        node.send(NAME, ("ask", number))
    async for _ in node:
        node.state["grants"] += 1


def one_grant(net):
    assert net.states["client"].get("grants", 0) < 2, BODY


@pytest.mark.browser
def test_a_counterexample_shows_the_late_message_and_what_the_restart_lost(tmp_path, eyes, page):
    events = [
        {"kind": "hold", "at": 0.5, "links": [["client", NAME]], "lasts": 4},
        {"kind": "crash", "at": 2.5, "agents": [NAME], "down": 1},
    ]
    options = {"always": [one_grant], "faults": {"event": events}, "duration": 6}
    with pytest.raises(Failure) as caught:
        Simulation([("client", NAME)], grant_once, **options).run()
    caught.value.save_page(tmp_path / "bug.html")
    eyes.open((tmp_path / "bug.html").as_uri())
    assert BODY in page.inner_text(".failure h2")
    assert "client grants = 2 (was 1)" in read_step(page)
    assert "ask 2 ✕ lost" in page.inner_text(".log")
    page.click(f".log button:text('late, overtaken, from before {NAME} restarted')")
    assert read_step(page) == [f"client → {NAME} ask 0 held back"]

    page.click(".failure button:text('crash')")
    assert page.text_content(".spacetime .absence") == "crashed"
    page.select_option(".view", "graph")
    eyes.until(f"{DRAWN}.includes('down')")
    assert page.inner_text(".states .old th") == f"{NAME} down"
    page.select_option(".shown", "granted")
    page.click(".later")
    assert read_step(page) == [f"{NAME} starts again", f"{NAME} granted = False (before the restart: True)"]
    assert "down" not in page.evaluate(DRAWN)


async def ping_twice(node):
    if node.id == "a":
        for _ in range(2):
            await asyncio.sleep(1)
            node.send("b", "ping")
    await asyncio.sleep(2.1)


@pytest.mark.browser
def test_a_duplicate_does_not_delay_its_original_and_an_unused_message_is_no_loss(tmp_path, eyes, page):
    hold = {"kind": "hold", "at": 0.5, "links": [["a", "b"]], "lasts": 1, "duplicate": True}
    with Simulation([("a", "b")], ping_twice, trace=True, faults={"latency": 0.25, "event": [hold]}) as sim:
        sim.advance(3)
    sim.save_page(tmp_path / "run.html")
    eyes.open((tmp_path / "run.html").as_uri())
    assert [line.strip() for line in page.locator(".log :is(.send, .arrive)").all_inner_texts()] == [
        "a → b ping a duplicate is held back",
        "b gets from a ping",
        "b gets from a ping a duplicate: sent at 1.000 s",
        "a → b ping",
        "b gets from a ping unused: its receiver had returned",
    ]


async def ping_and_wait(node):
    await ping_twice(node)
    await asyncio.Event().wait()


def has_results(net):
    assert net.results


@pytest.mark.browser
def test_a_failure_long_after_the_last_event_has_its_own_step(tmp_path, eyes, page):
    events = [
        {"kind": "hold", "at": 0.5, "links": [["a", "b"]], "lasts": 1},
        {"kind": "cut", "at": 2, "links": [["a", "b"]], "lasts": 1e-9},
        {"kind": "pause", "at": 5, "agents": ["b"], "lasts": 1},
    ]
    options = {"eventually": [has_results], "faults": {"event": events}, "duration": 10}
    with pytest.raises(Failure) as caught:
        Simulation([("a", "b")], ping_and_wait, **options).run()
    caught.value.save_page(tmp_path / "bug.html")
    eyes.open((tmp_path / "bug.html").as_uri())
    assert page.inner_text(".clock") == "10.000 s"
    assert page.locator(".states .old").count() == 0
    page.click(".failure button:text('for an instant')")
    page.locator(".states tbody tr").first.click()
    assert "✗ has_results at 10.000 s" in page.inner_text(".log .step:last-child")
    assert "release of the messages that were held back" in page.inner_text(".log")
    assert "for 1e-09 s" in caught.value.diagram


@pytest.mark.browser
def test_a_reply_and_a_call_say_what_they_are_once(tmp_path, eyes, page):
    events = [["a", 0, 1, "send", ["b"], "ok", "reply 'ok'", "1"]]
    events.append(["a", 0, 1, "send", ["b"], "call", "call 5", "2"])  # a number has no kind of its own
    run = {"title": NAME, "ids": ["a", "b"], "links": [[0, 1]], "places": [[0, 0], [1, 0]]}
    html = render_html({"run": run, "trace": {"timed": True, "events": events}})
    (tmp_path / "run.html").write_text(html, "utf-8")
    eyes.open((tmp_path / "run.html").as_uri())
    assert read_step(page) == ["a → b reply ok arrival not seen", "a → b call 5 arrival not seen"]
    assert "reply ok" in page.evaluate(DRAWN)


@pytest.mark.browser
def test_a_page_claims_no_loss_and_no_state_that_its_trace_lacks(tmp_path, eyes, page):
    events = [
        ["a", 0, 0, "state", {"role": "'leader'"}],
        ["a", 0, 1, "send", ["b"], "ping", "'ping'", "1"],
        ["a", 0, 2, "fault", "pause", "pause a", {"lasts": 1, "links": []}],
        ["a", 0, 4, "fault", "stopped", "a stopped", {"lasts": None, "links": []}],
        ["a", 0, 5, "fault", "back", "a is back", {"lasts": None, "links": []}],
    ]
    run = {"title": NAME, "ids": ["a", "b"], "links": [[0, 1]], "places": [[0, 0], [1, 0]]}
    html = render_html({"run": run, "trace": {"timed": True, "events": events, "cut": True}})
    (tmp_path / "run.html").write_text(html, "utf-8")
    eyes.open((tmp_path / "run.html").as_uri())
    assert page.inner_text(".log .send") == "a → b ping arrival not seen"
    for expected in ["leader", "leader", "paused", "leader", "stopped", "", ""]:
        assert page.evaluate(DRAWN)[0] == expected
        page.keyboard.press("ArrowRight")


SCENARIO = """
topology = { generator = "complete", agents = 3 }
[mechanism]
agent = "watched_agent:beat"
"""
AGENT = """
import asyncio, os

async def beat(node):
    if node.rules.get("records"):
        node.record(value=70 + node.id)
    if node.rules.get("tells_pid"):
        node.state.update(role="awake", pid=os.getpid())
    while True:
        node.broadcast("beat")
        await asyncio.sleep(1)
"""
FAULTS = """
[faults]
event = [
    { kind = "crash", at = 1, agents = [0], down = "forever" },
    { kind = "pause", at = 1.9, agents = [1], lasts = 0.2 },
    { kind = "partition", at = 1.9, groups = [[2]], lasts = 0.2 },
]
"""


def write_scenario(folder, text):
    (folder / "watched_agent.py").write_text(AGENT)
    (folder / "beat.toml").write_text(SCENARIO + text)
    return str(folder / "beat.toml")


@pytest.mark.browser
@pytest.mark.parametrize("records", ["true", "false"])
def test_a_replay_without_a_trace_shows_outages_in_place_of_old_values(records, tmp_path, eyes, page):
    scenario = write_scenario(tmp_path, f"duration = 4\nrules.records = {records}\n{FAULTS}")
    vicinal.run(scenario, virtual=True, plot=False, out=tmp_path / "run")
    assert main(["page", str(tmp_path / "run"), "--save", str(tmp_path / "run.html")]) == 0
    eyes.open((tmp_path / "run.html").as_uri())
    assert page.locator("#legend span").all_inner_texts()[:2] == ["done 2", "down 1"]
    assert page.is_visible("#unmeasured") == (records == "false")
    page.fill("#slider", str(eyes.number("frame") // 2))
    eyes.until("document.querySelector('#legend').innerText.includes('dashed edges')")
    assert page.evaluate(DRAWN) == ["down", "0", "paused", "1", "72" if records == "true" else "running", "2"]
    assert page.locator(".table .old").count() == 2


@pytest.mark.browser
@pytest.mark.processes
def test_a_live_page_shows_a_suspended_process_as_silent_until_it_is_back(tmp_path, served, eyes, page):
    scenario = write_scenario(tmp_path, "duration = 300\nrules.tells_pid = true")
    eyes.open(served("--live", scenario, "--quiet", "--", "--trace", "--out", tmp_path / "run"))
    all_awake = f"{DRAWN}.filter((text) => text === 'awake').length === 3"
    eyes.until(all_awake)
    pid = int(page.evaluate("document.querySelector('.states td:last-child').title"))
    os.kill(pid, signal.SIGSTOP)
    try:
        eyes.until(f"{DRAWN}.includes('silent') && !({all_awake})")
    finally:
        os.kill(pid, signal.SIGCONT)
    eyes.until(all_awake)
