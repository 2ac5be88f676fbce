"""Tests in Chromium that the page shows textbook protocols truly: final values, fates, edges and captions."""

import asyncio
import io
import itertools
import math
import re

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.show.page.test_watch import read_step

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

# What each agent records in each round, and how the page writes that.
RECORDS = {
    "a": [0, 1, 2, 3, 4],
    "b": [math.inf, math.inf, 1, 9, math.inf],
    "c": [5, math.nan, 6, 7, math.nan],
    "d": [5, None, 6, None, None],
    "e": [1.5, 2, -math.inf, 8, -math.inf],
}
WORDS = {"inf": "∞", "-inf": "-∞", "nan": "NaN"}
# JavaScript that gives a table's column by agent.
READ_COLUMN = """([selector, title]) => {
    const [head, ...rows] = [...document.querySelector(selector).rows].map((row) => [...row.cells]);
    const k = head.findIndex((cell) => cell.textContent === title);
    return Object.fromEntries(rows.map((row) => [row[0].firstChild.textContent, row[k]?.textContent]));
}"""
TRACE, ALL_AGENTS, OUTCOME = ".states table", ".table table", ".outcome table"


@pytest.fixture
def page(eyes):
    yield eyes.page
    assert eyes.complaints == []


@pytest.fixture
def show(eyes, page, tmp_path):
    def open_page(source):
        source.save_page(tmp_path / "run.html")
        eyes.open((tmp_path / "run.html").as_uri())

    return open_page


def read_column(page, table, title):
    return page.evaluate(READ_COLUMN, [table, title])


def wait_for_column(eyes, title, column):
    """Wait until "All agents", which is drawn a few times a second, has these texts."""
    eyes.until(f"String(Object.values(({READ_COLUMN})({[ALL_AGENTS, title]}))) === {','.join(column)!r}")


def recite(config):
    for value in RECORDS[config.agent]:
        yield vicinal.Say(1, record={"distance": value, "pair": None if value is None else [1, value]})
    return {"a": 4, "b": math.inf, "e": -math.inf}.get(config.agent)


def run_recital(**options):
    return vicinal.run(nx.path_graph(RECORDS), recite, lockstep=True, plot=False, **options)


@pytest.mark.parametrize("every", [1, 2])
def test_each_table_agrees_with_the_trace_in_every_step(every, show, page, eyes):
    show(run_recital(trace=True, overrides={"record.every": every}))
    for step in (0, 1, 2, 3, 4, 4):  # the result keeps the last record
        column = {i: WORDS.get(str(values[step]), str(values[step])) for i, values in RECORDS.items()}
        assert read_column(page, TRACE, "distance") == column
        in_table = list(column.values())
        wait_for_column(eyes, "distance", in_table)
        wait_for_column(eyes, "pair, entry 1", in_table)
        page.keyboard.press("ArrowRight")
    returned = {"a": "4", "b": "∞", "c": "None", "d": "None", "e": "-∞"}
    assert read_column(page, TRACE, "(returned)") == returned
    assert read_column(page, OUTCOME, "value") == returned | {"c": "None", "d": "None"}
    wait_for_column(eyes, "value", ["4", "∞", "–", "–", "-∞"])
    assert page.inner_text(".summary") == "values: -∞ to ∞, at the 3 of 5 agents with a number"


def test_without_a_trace_a_final_value_is_exact_or_has_its_round(show, page):
    show(run_recital())
    # Agent d has given its 6 with its third message, so the value is that after round 1.
    column = {"a": "4", "b": "∞", "c": "NaN", "d": "6 (after round 1)", "e": "-∞"}
    assert read_column(page, ALL_AGENTS, "distance") == column
    page.click("#tabs [data-name=distance]")
    assert {"ends as ∞: b", "ends as NaN: c", "ends as -∞: e"} <= set(
        page.locator("#below-keys span").all_inner_texts()
    )
    page.click(".table tbody tr:nth-child(3)")
    assert read_column(page, "#details table", "distance") == {
        "c": "NaN",
        "b": "∞",
        "d": "6 (after round 1)",
    }


def find_distance(config):
    distance = math.inf if config.agent else 0
    for _ in range(3):
        heard = yield vicinal.Say(distance, record={config.rules["name"]: distance})
        distance = min(distance, *(other + 1 for other in heard.broadcasts.values()))
    return distance


@pytest.mark.parametrize(
    ("name", "expected"), [("value", None), ("estimate", {i: float(i) for i in range(4)})]
)
def test_a_result_replaces_an_infinite_last_record_of_its_series(name, expected, show, page):
    options = {"rules": {"name": name}, "expected": expected, "lockstep": True, "plot": False}
    show(vicinal.run(nx.path_graph(4), find_distance, **options))
    assert read_column(page, ALL_AGENTS, name) == {i: i for i in "0123"}
    assert "ends as" not in page.inner_text("#below-keys")


def return_table(config):
    yield vicinal.Say(1, record={"known": 1})
    return [1, 0] if config.agent else [0, math.inf]


def test_a_returned_vector_keeps_its_finite_entries_beside_infinity(show, page):
    show(vicinal.run([(0, 1)], return_table, lockstep=True, plot=False))
    assert read_column(page, ALL_AGENTS, "value, entry 0") == {"0": "0", "1": "1"}
    assert read_column(page, ALL_AGENTS, "value, entry 1") == {"0": "∞", "1": "0"}


async def lose_route(node):
    node.record(distance=9)
    await asyncio.sleep(0.5)
    node.record(distance=math.inf if node.id else 1)
    await asyncio.sleep(9)


@pytest.mark.parametrize("trace", [False, True])
def test_an_async_agent_s_lost_route_does_not_end_at_its_last_length(trace, show, page, eyes):
    show(vicinal.run([(0, 1)], lose_route, duration=1, virtual=True, trace=trace, plot=False))
    if trace:
        page.keyboard.press("End")
    eyes.until(f"({READ_COLUMN})({[ALL_AGENTS, 'distance']})[0] === '1'")
    final = read_column(page, ALL_AGENTS, "distance")["1"]
    if trace:
        assert final == read_column(page, TRACE, "distance")["1"] == "∞"
    else:
        assert final.startswith("9 (at 0.")


async def chat(node):
    if node.id == "a":
        node.send("b", "first")
        await asyncio.sleep(0.05)
        node.send("b", "second")
    async for _, text in node:
        node.state["got"] = text


def gets_nothing(net):
    return not net.states.get("b")


def test_a_failure_shows_its_condition_and_the_message_on_its_way(show, page):
    cut = {"kind": "cut", "at": 0.1, "lasts": 0.5, "links": [["a", "b"]]}
    faults = {"latency": 0.3, "event": [cut]}
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation([("a", "b")], chat, duration=1, faults=faults, always=[gets_nothing]).run()
    show(caught.value)
    assert page.inner_text(".failure h2") == f"✗ gets_nothing does not hold at {caught.value.time:.3f} s"
    assert "it does not hold for the states" in page.text_content(".failure pre")
    assert "from before the cut" in read_step(page)[0]
    assert page.inner_text(".log .note.pending") == "still on its way at the end"
    assert page.text_content(".message.pending title") == "'second'"
    assert sorted(page.locator(".caption").all_text_contents()) == ["first", "second"]
    page.keyboard.press("Home")
    assert read_step(page) == ["a starts", "b starts"]


def list_reachable(config):
    reachable = []
    for round_ in range(8):
        reachable.append(config.reachable)
        yield vicinal.Say((config.agent, round_, 0.123456))
    return reachable


def test_a_round_names_its_absent_edges_and_only_its_own_messages(show, page):
    graph = nx.complete_graph(4)
    result = vicinal.run(graph, list_reachable, links={"up": 0.6}, trace=True, lockstep=True, plot=False)
    show(result)
    page.select_option(".view", "time")
    counts = set()
    for round_ in range(8):
        absent = [f"{i}–{j}" for i, j in graph.edges if j not in result.values[i][round_]]
        counts.add(len(absent))
        lines = page.locator(".log .current .absent").all_inner_texts()
        assert [line.partition(": ")[2] for line in lines] == ([", ".join(absent)] if absent else [])
        captions = page.locator(".caption").all_text_contents()
        assert {caption.split(", ")[1] for caption in captions} == {str(round_)}
        page.keyboard.press("ArrowRight")
    assert len(counts) > 1


def pass_on(config):
    for round_ in range(3):
        yield vicinal.Say(round_ if config.agent == round_ % 2 else None)


def test_a_message_that_is_due_after_the_last_round_is_still_on_its_way(show, page):
    show(vicinal.run([(0, 1)], pass_on, links={"delay": 2}, trace=True, lockstep=True, plot=False))
    notes = page.locator(".log .note").all_inner_texts()
    assert notes == ["arrives in round 2", *2 * ["still on its way at the end"]]


def test_all_messages_have_captions_if_none_touches_another(show, page):
    show(vicinal.run([(0, 1)], pass_on, trace=True, lockstep=True, plot=False))
    page.select_option(".view", "time")
    assert page.locator(".caption").all_text_contents() == ["0", "1", "2"]
    boxes = [caption.bounding_box() for caption in page.locator(".caption").all()]
    assert all(a["x"] + a["width"] < b["x"] for a, b in itertools.pairwise(boxes))


def test_crowded_captions_do_not_cost_the_others_their_places(show, page):
    async def agent(node):
        if node.id == "b_server":
            async for message in node:
                node.reply(message, "ok")
        elif node.id == "a_monitor":
            await asyncio.gather(*(node.call("b_server", ("poll", number)) for number in range(8)))
        else:
            for number in range(3):
                await asyncio.sleep(0.05)
                await node.call("b_server", ("write", number))
            await asyncio.sleep(0.05)
            raise RuntimeError("the writes are gone")

    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation([("a_monitor", "b_server"), ("b_server", "c_client")], agent).run()
    show(caught.value)
    captions = page.locator(".caption")
    assert captions.count() < page.locator("svg .message").count()
    assert {"write 0", "write 1", "write 2"} <= set(captions.all_text_contents())
    for a, b in itertools.combinations([caption.bounding_box() for caption in captions.all()], 2):
        sides = [("x", "width"), ("y", "height")]
        assert any(a[at] + a[size] <= b[at] or b[at] + b[size] <= a[at] for at, size in sides)


@pytest.mark.parametrize(("agents", "is_crowd"), [(5, False), (9, True)])
def test_a_held_message_keeps_its_head_and_its_caption(agents, is_crowd, show, page):
    async def agent(node):
        for count in (1, 2):
            await asyncio.sleep(0.1)
            for other in node.neighbours:
                node.send(other, "stale" if (node.id, other, count) == (0, 2, 1) else "fresh")
        await asyncio.sleep(1)

    faults = {"event": [{"kind": "hold", "at": 0.05, "links": [[0, 2]], "lasts": 0.4}]}
    options = {"faults": faults, "duration": 1, "eventually": [lambda net: False]}
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation(nx.complete_graph(agents), agent, **options).run()
    show(caught.value)
    assert page.locator("svg .message.held").count() == 1
    assert (page.locator("svg .message").count() == 1) == is_crowd  # among more than 70 arrows
    assert "stale" in page.locator(".caption").all_text_contents()


def test_a_lost_message_has_a_caption_where_the_others_have_no_room(show, page):
    async def window(node):
        if node.id == "receiver":
            async for _, (_, number) in node:
                node.send("sender", ("ack", number))
        for number in range(8):  # a window of four frames
            if number >= 4:
                await node.receive()
            node.send("receiver", ("data", number))
        await asyncio.sleep(1)

    options = {"virtual": True, "duration": 1, "trace": True, "seed": 1, "fifo": True, "plot": False}
    show(vicinal.run([("sender", "receiver")], window, faults={"latency": 0.1, "loss": 0.15}, **options))
    page.select_option(".view", "time")
    page.evaluate("document.activeElement.blur()")
    page.keyboard.press("End")
    (lost,) = page.locator("svg .message.lost title").all_text_contents()
    captions = page.locator(".caption")
    captions.filter(has_text=" ".join(re.findall(r"\w+", lost))).wait_for()
    assert captions.count() < page.locator("svg .message").count()


def test_many_lost_messages_do_not_cost_a_held_one_its_caption(show, page):
    async def agent(node):
        for count in range(100):
            await asyncio.sleep(0.001)
            if node.id == 0:
                node.send(1, "beat")
            if node.id == 1 and count == 50:
                node.send(2, "stale")
        await asyncio.sleep(1)

    cut = {"kind": "cut", "at": 0, "links": [[0, 1]], "lasts": 0.4}
    hold = {"kind": "hold", "at": 0, "links": [[1, 2]], "lasts": 0.4}
    options = {"faults": {"event": [cut, hold]}, "duration": 1, "eventually": [lambda net: False]}
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation(nx.path_graph(3), agent, **options).run()
    show(caught.value)
    assert "stale" in page.locator(".caption").all_text_contents()


def test_the_arrows_of_a_dense_graph_leave_its_agents_in_sight(show, page):
    from matplotlib.image import imread

    def talk(config):
        for _ in range(2):
            yield vicinal.Say(1, record={"opinion": config.agent / 50})

    def take_picture():
        return imread(io.BytesIO(page.locator("#graph canvas").screenshot()))[..., :3]

    show(vicinal.run(nx.complete_graph(50), talk, lockstep=True, trace=True, plot=False))
    with_arrows = take_picture()
    page.locator("input[type=checkbox]:visible").first.uncheck()
    without_arrows = take_picture()
    is_agent = np.ptp(without_arrows, axis=2) > 0.2  # only the agents have a colour
    has_changed = np.abs(with_arrows - without_arrows).max(axis=2) > 0.15
    assert has_changed[~is_agent].mean() > 0.1
    assert has_changed[is_agent].mean() < 0.1  # their rims blend with what lies below


async def keep_log(node):
    node.state["log"] = list(range(100, 120))


def test_a_clipped_list_keeps_its_end_in_sight(show, page):
    show(vicinal.run([(0, 1)], keep_log, duration=1, virtual=True, trace=True, plot=False))
    page.keyboard.press("End")
    cell = page.locator(".states td.list").first
    outer, text = cell.bounding_box(), cell.locator("bdi").bounding_box()
    assert text["x"] < outer["x"] < text["x"] + text["width"] <= outer["x"] + outer["width"]
