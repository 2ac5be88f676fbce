"""Tests of listing the runs in a folder and opening them by name."""

from __future__ import annotations

import json
import shutil
from typing import TYPE_CHECKING

import pytest

from tests.runner.show.page.test_server import ask, serving
from vicinal.runner._show.page.gallery import RunGallery

if TYPE_CHECKING:
    from pathlib import Path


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
        assert (status, json.loads(body)["several"]) == (200, True)
        _, _, body = await ask(port, "/runs/kept/distance")
        distance = json.loads(body)
        assert distance["of"] == "error"
        assert distance["values"][-1] < 1e-6 < distance["values"][0]
        status, _, body = await ask(port, "/runs/other/run")
        assert (status, b"format 99" in body) == (422, True)
        for name in ("no-run", "nothing", "..", "%2e%2e", "kept%2f..%2fcut"):
            assert (await ask(port, f"/runs/{name}/run"))[0] == 404, name
