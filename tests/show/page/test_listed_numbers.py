"""Test in Chromium that the list of runs has their results' numbers, one measure to a column or an axis."""

import asyncio

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.show.page.test_gallery import read_row

pytestmark = [pytest.mark.browser, pytest.mark.extended("runs agents, and drives a browser")]

# Let the page keep the last point of each curve, chart by chart.
READ_CHARTS = """async () => {
  const { default: uPlot } = await import("/static/vendor/uPlot.js");
  const { join } = uPlot;
  window.charts = [];
  uPlot.join = (tables) => (charts.push(tables.map((table) => table.map((row) => row.at(-1)))), join(tables));
}"""


def read_cells(eyes, name, *columns):
    header = eyes.page.locator("#runs th").all_inner_texts()
    cells = read_row(eyes, name).locator("td").all_inner_texts()
    return [cells[header.index(column)] for column in columns]


def stop_early(config):
    for estimate in (12000.0, 12268.4):
        yield vicinal.Say(record={"estimate": estimate})
    return estimate


async def approach(node):
    for k in range(26):
        node.record(estimate=1 + 2.0**-k)
        await asyncio.sleep(1)
    return 1 + 2.0**-25


def test_distances_share_a_column_or_a_chart_only_if_they_have_one_measure(tmp_path, served, eyes):
    runs, page = tmp_path / "runs", eyes.page
    options = {"lockstep": True, "plot": False}
    values = {"environment.values": {"uniform": [5000.0, 30000.0]}}
    gossip = vicinal.run("gossip-pairwise-6", overrides=values, out=runs / "gossip", **options)
    early = vicinal.run([(0, 1)], stop_early, expected=12345.0, out=runs / "early", **options)
    star = vicinal.run("star-9", out=runs / "star", **options)
    timed = vicinal.run([(0, 1)], approach, expected=1.0, virtual=True, duration=30, out=runs / "timed")
    assert gossip.passed
    assert early.error < gossip.error  # since one is relative, and the other is not
    eyes.open(served(runs, "--list"))

    def read_distances(name):
        return [None if x == "–" else float(x) for x in read_cells(eyes, name, "distance", "relative")]

    assert read_distances("gossip") == [pytest.approx(gossip.error, rel=0.01), None]
    assert read_distances("early") == pytest.approx([76.6, early.error], rel=0.01)
    assert read_distances("star") == [None, pytest.approx(star.allocation_error, rel=0.01)]

    page.evaluate(READ_CHARTS)
    for count, name in enumerate(("gossip", "star", "early", "timed"), 1):
        read_row(eyes, name).locator("input").click()
        page.wait_for_selector(f"body[data-compared='{count}']")
    assert [" ".join(text.split()) for text in page.locator("figcaption").all_inner_texts()] == [
        "Distance of estimate from its target, by round gossip early",
        "Relative distance of allocation from its target, by round star",
        "Distance of estimate from its target, by time timed",
    ]
    [(_, of_gossip), (_, of_early)], _, [(seconds, of_timed)] = page.evaluate("window.charts.slice(-3)")
    assert [of_gossip, of_early, of_timed] == pytest.approx([gossip.error, 76.6, timed.error], rel=1e-3)
    assert seconds == pytest.approx(timed.seconds, abs=0.1)
    assert eyes.complaints == []


def compare_too_closely(config):
    for k in range(6):
        yield vicinal.Say(record={"k": k})
    np.testing.assert_allclose(1, 2)


def test_a_failed_run_is_listed_with_its_reason_its_agents_and_its_rounds(tmp_path, served, eyes):
    with pytest.raises(vicinal.RunFailed, match="AssertionError: \n"):
        vicinal.run(nx.cycle_graph(4), compare_too_closely, lockstep=True, out=tmp_path / "runs/close")
    result = vicinal.open_run(tmp_path / "runs/close")
    eyes.open(served(tmp_path / "runs", "--list"))
    outcome, *counts = read_cells(eyes, "close", "outcome", "agents", "rounds")
    assert outcome.endswith("AssertionError: Not equal to tolerance rtol=1e-07, atol=0")
    assert list(map(int, counts)) == [result.agents, result.rounds] == [4, 5]  # the record trails the round
    assert "Not equal to tolerance" in repr(result)
