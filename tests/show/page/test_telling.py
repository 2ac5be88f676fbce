"""Tests in Chromium that the page tells values apart, and shows a run's end, faults and failure truly."""

import asyncio
import itertools
import random
import subprocess
import sys

import networkx as nx
import pytest

import vicinal
from tests.show.page.drawings import KEEP_DRAWINGS, read_graph
from tests.show.page.test_classroom import ALL_AGENTS, TRACE, read_column
from tests.show.page.test_watch import read_step
from vicinal.agents import KeyValue, linearizable

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]
# Forget the drawing and move the slider in one turn, so that no pending drawing comes between them.
GO_TO_STEP = """(slider, k) => {
  document.querySelector("#graph canvas").drawn = [];
  slider.value = Number(slider.min) + k;
  slider.dispatchEvent(new Event("input"));
}"""


@pytest.fixture
def page(eyes):
    eyes.page.add_init_script(KEEP_DRAWINGS)
    yield eyes.page
    assert eyes.complaints == []


@pytest.fixture
def show(eyes, page, tmp_path):
    def open_page(source):
        source.save_page(tmp_path / "run.html")
        eyes.open((tmp_path / "run.html").as_uri())

    return open_page


def recite(config):
    for value in config.private:
        yield vicinal.Say(value, record={"x": value})
    return value


def run_recital(rounds, **options):
    """Return a run on a ring in which agent ``i`` records ``rounds[k][i]`` in round ``k``."""
    private = dict(enumerate(zip(*rounds, strict=True)))
    return vicinal.run(
        nx.cycle_graph(len(private)), recite, private=private, lockstep=True, out=False, **options
    )


@pytest.mark.parametrize(
    ("agents", "write", "trace"),
    [(14, int, True), (14, "group {}".format, True), (14, int, False), (32, int, False)],
    ids=["numbers", "labels", "no trace", "small nodes"],
)
def test_few_values_have_a_colour_each_and_keep_it(agents, write, trace, show, page, eyes):
    rng = random.Random(agents)
    rounds = [[write(5000 * i) for i in range(agents)]]  # on their scale, the numbers below 14 look alike
    for count in (9, 3, 5, 5, 2):
        few = rng.sample([*rounds[-1][:2], *map(write, range(1, 14))], count)
        rounds.append([few[i % count] for i in range(agents)])
    show(run_recital(rounds, trace=trace))
    slider = ".slider" if trace else "#slider"
    if not trace:
        page.select_option("#colour", "x")
    order = page.evaluate("JSON.parse(document.querySelector('#saved').textContent).run.nodes.map(Number)")
    before = {}
    for k, values in enumerate(rounds):
        page.eval_on_selector(slider, GO_TO_STEP, k)
        eyes.until("document.querySelector('#graph canvas').drawn.length")
        pairs = {(values[i], disc["fill"]) for i, disc in zip(order, read_graph(page)["discs"], strict=True)}
        colours = dict(pairs)
        assert len(colours) == len(pairs)
        assert all(before[value] == colours[value] for value in before.keys() & colours.keys())
        if k > 0:
            assert len(set(colours.values())) == len(colours)
            assert all(colour.startswith("#") for colour in colours.values())  # none is a shade of the scale
        before = colours


def test_none_and_false_differ_and_so_do_results_that_were_no_state(show, page):
    def decide(config):
        yield vicinal.Say(record={"decided": [None, False, True][config.agent]})
        return ["abort", "commit", 7][config.agent]

    show(vicinal.run(nx.path_graph(3), decide, lockstep=True, trace=True, out=False))
    for key in ("Home", "End"):
        page.keyboard.press(key)
        assert len({disc["fill"] for disc in read_graph(page)["discs"]}) == 3


@pytest.mark.parametrize(("middle", "step"), [(50, 1 / 1500), (230, 0.007), (-1e-2, 3e-8)])
def test_close_values_read_differently_everywhere(middle, step, show, page):
    values = [middle + step * (i + 0.3) for i in range(5)]
    show(run_recital([[0.0] * 5, values], trace=True))
    page.keyboard.press("ArrowRight")
    page.select_option(".view", "time")
    labels = set(page.locator(".band .value").all_text_contents())
    page.select_option(".view", "graph")
    page.keyboard.press("End")
    page.keyboard.press("ArrowLeft")
    cells = list(read_column(page, TRACE, "x").values())
    assert [float(text) for text in cells] == pytest.approx(values, abs=step / 2, rel=0)
    assert set(cells) <= labels
    drawn = [text["text"] for text in read_graph(page)["texts"]]
    assert all(drawn.count(text) >= 2 for text in cells)  # in a node, and on a message


def test_long_names_and_labels_stay_different(show, page):
    names = [f"charging-station-{side}-of-the-depot-{k}" for side in ("north", "south") for k in (1, 10, 11)]
    private = {name: [name] for name in names}
    show(vicinal.run(nx.cycle_graph(names), recite, private=private, lockstep=True, trace=True, out=False))
    page.uncheck(".with-messages")
    graph = read_graph(page)
    centres = [disc["x"] for disc in graph["discs"]]
    assert len({text["text"] for text in graph["texts"] if text["x"] in centres}) >= len(names)
    page.select_option(".view", "time")
    assert len(set(page.locator(".spacetime .agent").all_text_contents())) == len(names)
    assert len(set(page.locator(".band .value").all_text_contents())) == 2 * len(names)  # with "returns"


async def take_first_reply(node):
    if node.id == "client":
        calls = [asyncio.create_task(node.call(peer, "get")) for peer in node.neighbours]
        await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
        for call in calls:
            call.cancel()
    async for message in node:
        node.reply(message, 1)


def test_a_spare_reply_arrives_unused_and_causes_nothing(show, page):
    show(vicinal.run({"client": ["a", "b"]}, take_first_reply, duration=1, virtual=True, trace=True))
    page.select_option(".view", "time")
    page.click(".log .step:has(.unused) > button")
    assert read_step(page)[0].endswith("unused: its call no longer waited")
    assert page.locator(".lost").count() == 0
    assert page.locator(".message.arrived.unused:not(.cause)").count() == 1
    assert page.is_visible(".key-unused")


async def read_from_backup(node):
    if node.id == "client":
        with node.operation("write", "x", 1):
            await node.call("primary", ("put", 1))
        with node.operation("read", "x") as operation:
            operation.result = await node.call("backup", ("get",))
        await asyncio.sleep(1)
        node.send("primary", ("later",))
    async for message in node:
        if message.body != ("later",):
            node.reply(message, None)


@pytest.mark.parametrize("has_directory", [False, True])
def test_a_failure_opens_at_the_impossible_operation(has_directory, show, page, tmp_path):
    graph = {"client": ["primary", "backup"]}
    options = {"duration": 3, "eventually": [linearizable(KeyValue())], "virtual": True, "trace": True}
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.run(graph, read_from_backup, out=tmp_path / "run", **options)
    show(vicinal.open_run(tmp_path / "run") if has_directory else caught.value)
    lines = read_step(page)
    assert lines[0].startswith("client gets from backup")
    assert lines[-1].startswith("✗")
    assert page.locator(".log .current ~ .step").count() > 0


def test_a_mechanism_ends_with_its_result_and_has_no_caption_without_a_map(show, page, eyes):
    result = vicinal.run("network-corn-5", lockstep=True, trace=True, out=False)
    show(result)
    page.keyboard.press("End")
    assert page.inner_text(".clock") == "result"
    eyes.until("!document.querySelector('.table tbody').textContent.includes('running')")
    frame = result.to_frame("pyarrow").to_pydict()
    taxes = dict(zip(frame["agent"], frame["tax"], strict=True))
    for table, digits in ((ALL_AGENTS, 5), (TRACE, 4)):
        shown = read_column(page, table, "tax")
        assert {i: float(shown[i]) for i in taxes} == {i: float(f"{x:.{digits}g}") for i, x in taxes.items()}
    assert page.inner_text(".links .quiet") == ""


async def serve_until_the_end(node):
    node.state["role"] = "server" if node.id else "client"
    if node.id:
        await asyncio.Event().wait()


def test_async_agents_that_run_to_the_end_show_their_states_in_the_result(show, page):
    show(vicinal.run([(0, 1)], serve_until_the_end, duration=1, virtual=True, trace=True))
    page.keyboard.press("End")
    assert page.inner_text(".clock") == "result"
    assert {"client", "server"} <= {text["text"] for text in read_graph(page)["texts"]}


def test_a_user_s_numbers_have_curves_under_any_name(show, page):
    names = ["depth", "step", "delta", "N"]

    def count(config):
        for k in range(3):
            yield vicinal.Say(record=dict(zip(names, itertools.count(k), strict=False)))

    show(vicinal.run([(0, 1)], count, lockstep=True, out=False))
    assert sorted(page.locator("#tabs button").all_text_contents()) == sorted(names)


SCRIPT = """
import pathlib, sys, time
import vicinal

def wait_for_start(config):
    while not pathlib.Path(config.rules["start"]).exists():
        time.sleep(0.05)
    yield vicinal.Say("hello")
    return "over"

if __name__ == "__main__":
    vicinal.run([(0, 1)], wait_for_start, rules={"start": sys.argv[1]}, page=True)
"""


@pytest.mark.processes
def test_a_tab_is_live_only_with_a_server_and_gets_the_end_before_that_stops(eyes, tmp_path):
    pytest.importorskip("uvicorn")
    page, start = eyes.page, tmp_path / "start"
    (tmp_path / "script.py").write_text(SCRIPT)
    command = [sys.executable, tmp_path / "script.py", start]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as script:
        try:
            page.route("**/events?*", lambda route: route.abort())
            eyes.open(next(line.split()[1] for line in script.stderr if line.startswith("page: http")))
            eyes.until("document.querySelector('#badge').textContent === 'no connection'")
            eyes.until("document.querySelector('.table tbody').textContent.includes('not known')")
            notice = page.locator("#problem").bounding_box()
            assert notice["y"] + notice["height"] <= page.locator("#watch").bounding_box()["y"]
            page.unroute("**/events?*")
            eyes.until("document.querySelector('#badge').textContent.startsWith('live')")
        finally:
            start.touch()
        script.communicate()
    eyes.until("document.querySelector('.log').textContent.includes('returns over')")
    page.keyboard.press("End")
    assert (page.inner_text("#badge"), page.inner_text(".clock")) == ("finished, not checked", "result")
    assert page.is_hidden("#problem")
