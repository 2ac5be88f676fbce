"""Tests of the page in Chromium, with a recorded run and a live one."""

import json
import os
import signal
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.show.page.conftest import WatchedPage

pytestmark = [pytest.mark.browser, pytest.mark.processes]

# Settings that make a run take hours, so that it stays live throughout a test.
ENDLESS = (
    "--set=mechanism.parameters=proof",
    "--set=environment.eta=1000.0",
    "--set=stopping.tolerance=1e-9",
)
# JavaScript that returns the fraction of a canvas's pixels that are not transparent.
PAINTED = """selector => {
  const canvas = document.querySelector(selector);
  const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
  let painted = 0;
  for (let k = 3; k < data.length; k += 4) if (data[k] > 0) painted++;
  return painted / (data.length / 4);
}"""
REWIND = """() => {
  const slider = document.querySelector("#slider");
  slider.value = slider.min;
  slider.dispatchEvent(new Event("input"));
}"""
# JavaScript that returns the convergence chart's pixels, to detect a redraw.
DRAWN = """document.querySelector("#above canvas").toDataURL()"""


@pytest.mark.extended("drives a browser")
def test_recorded_run_is_drawn_replayed_and_summarised_without_console_errors(
    recorded: Path, served: Callable[..., str], eyes: WatchedPage
) -> None:
    url, page = served(recorded), eyes.page
    page.clock.install()
    eyes.open(url)
    result = json.loads((recorded / "result.json").read_text())
    assert page.inner_text("#badge") == "passed"
    last = eyes.number("frame")
    assert last == eyes.number("round") == result["rounds"] - 1  # rounds count from 0
    assert page.evaluate(PAINTED, "#graph canvas") > 0.005
    assert page.evaluate(PAINTED, "#above canvas") > 0.005
    rows = page.locator(".table tbody tr")
    assert rows.count() == 9
    allocation = float(rows.nth(0).locator("td").nth(3).inner_text())
    assert allocation == pytest.approx(result["allocation"]["a00"][0], rel=1e-4)

    # Moving the slider shows the values of an earlier round.
    page.evaluate(REWIND)
    first = eyes.number("frame")
    assert first < last
    eyes.until(f"document.querySelector('#numbers b').textContent === '{first + 1}'")
    eyes.until(
        f"Number(document.querySelector('.table tbody tr td:nth-child(4)').textContent) !== {allocation}"
    )
    # Control the browser's clock, so that the replay cannot run ahead on a busy machine.
    page.clock.pause_at(page.evaluate("Date.now() / 1000") + 60)
    page.select_option("#speed", "5")
    page.click("#play")
    page.clock.run_for(1_000)
    page.click("#play")
    held = eyes.number("frame")
    assert held == pytest.approx(first + (last - first) / 5, abs=2)
    assert page.get_attribute("#play", "aria-label") == "play"
    page.clock.run_for(1_000)
    assert eyes.number("frame") == held
    page.clock.resume()

    # Select another series and an agent, then switch the theme.
    page.click("#tabs button[data-name=tax]")
    rows.nth(3).click()
    assert page.locator(".table tr.chosen").count() == 1
    light = page.evaluate("getComputedStyle(document.body).backgroundColor")
    page.select_option("#theme", "dark")
    assert page.evaluate("getComputedStyle(document.body).backgroundColor") != light

    assert eyes.complaints == []
    assert all(
        request.startswith(url.partition("?")[0]) for request in eyes.asked if not request.startswith("data:")
    )


@pytest.mark.extended("drives a browser")
def test_private_data_are_not_even_fetched_until_somebody_asks(
    recorded: Path, served: Callable[..., str], eyes: WatchedPage
) -> None:
    url = served(recorded)
    eyes.open(url)
    theta = json.loads((recorded / "resolved.json").read_text())["utilities"]["agents"]["a00"]["theta"][0]
    assert f"{theta:.4g}"[:5] not in eyes.page.inner_text(".table table")
    assert "theta" not in eyes.page.inner_text(".table table")
    assert not any("/private" in request for request in eyes.asked)
    eyes.page.click("#private")
    eyes.until("document.querySelector('.table thead').innerText.includes('theta')")
    assert f"{theta:.4g}"[:5] in eyes.page.inner_text(".table table")
    eyes.page.click("#private")
    eyes.until("!document.querySelector('.table thead').innerText.includes('theta')")
    assert eyes.complaints == []


@pytest.mark.extended("drives a browser")
def test_live_run_is_followed_and_its_end_is_seen(
    tmp_path: Path, served: Callable[..., str], eyes: WatchedPage
) -> None:
    out = tmp_path / "run"
    url = served("--live", "star-9", "--quiet", "--", "--hosts", "1", "--out", out, *ENDLESS)
    page = eyes.page
    eyes.open(url)
    eyes.until("document.querySelector('#badge').innerText.includes('live')")
    eyes.until("Number(document.body.dataset.round) > 20 && document.querySelector('#above canvas') !== null")
    before, updates = eyes.number("round"), eyes.number("updates")
    page.evaluate(f"() => {{ window.picture = {DRAWN} }}")
    eyes.until(f"Number(document.body.dataset.updates) >= {updates + 5}")
    eyes.until(f"Number(document.body.dataset.round) > {before}")
    eyes.until(f"{DRAWN} !== window.picture")

    # Rewinding freezes the view while the run continues, until "follow live" is clicked.
    page.evaluate(REWIND)
    held, before = eyes.number("frame"), eyes.number("round")
    eyes.until(f"Number(document.body.dataset.round) > {before}")
    assert eyes.number("frame") == held
    page.click("#now")
    eyes.until(f"Number(document.body.dataset.frame) > {held}")

    # When the runner is terminated, the page shows the run as interrupted.
    pid = json.loads((out / "live.json").read_text())["pid"]
    os.kill(pid, signal.SIGTERM)
    eyes.until("document.querySelector('#badge').innerText.includes('interrupted')")
    assert eyes.complaints == []


# JavaScript that draws three agents in a row. It returns, for each end of each link, whether the canvas is
# painted beside the line there, where only an arrowhead can reach.
ARROWHEADS = """async ([links, directed]) => {
  const { Graph } = await import(document.querySelector("script[type=module]").src.replace("app", "graph"));
  const box = document.querySelector("#graph").cloneNode(true);
  box.style.cssText = "position: fixed; width: 600px; height: 200px";
  document.body.append(box);
  const places = [[0, 0], [1, 0], [2, 0]];
  const graph = new Graph(box, { ids: ["", "", ""], places, links, directed, givers: [] }, () => {});
  const pen = graph.canvas.getContext("2d");
  return [[0, 1], [1, -1], [1, 1], [2, -1]].map(([agent, side]) => {
    const [x, y] = graph.points[agent];
    return pen.getImageData(x + side * (graph.radius(agent) + 10), y + 2, 1, 1).data[3] > 0;
  });
}"""


@pytest.mark.extended("drives a browser")
def test_only_a_one_way_link_has_an_arrowhead_and_it_points_at_the_receiver(
    recorded: Path, served: Callable[..., str], eyes: WatchedPage
) -> None:
    eyes.open(served(recorded))
    # Agent 0 receives from 1. Agents 1 and 2 receive from each other.
    assert eyes.page.evaluate(ARROWHEADS, [[[0, 1], [1, 2], [2, 1]], True]) == [True, False, False, False]
    assert eyes.page.evaluate(ARROWHEADS, [[[0, 1], [1, 2]], False]) == [False] * 4
