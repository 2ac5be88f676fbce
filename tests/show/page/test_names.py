"""Test in Chromium that each kind of page calls the agents by the user's names, and never by their ids."""

import asyncio
import json
import math
import re
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.standing.service.test_settle import delete_debts
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

NAMES = ["Müller", "Σοφία", "田中", "Wohnung Erdgeschoss links", "Wohnung Erdgeschoss rechts"]
IDS = re.compile(r".{0,40}(?:Muller|node-\d|Wohnung_|Sud_).{0,40}")
GRAPH = nx.cycle_graph(NAMES)
OPTIONS = {"lockstep": True, "plot": False, "trace": True, "out": "runs/run"}
# JavaScript that notes all that the page ever shows: its texts, their tips, and what it writes on a canvas.
NOTE_TEXTS = """
    window.shown = new Set();
    const fillText = CanvasRenderingContext2D.prototype.fillText;
    CanvasRenderingContext2D.prototype.fillText = function (text, ...place) {
        shown.add(String(text));
        fillText.call(this, text, ...place);
    };
    window.noteTexts = () => {
        for (const part of document.querySelectorAll("title, body :not(script)")) {
            const texts = [...part.childNodes].map((child) => child.data);
            for (const text of [...texts, part.getAttribute("title"), part.ariaLabel]) shown.add(text ?? "");
        }
        return [...shown];
    };
"""
VISIT_STEPS = """() => {
    const slider = document.querySelector(".watch .slider");
    for (let step = 0; step < Math.min(slider.max, 40); step++) {
        slider.value = step;
        slider.dispatchEvent(new Event("input"));
        noteTexts();
    }
}"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def utility(x):
    return 10 * math.log(1 + x)


def greet(config):
    for _ in range(4):
        heard = yield vicinal.Say(
            config.agent, record={"parent": min(config.in_neighbours), "x": config.private}
        )
    return sorted(heard.broadcasts)


def run_function():
    private = {name: k for k, name in enumerate(NAMES)}
    vicinal.run(GRAPH, greet, private=private, links={"churn": {"leave": 0.3, "rejoin": 0.5}}, **OPTIONS)


async def complain(node):
    for other in node.neighbours:
        node.send(other, node.id)
    await asyncio.sleep(0.3)
    if node.id == "Σοφία":
        raise RuntimeError("no answer")


def run_failing_agents():
    faults = {"event": [{"kind": "crash", "at": 0.1, "agents": ["田中"]}]}
    with pytest.raises(vicinal.RunFailed):
        vicinal.run(GRAPH, complain, virtual=True, duration=1, faults=faults, trace=True, out="runs/run")


def run_consensus():
    vicinal.run(GRAPH, "consensus", private={name: k for k, name in enumerate(NAMES)}, **OPTIONS)


def run_goods():
    vicinal.run(GRAPH, "private-goods", utilities=dict.fromkeys(NAMES, utility), capacities=[12], **OPTIONS)


def run_network():
    flows = {name: {"from": "Köln", "to": "東京"} for name in NAMES}
    environment = {"backbone": {"edges": [["Köln", "東京", 9]]}, "flows": flows}
    problem = {"utilities": dict.fromkeys(NAMES, utility), "environment": environment}
    vicinal.run({"topology": {"links": "hub"}}, "unicast", **problem, **OPTIONS)


def run_links_as_agents():
    graph = nx.star_graph(["Süd 1", *NAMES])
    vicinal.run(graph, "maxmin", capacities={"Süd 1": 5.0}, **OPTIONS)


def run_plan():
    cars = {name: {"device": "vehicle", "energy": 1 + k, "power": 7} for k, name in enumerate(NAMES)}
    plan = {"kind": "convex", "periods": 2, "tariff": [0.1, 0.2], "limits": {"cable": {"upper": 9}}}
    vicinal.run(GRAPH, "clearing", environment=plan | {"agents": cars}, **OPTIONS)


def assert_shows_only_names(eyes):
    texts = eyes.page.evaluate("noteTexts()")
    assert IDS.findall("\n".join(texts)) == []
    assert all(any(name in text for text in texts) for name in NAMES)
    assert eyes.complaints == []


@pytest.mark.parametrize(
    "start",
    [run_function, run_failing_agents, run_consensus, run_goods, run_network, run_links_as_agents, run_plan],
)
def test_the_page_of_a_run_shows_no_id(start, eyes, served):
    page = eyes.page
    start()
    page.add_init_script(NOTE_TEXTS)
    eyes.open(served("runs/run"))
    with page.expect_response("**/private*"):
        page.check("#private")
    for link in page.locator("#links tbody button").all():
        link.click()
        page.evaluate("noteTexts()")
    page.evaluate(VISIT_STEPS)
    page.select_option(".view", "time")
    lanes = page.locator(".spacetime .agent").all_text_contents()
    assert len(set(lanes)) == len(lanes) >= len(NAMES)
    titles = page.locator(".table thead th").all_text_contents()
    assert len(set(titles)) == len(titles)
    assert_shows_only_names(eyes)


def test_an_id_that_looks_like_a_word_is_not_shown_either(eyes):
    utilities = {"müller": {"theta": [-1], "sigma": [1]}, "jörg": {"theta": [-1], "sigma": [20]}}
    result = vicinal.run([tuple(utilities)], "private-goods", utilities=utilities, capacities=[1], **OPTIONS)
    result.save_page("run.html")
    eyes.open(Path("run.html").resolve().as_uri())
    text = eyes.page.text_content("#verdict")
    assert "of müller" in text
    assert "muller" not in text


def test_the_page_of_a_counterexample_shows_no_id(eyes):
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation(GRAPH, complain).run()
    caught.value.save_page("bug.html")
    eyes.page.add_init_script(NOTE_TEXTS)
    eyes.open(Path("bug.html").resolve().as_uri())
    eyes.page.evaluate(VISIT_STEPS)
    assert_shows_only_names(eyes)


def test_the_list_of_runs_shows_no_id(eyes, served):
    run_failing_agents()
    eyes.page.add_init_script(NOTE_TEXTS)
    eyes.open(served("runs", "--list"))
    eyes.page.wait_for_selector("#runs tbody tr")
    assert IDS.findall("\n".join(eyes.page.evaluate("noteTexts()"))) == []


def test_the_page_of_ledgers_shows_no_id(eyes, served):
    ids = ["Muller", "node-2", "node-3", "Wohnung_Erdgeschoss_links", "Wohnung_Erdgeschoss_rechts"]
    network = {
        "environment": {"capacities": [10.0]},
        "mechanism": {"name": "summary"},
        "topology": {"nodes": NAMES, "edges": list(GRAPH.edges)},
        "fallback": dict.fromkeys(ids, 2),
        "decisions": {"interval": 3600},
    }
    Path("net.json").write_text(json.dumps(network))
    rows = [f"0:00,{member},-0.5,{3 + k}" for k, member in enumerate(ids)]
    Path("day.csv").write_text("\n".join(["time,agent,theta,sigma", *rows]))
    times = ["--set=inputs.date=2027-01-05", "--set=inputs.timezone=UTC", "--set=inputs.until=2:00"]
    assert main(["run", "net.json", "--inputs", "day.csv", "--virtual", "--out", "study", *times]) == 0
    delete_debts(Path("study", ids[-1]))
    page = eyes.page
    page.add_init_script(NOTE_TEXTS)
    eyes.open(served("study"))
    assert f"it is missing at {NAMES[-1]}" in page.inner_text("#comparison")
    for name in NAMES:
        page.select_option("#member", label=name)
        page.wait_for_selector(f"#title:has-text('{name} in')")
        assert_shows_only_names(eyes)


def test_the_key_of_a_chart_has_each_whole_name_on_a_phone(eyes):
    run_plan()
    vicinal.open_run("runs/run").save_page("plan.html")
    eyes.page.set_viewport_size({"width": 390, "height": 800})
    eyes.open(Path("plan.html").resolve().as_uri())
    entries = eyes.page.locator(".periods figure", has_text="Use under cable").locator(".keys span").all()
    assert {entry.inner_text() for entry in entries} == {*NAMES, "total", "upper"}
    assert all(box["x"] + box["width"] < 390 for box in (entry.bounding_box() for entry in entries))
