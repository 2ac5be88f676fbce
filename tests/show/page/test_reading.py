"""Test in Chromium that rounds, endings and tables read right."""

import asyncio
import itertools
import re
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.show.page.test_classroom import ALL_AGENTS, read_column, wait_for_column
from tests.show.page.test_endings import open_saved

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

# The texts of the first row that are drawn, each with whether it is wholly in sight.
READ_FIRST_ROW = """(box) => {
  const [name, ...cells] = box.querySelector("tbody tr").cells;
  const edges = box.getBoundingClientRect();
  const read = (cell, left) => {
    const { left: from, right: to } = cell.getBoundingClientRect();
    const shows = getComputedStyle(cell).color !== "rgba(0, 0, 0, 0)" && to > left && from < edges.right;
    return shows ? [[cell.textContent, from > left - 5 && to < edges.right + 5]] : [];
  };
  const { right } = name.getBoundingClientRect();
  return [...read(name, edges.left), ...cells.flatMap((cell) => read(cell, right))];
}"""


@pytest.fixture(autouse=True)
def _use_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def flood(config):
    hops = 0 if config.agent == 0 else None
    for step in range(9):
        if config.agent == 1 and step == config.rules.get("fails_at"):
            raise ValueError("no more")
        heard = yield vicinal.Say("wave" if hops == step else None, record={"hops": hops})
        if hops is None and heard.broadcasts:
            hops = step + 1
    return hops


def test_a_round_has_the_same_values_with_and_without_a_trace(eyes):
    page = eyes.page
    for trace, slider, clock in ((True, ".watch .slider", ".clock"), (False, "#slider", "#where")):
        vicinal.run(nx.path_graph(8), flood, lockstep=True, trace=trace, out=f"run-{trace}")
        open_saved(eyes, f"run-{trace}")
        page.fill(slider, "5")
        assert page.inner_text(clock).partition(",")[0] == "round 5"
        eyes.until("document.querySelector('#numbers b').textContent === '5'")
        wait_for_column(eyes, "hops", [*"012345", *["None" if trace else "–"] * 2])
    page.click(".table tbody tr >> nth=5")
    assert "In round 5 the agents recorded" in page.inner_text("#details")
    assert read_column(page, ALL_AGENTS, "hops")["5"] == "5"


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_band_ends_in_the_round_in_which_its_agent_raises(mode, eyes):
    with pytest.raises(vicinal.RunFailed):
        vicinal.run(nx.path_graph(5), flood, rules={"fails_at": 5}, trace=True, out="run", **{mode: True})
    open_saved(eyes, "run")
    page = eyes.page
    assert page.inner_text(".failure h2").startswith("✗ Agent 1, round 5: ValueError")
    assert page.inner_text(".clock") == "round 5"
    assert [band.locator(".ending").count() for band in page.locator(".band").all()] == [0, 1, 0, 0, 0]
    ending, mark = (page.locator(part).bounding_box()["x"] for part in (".ending", ".failure-mark"))
    assert 0 < ending - mark < 40
    assert eyes.complaints == []


async def hold_and_return(node):
    node.state["role"] = "holder"
    if node.id == 0:
        return "early"
    for k in range(150):
        node.state["role"] = f"holder {k}"
        node.broadcast(k)
        await asyncio.sleep(0.01)
    return "late"


def test_an_agent_that_returned_out_of_sight_keeps_its_last_value(eyes):
    vicinal.run([(0, 1), (1, 2)], hold_and_return, virtual=True, duration=9, trace=True, out="run")
    open_saved(eyes, "run")
    eyes.page.select_option(".view", "time")
    eyes.page.keyboard.press("End")
    assert eyes.page.locator(".band >> nth=0").locator("text").all_text_contents() == [
        "holder",
        "returns early",
    ]


async def chat(node):
    for k in itertools.count():
        node.broadcast(k)
        await asyncio.sleep(0.01)
        if k == 20:
            raise KeyboardInterrupt


def test_an_interrupted_run_says_what_it_has(eyes):
    vicinal.run("network-abilene-18", lockstep=True, plot=False, out="network")
    Path("network/result.json").unlink()
    Path("network/failed.json").write_text('{"error": "interrupted by Ctrl-C", "interrupted": true}')
    open_saved(eyes, "network")
    assert "loads are not known" in eyes.page.inner_text("#links .quiet")
    with pytest.raises(KeyboardInterrupt):
        vicinal.run([(0, 1)], chat, virtual=True, duration=9, out="async")
    open_saved(eyes, "async")
    assert re.fullmatch(r"[\d.]+ s\s+wall time", eyes.page.inner_text("#numbers"))


def test_a_table_on_a_phone_keeps_its_names_says_that_it_has_more_and_cuts_no_number(eyes):
    page = eyes.page
    page.set_viewport_size({"width": 390, "height": 800})
    vicinal.run("transformer-8", lockstep=True, plot=False, out="run")
    open_saved(eyes, "run")
    for selector in (".outcome", ".table .rows"):
        box = page.locator(selector)
        page.wait_for_selector(f"{selector} .more :text('→')")
        row = box.locator("tbody tr >> nth=0").locator("td").all_text_contents()
        seen = set()
        for left in range(0, box.evaluate("(box) => box.scrollWidth"), 25):
            box.evaluate("(box, left) => box.scrollTo(left, 0)", left)
            page.evaluate("new Promise((go) => requestAnimationFrame(() => requestAnimationFrame(go)))")
            texts, are_whole = zip(*box.evaluate(READ_FIRST_ROW), strict=True)
            assert texts[0] == row[0]
            assert all(are_whole), texts
            seen.update(texts)
        assert seen == set(row)
        assert box.locator(".more").inner_text().startswith("←")
    assert page.evaluate("document.documentElement.scrollWidth") == 390


def test_a_table_counts_the_rows_below_its_edge(eyes):
    vicinal.run(nx.path_graph(30), flood, lockstep=True, out="run")
    open_saved(eyes, "run")
    box = eyes.page.locator(".outcome")
    assert 18 <= int(box.get_by_role("button", name="↓").inner_text().split()[1]) <= 24
    box.evaluate("(box) => box.scrollTo(0, box.scrollHeight)")
    eyes.until("/^↑ \\d+ more rows$/.test(document.querySelector('.outcome .more').textContent)")


@pytest.mark.parametrize(("selector", "forth", "back"), [(".table .rows", "→", "←"), (".outcome", "↓", "↑")])
def test_the_buttons_of_a_table_lead_to_every_cell_and_back(selector, forth, back, eyes):
    page = eyes.page
    page.set_viewport_size({"width": 390, "height": 800})
    vicinal.run("binary-tree-31", lockstep=True, plot=False, out="run")
    open_saved(eyes, "run")
    box = page.locator(selector)
    # The cells of the first row or column, and whether each is wholly in sight.
    cells = box.locator("tbody tr:first-child td" if forth == "→" else "tbody td:first-child")
    are_in_sight = """(cells) => cells.map((cell) => {
        cell.closest(".rows, .outcome").scrollIntoView();
        const { x, y, width, height } = cell.getBoundingClientRect();
        const top = document.elementFromPoint(x + width / 2, y + height / 2);
        return cell.contains(top) && !cell.classList.contains("clipped");
    })"""
    for arrow in (forth, back):
        button, seen = box.get_by_role("button", name=arrow), set()
        for _ in range(cells.count()):
            page.evaluate("new Promise((go) => requestAnimationFrame(() => requestAnimationFrame(go)))")
            seen.update(k for k, is_in_sight in enumerate(cells.evaluate_all(are_in_sight)) if is_in_sight)
            if not button.count():
                break
            assert len(seen) < cells.count()
            button.click()
        assert len(seen) == cells.count()
        assert not button.count()


def test_on_a_phone_a_long_name_takes_the_room_that_is_free(eyes):
    eyes.page.set_viewport_size({"width": 390, "height": 800})
    names = ["Wohnung im Erdgeschoss links", "b"]
    vicinal.run([tuple(names)], flood, lockstep=True, out="run")
    open_saved(eyes, "run")
    lines = """(cells) => cells.map((cell) => {
        const range = new Range();
        range.selectNodeContents(cell);
        return range.getClientRects().length;
    })"""
    assert eyes.page.eval_on_selector_all(".outcome td:first-child", lines) == [1, 1]
