"""Tests of the time view and the pointers in Chromium, against what the agents know themselves."""

import asyncio
import itertools
import json
from pathlib import Path
from xml.etree import ElementTree

import networkx as nx
import pytest

import vicinal
from tests.show.page.test_watch import BODY, DRAWN, KEEP_TEXTS, NAME
from vicinal import Failure
from vicinal._show.page.html_export import render_html

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

NAMES = [NAME, "it's, (b)", "c"]
# JavaScript that gives each value on a band, and whether its step is in the shade.
READ_SHADE = """() => [...document.querySelectorAll(".band .value")].map((text) => {
    const step = new DOMPoint(text.x.baseVal[0].value - 5, text.y.baseVal[0].value); // its padding
    return [text.textContent, document.querySelector(".past").isPointInFill(step)];
})"""
READ_FILLS = "(texts) => texts.map((text) => [text.textContent, text.previousSibling.getAttribute('fill')])"
# JavaScript that keeps the pointers which the graph draws, each as its start and its angle.
KEEP_POINTERS = """
const { translate, rotate, fillText: write, clearRect: clear } = CanvasRenderingContext2D.prototype;
Object.assign(CanvasRenderingContext2D.prototype, {
  clearRect(...rest) { Object.assign(this.canvas, { arrows: [], places: {} }); clear.apply(this, rest); },
  fillText(text, x, y, ...rest) {
    (this.canvas.places ??= {})[text] = [x, y];
    write.call(this, text, x, y, ...rest);
  },
  translate(x, y) { this.canvas.arrows?.push([x, y]); translate.call(this, x, y); },
  rotate(angle) { this.canvas.arrows?.at(-1).push(angle); rotate.call(this, angle); },
});
"""
# The names of the nodes at the start of each pointer, and in its direction. One without an angle is a loop.
READ_POINTERS = """() => {
    const { arrows, places } = document.querySelector("#graph canvas");
    const best = (cost) => Object.keys(places).sort((a, b) => cost(...places[a]) - cost(...places[b]))[0];
    return arrows.map(([x, y, angle]) => {
        const from = best((u, v) => Math.hypot(u - x, v - y));
        const turn = (u, v) => Math.hypot(u - x, v - y) < 9 ? 9 : -Math.cos(Math.atan2(v - y, u - x) - angle);
        return [from, angle === undefined ? from : best(turn)];
    });
}"""


@pytest.fixture
def page(eyes):
    eyes.page.add_init_script(KEEP_TEXTS + KEEP_POINTERS)
    yield eyes.page
    assert eyes.page.locator("img, u").count() == 0
    assert eyes.complaints == []


@pytest.fixture
def show(eyes, page, tmp_path):
    """Return a function that opens the page of a result or a failure, or of the events of two agents."""

    def open_page(source):
        file = tmp_path / "run.html"
        if isinstance(source, list):
            run = {"title": "two", "ids": ["a", "b"], "links": [[0, 1]], "places": [[0, 0], [1, 0]]}
            file.write_text(render_html({"run": run, "trace": {"timed": True, "events": source}}), "utf-8")
        else:
            source.save_page(file)
        eyes.open(file.as_uri())

    return open_page


async def keep_clock(node):
    me = NAMES.index(node.id)
    clock = [0, 0, 0]

    def tick():
        clock[me] += 1
        node.state["clock"] = list(clock)

    async def act():
        for _ in range(4):
            await asyncio.sleep(node.random.uniform(0.01, 0.05))
            tick()
            if receiver := node.random.choice([None, *NAMES]):
                node.send(receiver, (BODY[:16], list(clock)))

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(act())
        async for _, (_, other) in node:
            clock[:] = map(max, clock, other)
            tick()


def check_shade(page, now):
    """Assert that exactly the events whose clocks are at most ``now`` are shaded, and return their number."""
    shaded = {text: is_shaded for text, is_shaded in page.evaluate(READ_SHADE) if text}
    assert shaded == {
        text: all(a <= b for a, b in zip(json.loads(text), now, strict=True)) for text in shaded
    }
    return sum(shaded.values())


@pytest.mark.parametrize("faults", [{}, {"loss": 0.3, "duplicate": 0.4}], ids=["reliable", "lossy"])
def test_the_shade_holds_the_events_that_vector_clocks_put_before_a_step(faults, show, page):
    page.set_viewport_size({"width": 2400, "height": 720})  # so that all events are in sight
    show(
        vicinal.run(nx.complete_graph(NAMES), keep_clock, duration=1, virtual=True, trace=True, faults=faults)
    )
    page.select_option(".view", "time")
    assert sorted(page.locator(".spacetime .agent").all_text_contents()) == sorted(NAMES)
    events = page.locator(".band .value", has_text="[")
    clocks = [json.loads(text) for text in events.all_text_contents()]
    assert len(clocks) > 12
    assert any(a[0] < b[0] and a[1] > b[1] for a, b in itertools.product(clocks, clocks))  # concurrent ones
    for k, clock in enumerate(clocks):
        box = events.nth(k).bounding_box()
        page.mouse.click(box["x"] - 5, box["y"] + box["height"] / 2)
        assert page.inner_text(".states .new") == str(clock)
        assert check_shade(page, clock) > 0


def has_heard_little(net):
    return all(sum(state.get("clock", ())) < 7 for state in net.states.values())


def test_a_failure_opens_in_the_time_view_with_the_past_of_its_step(show, page, tmp_path):
    options = {"duration": 1, "virtual": True, "trace": True, "out": tmp_path / "run"}
    with pytest.raises(Failure):
        vicinal.run(nx.complete_graph(NAMES), keep_clock, always=[has_heard_little], **options)
    show(vicinal.open_run(tmp_path / "run"))
    assert page.is_visible(".key-past")
    assert check_shade(page, json.loads(page.inner_text(".states .new"))) > 3


async def fail_after_a_timer(node):
    if node.id == "a":
        return node.send("b", "go")
    await node.receive()
    await asyncio.sleep(1)
    raise ValueError(BODY)


def test_an_exception_in_a_step_without_events_has_a_past(show, page):
    with pytest.raises(Failure) as caught:
        vicinal.explore([("a", "b")], fail_after_a_timer, duration=2)
    show(caught.value)
    assert page.locator(".message.cause").count() == 1


def test_the_diagram_marks_each_fate_and_is_saved_as_plain_svg(show, page, tmp_path):
    cut = {"lasts": 1, "links": [["a", "b"], ["b", "a"]]}
    show([
        ["a", 0, 0, "state", {"share": "0.5"}],
        ["a", 0, 1, "send", ["b"], "<u>\x01", repr(BODY), "1"],
        ["b", 0, 1, "held", "a", "1"],
        ["a", 0, 1.1, "send", ["a"], "note", "'note'", "self"],
        ["a", 0, 1.2, "arrive", "a", "self"],
        ["b", 0, 2, "arrive", "a", "1"],
        [None, 0, 3, "fault", "cut", "cut a b", cut],
        ["b", 0, 3.5, "send", ["a"], "ack", "'ack'", "2"],
        ["a", 0, 3.6, "lost", "b", "2", "dropped"],
        ["b", 0, 5, "send", ["a"], "ack", "'ack'", "3"],
    ])  # fmt: skip
    page.select_option(".view", "time")
    with page.expect_download() as download:
        page.click(".save")
    assert download.value.suggested_filename == "two.svg"
    text = download.value.path().read_text("utf-8")
    saved = ElementTree.fromstring(text)
    marks = [x.get("class") for x in saved.iter() if x.get("class", "").startswith("message")]
    assert marks == ["message arrived held", "message arrived", "message lost", "message unseen"]
    assert {"<u>\ufffd …", "note", "cut a–b", "0.5", repr(BODY)} <= set(saved.itertext())
    assert "oklch" not in text
    page.uncheck(".with-messages")
    assert page.locator(".spacetime .message").count() == 0


def say_round(config):
    heard_at = []
    for round_ in range(6):
        heard = yield vicinal.Say(round_)
        heard_at += [age for _, _, age in heard.arrivals]
    return heard_at


def test_the_diagram_has_the_losses_and_delays_of_links(show, page):
    result = vicinal.run(
        nx.path_graph(2), say_round, links={"loss": 0.3, "delay": [0, 1]}, trace=True, lockstep=True
    )
    ages = [age for value in result.values.values() for age in value]
    show(result)
    page.select_option(".view", "time")
    assert page.inner_text("#title") == "say_round"
    assert page.locator(".message.lost").count() == result.lost_messages > 0
    assert page.locator(".message.sent.held").count() == ages.count(1) > 0
    assert page.locator(".message.sent:not(.held)").count() == ages.count(0) > 0


def lend(config):
    for record in ({"borrower": 7}, None, {"borrower": 7}, {"free": True}):
        yield vicinal.Say(record=record if config.agent == 0 else {})


def test_an_old_value_does_not_pass_for_that_of_its_round(show, page):
    show(vicinal.run(nx.path_graph(2), lend, trace=True, lockstep=True))
    page.select_option(".view", "time")
    for row in (["0", "7"], ["0 last record in round 0", "7"], ["0", "7"], ["0", "True"]):
        assert page.locator(".states tbody tr").first.locator("th, td").all_text_contents() == row
        assert ("older" in page.inner_text(".as-of")) == ("last" in row[0])
        page.keyboard.press("ArrowRight")
    assert page.locator(".band [fill-opacity='0.35']").count() == 1
    assert page.locator(".log p.state").count() == 2


def elect_on_a_ring(config):
    """LCR, in which an agent returns once it has passed on the largest name, 2."""
    candidate = config.agent
    while True:
        heard = yield vicinal.Say(("candidate", candidate, "is the best"), record={"best": candidate})
        if candidate == 2:
            return "leader" if config.agent == 2 else 2
        candidate = max(candidate, *(body[1] for body in heard.broadcasts.values()))


def test_an_agent_returns_in_its_round_and_keeps_the_meaning_of_colours(show, page, eyes):
    show(vicinal.run(nx.cycle_graph(3, nx.DiGraph), elect_on_a_ring, trace=True, lockstep=True))
    page.select_option(".view", "time")
    returns = page.locator(".log .step:has(.return)")
    assert returns.locator("> button").all_text_contents() == ["round 1", "round 2", "result"]
    assert returns.locator(".return").all_text_contents() == [
        "2 returns leader",
        "0 returns 2",
        "1 returns 2",
    ]
    assert page.locator(".message.unseen").count() == 2  # from 1 to 2, in rounds 1 and 2
    assert set(page.locator(".caption").all_text_contents()) == {"candidate …"}
    fills = dict(page.locator(".band .value").evaluate_all(READ_FILLS))
    assert fills["returns 2"] == fills["2"]
    assert fills["returns leader"] not in (fills["0"], fills["1"], fills["2"])
    page.click(".log button:text('round 2')")
    eyes.until("document.querySelector('.table tbody').textContent.match(/running/g)?.length === 1")


async def greet(node):
    node.broadcast(node.time())
    await node.receive()


async def serve_one_client(node):
    if node.id == "client":
        return await node.call("server", "ping")
    async for message in node:
        node.reply(message, "pong")


def test_an_async_agent_that_has_returned_is_not_listed_as_running(show, page, eyes):
    show(vicinal.run([("client", "server")], serve_one_client, duration=1, virtual=True, trace=True))
    eyes.until("document.querySelector('.table tbody').textContent.match(/running/g)?.length === 2")
    page.keyboard.press("End")
    eyes.until("/client.*done.*server/s.test(document.querySelector('.table tbody').textContent)")


def test_a_simulated_message_is_logged_at_its_own_time(show, page):
    result = vicinal.run([(0, 1)], greet, duration=1, virtual=True, trace=True)
    show(result)
    sent = [f"{time:.3f} s" for time in result.to_frame("pyarrow", of="messages")["time"].to_pylist()]
    assert page.locator(".log .step:has(.send) > button").all_text_contents() == sent


def test_stored_traces_show_no_state_of_an_earlier_epoch_and_each_outage_once(show, page):
    runs = Path(__file__).parents[2] / "released/672c636e/runs"
    show(vicinal.open_run(runs / "outage"))
    page.click(".log button:text('round 0, epoch 1')")
    assert page.locator(".states td").all_text_contents() == ["", "", "0"]  # only the source has its hops
    show(vicinal.open_run(runs / "counter"))
    page.select_option(".view", "time")
    assert page.locator(".absence").all_text_contents() == ["crashed"]


def point_around(config):
    for round_, value in enumerate(config.private):
        yield vicinal.Say(record={"parent": value, "vote": config.agent, "round": round_ + 9})
    return config.agent


@pytest.mark.parametrize("nodes", [NAMES, [0, 1, 2], [(0, 0), (0, 1), (1, 0)]], ids=["text", "int", "tuple"])
def test_pointers_lead_to_the_agents_that_the_values_name(nodes, show, page):
    a, b, c = nodes
    values = {a: [None, b, [b, c]], b: [[], a, {c}], c: [a, c, None]}
    expected = [[(c, a)], [(a, b), (b, a), (c, c)], [(a, b), (a, c), (b, c)]]
    show(vicinal.run(nx.complete_graph(nodes), point_around, private=values, trace=True, lockstep=True))
    assert page.locator(".pointed option").all_inner_texts() == ["(nothing)", "parent", "vote", "(returned)"]
    page.select_option(".shown", "(name)")
    for pointers in expected:
        assert sorted(page.evaluate(READ_POINTERS)) == sorted([str(i), str(j)] for i, j in pointers)
        page.click(".later")
    page.select_option(".pointed", "(returned)")
    assert sorted(page.evaluate(READ_POINTERS)) == sorted([str(i), str(i)] for i in nodes)


def test_only_a_telling_name_switches_pointers_on(show, page):
    show([["a", 0, 0, "state", {"store.vote": "'b'", "next_index": "'b'", "role": "'leader'"}]])
    assert page.input_value(".pointed") == "(nothing)"
    assert page.evaluate(READ_POINTERS) == []


@pytest.mark.parametrize(
    ("absence", "then", "shown"),
    [
        ("stopped", ["start", 1.0], ["leader", "stopped", ""]),
        ("silent", ["start", 1.0], ["leader", "?", ""]),
        ("down", ["send", ["b"], "beat", "'beat'", "1"], ["leader", "down", "leader", "leader"]),
    ],
)
def test_an_old_state_returns_only_if_its_process_does(absence, then, shown, show, page):
    details = {"lasts": None, "links": []}
    show([
        ["a", 0, 0, "state", {"role": "'leader'"}],
        ["a", 0, 1, "fault", absence, "a is away", details],
        ["a", 0, 2, "fault", "back", "a came back", details],
        ["a", 0, 3, *then],
    ])  # fmt: skip
    assert page.inner_text(".count") == f"step 1 of {len(shown)}"
    for expected in shown:
        assert page.evaluate(DRAWN)[0] == expected
        page.keyboard.press("ArrowRight")


# JavaScript that lays out a trace event by event, as a live page does, and then at once.
LAY_OUT = """async (events) => {
    const { Steps } = await import("/static/steps.js");
    const { Spacing } = await import("/static/spacing.js");
    const grow = (spacing, count, kept) => {
        const steps = new Steps({ events: events.slice(0, count), timed: true, kept }, ["a", "b"]);
        spacing.keep(steps.unchanged);
        spacing.extend(steps);
        return steps.unchanged;
    };
    const [live, whole] = [new Spacing("role", 2), new Spacing("role", 2)];
    const reused = events.map((_, k) => grow(live, k + 1, k));
    grow(whole, events.length, 0);
    return [reused.at(-1), ...[live, whole].map(({ places, bands }) => [places, bands])];
}"""


def test_a_growing_trace_keeps_its_layout_and_ends_like_a_whole_one(recorded, served, eyes, page):
    details = {"lasts": None, "links": []}
    events = [
        ["a", 0, 0, "state", {"role": "'leader'"}],
        ["a", 0, 1, "fault", "stopped", "a stopped", details],
        ["a", 0, 2, "fault", "back", "a came back", details],  # its step vanishes with the start
        ["b", 0, 3, "state", {"role": "'candidate'"}],
        ["b", 0, 4, "state", {"role": "'leader'"}],
        ["a", 0, 5, "start", 1.0],
        ["a", 0, 5, "state", {"role": "'follower'"}],
    ]
    eyes.open(served(recorded))
    reused, live, whole = page.evaluate(LAY_OUT, events)
    assert reused == 4  # all steps but the last
    assert live == whole


async def write_to_one_who_has_returned(node):
    if node.id != "a":
        await asyncio.sleep(0.1)
        node.send("a", "hello")
    return "bye"


@pytest.fixture
def early_return(page, show):
    show(
        vicinal.run(
            nx.complete_graph("abc"), write_to_one_who_has_returned, duration=1, virtual=True, trace=True
        )
    )
    page.select_option(".view", "time")
    page.keyboard.press("End")


@pytest.mark.usefixtures("early_return")
def test_a_band_ends_when_its_agent_returns_and_so_before_unused_messages_arrive(page):
    assert page.locator(".band .ending").all_text_contents() == ["returns bye"] * 3
    ends = "(parts) => Math.max(...parts.map((part) => part.getBBox().x + part.getBBox().width))"
    band_end = page.locator(".band").first.locator("rect").evaluate_all(ends)
    page.click(".log .step:has(.unused) > button")
    assert band_end <= page.locator("path.on-screen").evaluate("(cursor) => cursor.getBBox().x")


@pytest.mark.usefixtures("early_return")
def test_a_click_on_a_name_shows_only_that_agents_events_and_keeps_the_step(page):
    step, name = page.inner_text(".count"), page.locator(".spacetime .agent").nth(1)
    name.click()
    assert (page.inner_text(".count"), page.inner_text(".filter")) == (step, "only b ✕")
    assert "c" not in page.locator(".log p > b").all_inner_texts()
    name.click()
    assert page.is_hidden(".filter")


async def count_starts(node):
    node.store["starts"] = node.state["starts"] = node.store.get("starts", 0) + 1
    await asyncio.sleep(1)


def nobody_starts_twice(net):
    return all(state.get("starts", 0) < 2 for state in net.states.values())


def test_a_brief_crash_has_a_label_and_the_saved_diagram_tells_of_it_and_the_failure(page, show, tmp_path):
    faults = {"event": [{"kind": "crash", "agents": ["b"], "at": 0.1, "down": 0.001}]}
    with pytest.raises(Failure) as caught:
        vicinal.Simulation([("a", "b")], count_starts, faults=faults, always=[nobody_starts_twice]).run()
    show(caught.value)
    assert page.locator(".band .absence").all_text_contents() == ["crashed"]
    with page.expect_download() as download:
        page.click(".save")
    download.value.save_as(tmp_path / "saved.svg")
    words = " ".join(" ".join(ElementTree.parse(tmp_path / "saved.svg").getroot().itertext()).split())
    for part in (
        "Failure: nobody_starts_twice",
        "crashed",
        "0.100 s: crash b",
        'value of "starts"',
        "red line",
    ):
        assert part in words
