"""Tests in Chromium of the states in "All agents", and of what a notebook's frame shows without scrolling."""

import asyncio
import math

import networkx as nx
import pytest

import vicinal
from tests.show.page.test_classroom import wait_for_column
from vicinal._show import python_page
from vicinal._show.page.html_export import save_page

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]


def broken(config):
    for k in range(5):
        yield vicinal.Say(k, record={"k": k})
        if config.agent == 1 and k == 2:
            raise ValueError("my bug")


async def broken_later(node):
    node.record(k=1)
    await asyncio.sleep(0.1 if str(node.id) == "1" else 60)
    raise ValueError("my bug")


def distance(config):
    d = 0.0 if config.agent == 0 else math.inf
    for _ in range(3):
        heard = yield vicinal.Say(d, record={"distance": d})
        d = min(d, *(x + 1 for x in heard.broadcasts.values()))
    return d


@pytest.mark.parametrize("trace", [False, True])
def test_a_failed_run_ends_with_one_failed_agent(eyes, tmp_path, trace):
    with pytest.raises(vicinal.RunFailed):
        vicinal.run([(0, 1), (1, 10)], broken, lockstep=True, trace=trace, out=tmp_path / "run")
    save_page(tmp_path / "run", tmp_path / "run.html")
    eyes.open((tmp_path / "run.html").as_uri())
    if trace:
        eyes.page.keyboard.press("Home")
        wait_for_column(eyes, "state", ["running"] * 3)
        eyes.page.keyboard.press("End")
    wait_for_column(eyes, "state", ["ended", "failed", "ended"])


@pytest.mark.parametrize("virtual", [True, pytest.param(False, marks=pytest.mark.processes)])
def test_an_async_agent_that_has_raised_is_the_failed_one(eyes, tmp_path, virtual):
    with pytest.raises(vicinal.RunFailed):
        vicinal.run([(0, 1), (1, 10)], broken_later, virtual=virtual, trace=False, out=tmp_path / "run")
    save_page(tmp_path / "run", tmp_path / "run.html")
    eyes.open((tmp_path / "run.html").as_uri())
    wait_for_column(eyes, "state", ["ended", "failed", "ended"])


def test_agents_at_an_infinite_distance_are_running_and_all_named(eyes, tmp_path):
    result = vicinal.run(nx.path_graph(6), distance, lockstep=True, trace=True, out=tmp_path / "run")
    # Three rounds reach agent 3, but only after its last record. Agents 4 and 5 also return infinity.
    assert list(result.numbers["ends_not_finite"]["distance"]) == ["3", "4", "5"]
    result.save_page(tmp_path / "run.html")
    eyes.open((tmp_path / "run.html").as_uri())
    wait_for_column(eyes, "state", ["running"] * 6)

    cell = object.__new__(python_page._CellOutput)
    cell._handle = shown = _Display()
    cell.embed(tmp_path / "run.html", "")
    eyes.page.set_content(shown.html)
    frame = eyes.page.frame_locator("iframe")
    assert frame.locator(".outcome tbody tr").last.evaluate(
        "x => x.getBoundingClientRect().bottom < innerHeight"
    )


class _Display:
    def update(self, output, raw):
        self.html = output["text/html"]
