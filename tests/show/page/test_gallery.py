"""Tests of listing the runs in a folder and opening them by name."""

import asyncio
import json
import os
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

import vicinal
from tests.show.page.followed_runs import read_event_data, write_failure
from tests.show.page.test_frames import add
from tests.show.page.test_server import ask, serving
from vicinal._cli.entry_point import main
from vicinal._results.record.run_files.directory import mark_run_ended, mark_run_live
from vicinal._show.page import event_stream, gallery, run_follower
from vicinal._show.page.frames import ConvergenceTarget, FrameBuffer
from vicinal._show.page.gallery import RunGallery, convergence_curve


@pytest.fixture
def folder(recorded: Path, tmp_path: Path) -> Path:
    """A folder with passed, failed, interrupted, old and unreadable runs."""
    for name in ("kept", "broken", "failed", "cut", "old", "other"):
        shutil.copytree(recorded, tmp_path / "runs" / name)
    runs = tmp_path / "runs"
    result = json.loads((runs / "broken" / "result.json").read_text())
    broken = {**result, "kept_promise": False, "verdict": "<b>off</b>"}
    (runs / "broken" / "result.json").write_text(json.dumps(broken))
    for key in ("kept_promise", "verdict"):
        del result[key]
    (runs / "old" / "result.json").write_text(json.dumps(result))
    for name in ("failed", "cut"):
        (runs / name / "result.json").unlink()
    (runs / "failed" / "failed.json").write_text('{"error": "a00 said nothing\\nand more"}')
    (runs / "other" / "meta.json").write_text('{"format": 99}')
    (runs / "no-run").mkdir()
    return runs


def test_every_run_has_a_row_with_its_outcome(folder: Path) -> None:
    rows = {row["name"]: row for row in RunGallery(folder).summary_rows()}
    assert {name: row["state"] for name, row in rows.items()} == {
        "kept": "kept",
        "broken": "broken",
        "failed": "failed",
        "cut": "cut",
        "old": "kept",
        "other": "unreadable",
    }
    assert rows["failed"]["text"] == "a00 said nothing"
    assert rows["broken"]["text"] == "<b>off</b>"
    assert rows["kept"]["agents"] == 9


async def test_runs_are_opened_by_their_names_and_nothing_else_is(folder: Path) -> None:
    async with serving(RunGallery(folder)) as (_, port):
        _, _, body = await ask(port, "/runs")
        assert len(json.loads(body)["runs"]) == 6
        status, _, body = await ask(port, "/runs/kept/run")
        assert (status, json.loads(body)["agents"]) == (200, 9)
        _, _, body = await ask(port, "/runs/kept/distance")
        distance = json.loads(body)
        assert distance["measure"] == "Relative distance of allocation from its target"
        assert distance["values"][-1] < 1e-6 < distance["values"][0]
        status, _, body = await ask(port, "/runs/other/run")
        assert (status, b"format 99" in body) == (422, True)
        for name in ("no-run", "nothing", "..", "%2e%2e", "kept%2f..%2fcut"):
            assert (await ask(port, f"/runs/{name}/run"))[0] == 404, name


def test_a_row_follows_its_run_from_start_to_end(folder: Path) -> None:
    runs = RunGallery(folder)
    run_dir = folder / "cut"

    def read_state(modified: int) -> str:
        os.utime(run_dir, (modified, modified))
        return next(row["state"] for row in runs.summary_rows() if row["name"] == "cut")

    mark_run_live(run_dir)
    assert read_state(1) == "live"
    mark_run_ended(run_dir)
    assert read_state(1) == "cut"  # a runner that is killed does not touch its directory
    write_failure(run_dir)
    assert read_state(2) == "failed"


@pytest.mark.extended("loads many old runs")
def test_a_market_of_version_0_1_is_listed_with_its_distance_as_an_amount() -> None:
    rows = RunGallery(Path(__file__).parents[2] / "released/1993e9b/runs").summary_rows()
    markets = [row for row in rows if row["mechanism"] == "proportional"]
    assert {("distance" in row, "relative_distance" in row) for row in markets} == {(True, False)}


def test_only_runs_of_async_agents_are_listed_without_rounds(recorded: Path, tmp_path: Path) -> None:
    file = shutil.copytree(recorded, tmp_path / "run") / "result.json"
    result = json.loads(file.read_text())
    name, tick = {"mechanism": "async"}, {"async_tick_seconds": 0.5}
    for changes, has_rounds in [(name | tick, False), (name, True), (tick, True)]:
        file.write_text(json.dumps(result | changes))
        assert ("rounds" in RunGallery(tmp_path).summary_rows()[0]) == has_rounds


async def test_the_least_recently_used_run_is_closed_with_its_streams_and_tasks(folder, monkeypatch) -> None:
    monkeypatch.setattr(gallery, "MAX_OPEN_RUNS", 2)
    mark_run_live(folder / "cut")
    runs = RunGallery(folder)
    tasks = asyncio.all_tasks()
    assert await runs.open_by_name("nothing") is None
    failed = await runs.open_by_name("failed")
    for close in (lambda: runs.open_by_name("kept"), runs.close):
        assert await runs.open_by_name("failed") is failed
        stream = (await runs.open_by_name("cut")).events()
        await anext(stream)
        assert await runs.open_by_name("failed") is failed
        await close()
        assert await anext(stream, "ended") == "ended"
        assert asyncio.all_tasks() == tasks


async def test_a_live_run_that_ends_with_a_damaged_result_is_shown_as_failed(folder, monkeypatch) -> None:
    monkeypatch.setattr(run_follower, "POLL_SECONDS", 0)
    monkeypatch.setattr(event_stream, "PUSH_EVERY", 1e6)
    mark_run_live(folder / "cut")
    runs = RunGallery(folder)
    stream = (await runs.open_by_name("cut")).events()
    await anext(stream)
    (folder / "cut" / "result.json").write_text("{}")
    status = read_event_data(await anext(stream))["run"]
    await stream.aclose()
    await runs.close()
    assert not status["live"]
    assert "result.json" in status["outcome"]["failed"]


def test_a_runs_curve_is_its_largest_error_at_the_end_of_each_frame_or_else_its_residual() -> None:
    frames = FrameBuffer("abc", ConvergenceTarget("x", {"a": [1.0], "b": [5.0]}, waits=True))
    follower = SimpleNamespace(frames=frames)
    assert convergence_curve(follower) == {"of": None, "rounds": [], "values": []}
    add(frames, "c", [1], residual=-3.0)
    assert convergence_curve(follower) == {"of": "residual", "rounds": [1], "values": [3]}
    add(frames, "a", [0, 4, 1000], x=[9.0, 2.0, 1.5])  # a frame now has two rounds
    add(frames, "b", [4, 6], x=[2.0, 3.0])  # until round 4, the error of b is infinite
    assert convergence_curve(follower) == {"of": "error", "rounds": [5, 7, 1001], "values": [3, 2, 2]}


async def test_a_run_that_has_been_deleted_or_replaced_is_not_opened_again(folder: Path) -> None:
    runs, run_dir = RunGallery(folder), folder / "failed"
    assert "failed" in (await runs.open_by_name("failed")).follower.outcome
    shutil.rmtree(run_dir)
    result = vicinal.run([(0, 1)], "consensus", private={0: 1, 1: 5}, lockstep=True, out=run_dir)
    assert (await runs.open_by_name("failed")).follower.result.run == result.run
    shutil.rmtree(run_dir)
    assert await runs.open_by_name("failed") is None


def read_row(eyes, name):
    return eyes.page.locator("#runs tbody tr", has=eyes.page.get_by_role("link", name=name, exact=True))


@pytest.mark.browser
@pytest.mark.extended("drives a browser")
def test_an_open_list_follows_its_runs_and_explains_its_order_and_its_limit(folder, served, eyes) -> None:
    for name in ("second", "third", "fourth"):
        shutil.copytree(folder / "kept", folder / name)
    mark_run_live(folder / "cut")
    page = eyes.page
    eyes.open(served(folder, "--list"))
    assert "live" in read_row(eyes, "cut").inner_text()
    (folder / "cut/failed.json").write_text('{"error": "interrupted by Ctrl-C", "interrupted": true}')
    read_row(eyes, "cut").get_by_text("interrupted").wait_for()
    page.click("#runs th:text('rounds')")
    assert page.inner_text("#facts").endswith("sorted by rounds")
    for count, name in enumerate(("kept", "broken", "failed", "old", "second", "third", "fourth"), 1):
        read_row(eyes, name).locator("input").click()
        page.wait_for_selector(f"body[data-compared='{count}']")
    read_row(eyes, "cut").locator("input").click()
    page.wait_for_selector("#problem:has-text('at most 7')")
    assert page.locator("#runs input:checked").count() == 7
    shutil.rmtree(folder / "old")
    page.wait_for_selector("body[data-compared='6']")
    assert read_row(eyes, "old").count() == 0


def halve(config):
    error = 1.0
    for _ in range(8):
        yield vicinal.Say(record={"estimate": error})
        error = error / 2 if error > config.rules["exact_below"] else 0.0
    return error


# Let the page keep the last point of each curve that it draws.
READ_CURVES = """async () => {
  const { default: uPlot } = await import("/static/vendor/uPlot.js");
  const { join } = uPlot;
  uPlot.join = (tables) => ((window.ends = tables.map(([, values]) => values.at(-1))), join(tables));
}"""


@pytest.mark.browser
@pytest.mark.extended("drives a browser")
def test_an_exact_run_ends_lowest_and_the_list_keeps_its_ticks(folder, served, eyes) -> None:
    for name, bound in (("exact", 0.3), ("slow", 0.0)):
        vicinal.run(
            [(0, 1)], halve, rules={"exact_below": bound}, expected=0, lockstep=True, out=folder / name
        )
    page = eyes.page
    eyes.open(served(folder, "--list"))
    page.evaluate(READ_CURVES)
    for count, name in enumerate(("exact", "slow"), 1):
        read_row(eyes, name).locator("input").click()
        page.wait_for_selector(f"body[data-compared='{count}']")
    exact, slow = page.evaluate("window.ends")
    assert 0 < exact < slow == 2**-8
    read_row(eyes, "other").get_by_role("link").click()
    page.wait_for_selector("#problem:has-text('format 99')")
    assert page.is_visible("#home")
    page.go_back()
    page.wait_for_selector("body[data-ready][data-compared='2']")
    for order in ("ascending", "descending"):
        page.click("#runs th:text('rounds')")
        assert page.get_attribute("#runs th:text('rounds')", "aria-sort") == order
        assert page.locator("#runs tbody td:nth-child(6)").all_inner_texts()[-1] == "–"
    page.fill("#find", "failed")
    assert {"broken", "failed"} <= set(page.locator("#runs a").all_inner_texts()) - {"kept"}


@pytest.mark.browser
@pytest.mark.extended("drives a browser")
def test_the_curve_of_a_live_run_is_fetched_again(folder, served, eyes) -> None:
    mark_run_live(folder / "cut")
    page = eyes.page
    eyes.open(served(folder, "--list"))
    page.evaluate(READ_CURVES)
    read_row(eyes, "cut").locator("input").click()
    page.wait_for_selector("body[data-compared='1']")
    longer = {"measure": "Distance", "by": "round", "positions": [0, 1], "values": [1, 0.125]}
    page.route("**/distance?*", lambda route: route.fulfill(json=longer))
    eyes.until("window.ends[0] === 0.125")


def halve_and_fail(config):
    for k in range(4):
        yield vicinal.Say(record={"level": -(2.0**-k)})
    raise ValueError("the <b>sensor</b> is broken")


@pytest.mark.browser
@pytest.mark.extended("drives a browser")
def test_an_empty_list_fills_and_shows_a_failed_runs_reason_and_curve(tmp_path, served, eyes) -> None:
    (tmp_path / "runs").mkdir()
    page = eyes.page
    eyes.open(served(tmp_path / "runs", "--list"))
    assert "no run yet" in page.inner_text("#hint")
    with pytest.raises(vicinal.RunFailed):
        vicinal.run([(0, 1)], halve_and_fail, lockstep=True, out=tmp_path / "runs/crashed")
    read_row(eyes, "crashed").get_by_text("the <b>sensor</b> is broken (test_gallery.py, line").wait_for()
    page.evaluate(READ_CURVES)
    read_row(eyes, "crashed").locator("input").click()
    page.wait_for_selector("body[data-compared='1']")
    assert page.evaluate("window.ends") == [2**-3]
    assert "Largest |level|" in page.inner_text("#charts h2")
    assert eyes.complaints == []


def test_a_sweep_is_not_listed_as_a_folder_without_runs(tmp_path, capsys):
    sweep = tmp_path / "sweep"
    vicinal.sweep("summary-tree-31", grid={"topology.agents": [3]}, seeds=[0], lockstep=True, out=sweep)
    assert main(["page", str(sweep), "--list"]) == 2
    assert "holds a sweep, but the page shows runs; try vicinal plot" in capsys.readouterr().err
    assert main(["plot", str(sweep)]) == 0
