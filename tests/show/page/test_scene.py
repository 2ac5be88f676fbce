"""Tests of loading valid and damaged run directories for the page."""

import dataclasses
import itertools
import json
import os
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.runner.results import result_of
from vicinal import run
from vicinal._results.record.measurements import parquet as record
from vicinal._results.record.run_files import directory
from vicinal._show.figures.error_measures import max_error_per_round
from vicinal._show.page import scene
from vicinal._show.page.run_follower import RunFollower
from vicinal.errors import UserError
from vicinal.interface._run_data.component import Component

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path


def changed(path: Path, change: Callable[[dict[str, Any]], None]) -> None:
    content = json.loads(path.read_text())
    change(content)
    path.write_text(json.dumps(content))


def test_scene_separates_public_from_private_data(recorded: Path) -> None:
    found = scene.read_scene(recorded)
    assert found.agents == tuple(f"a{k:02}" for k in range(9))
    assert sorted(map(sorted, found.edges)) == [[0, k] for k in range(1, 9)]
    assert found.facts["mechanism"] == "private-goods"
    assert found.private is not None
    assert (
        found.private["a03"]["theta"]
        == json.loads((recorded / "resolved.json").read_text())["utilities"]["agents"]["a03"]["theta"]
    )
    assert "theta" not in json.dumps(found.facts)
    assert "theta" not in repr(found)


def test_distance_of_every_round_is_that_from_the_optimum_of_the_result(recorded: Path) -> None:
    follower = RunFollower(scene.read_scene(recorded))
    follower.open()
    result = json.loads((recorded / "result.json").read_text())
    errors = max_error_per_round(record.read_record(recorded), "allocation", result["optimal_allocation"])
    found = follower.frames.values["error"][errors.rounds].max(axis=1)
    assert len(found) > 30
    assert found == pytest.approx(errors.values, rel=1e-6, abs=1e-13)
    assert follower.status_to_json()["outcome"]["rounds"] == result["rounds"]
    assert not follower.live


@pytest.mark.extended(but=["directed-8"])
@pytest.mark.parametrize("name", ["consensus-ratio-tree-31", "network-corn-5", "directed-8"])
def test_other_mechanisms_are_shown_with_their_distance(name: str, tmp_path: Path) -> None:
    run(name, lockstep=True, out=tmp_path / "run", plot=False)
    follower = RunFollower(scene.read_scene(tmp_path / "run"))
    follower.open()
    frames = follower.frames
    assert "error" in frames.names
    assert float(frames.values["error"][frames.used - 1].max()) < 1e-3


def test_network_run_is_shown_up_to_its_final_step(tmp_path: Path) -> None:
    result = run("network-microgrid-7", lockstep=True, out=tmp_path / "run", plot=False)
    follower = RunFollower(scene.read_scene(tmp_path / "run"))
    follower.open()
    frames = follower.frames
    last = float(np.nanmax(frames.values["error"][frames.used - 1]))
    assert last == pytest.approx(result.allocation_error, rel=1e-6)
    assert follower.status_to_json()["outcome"]["used"] == result.used


def _remove(name: str) -> Callable[[Path], None]:
    return lambda run_dir: (run_dir / name).unlink()


def _write(name: str, text: str) -> Callable[[Path], object]:
    return lambda run_dir: (run_dir / name).write_text(text)


def _other_format(run_dir: Path) -> None:
    changed(run_dir / "meta.json", lambda meta: meta.update(format=99))


def _other_columns(run_dir: Path) -> None:
    pq.write_table(pa.table({"agent": ["a00"], "iteration": [1]}), run_dir / "telemetry.parquet")


def _other_run(run_dir: Path) -> None:
    changed(run_dir / "meta.json", lambda meta: meta.update(run="another"))


def _nameless_run(run_dir: Path) -> None:
    changed(run_dir / "meta.json", lambda meta: meta.pop("run"))


def _other_scenario(run_dir: Path) -> None:
    changed(run_dir / "resolved.json", lambda resolved: resolved["environment"].update(eta=26.0))


@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (_remove("meta.json"), "no meta.json"),
        (_remove("resolved.json"), "resolved.json: No such file"),
        (_remove("telemetry.parquet"), "telemetry.parquet is missing"),
        (_write("meta.json", "{"), "meta.json: not JSON"),
        (_write("meta.json", "[]"), "meta.json: holds list; expected an object"),
        (_write("resolved.json", "{}"), "resolved.json"),
        (_write("telemetry.parquet", "PAR1"), "not a record of this version"),
        (_other_format, "meta.json: format 99, written by vicinal"),
        (_other_columns, "not a record of this version; expected Parquet with the columns run, agent"),
        (_other_run, "the record belongs to run"),
        (_nameless_run, "belong to different"),
        (_other_scenario, "belong to different runs"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_directory_that_cannot_be_shown_is_refused_in_one_line_that_names_it(
    recorded: Path, tmp_path: Path, spoil: Callable[[Path], object], words: str
) -> None:
    run_dir = tmp_path / "run"
    shutil.copytree(recorded, run_dir)
    spoil(run_dir)
    with pytest.raises(UserError) as caught:
        RunFollower(scene.read_scene(run_dir)).open()
    text = str(caught.value)
    assert words in text
    assert str(run_dir) in text
    assert "\n" not in text


def test_directory_that_is_not_there_is_refused(tmp_path: Path) -> None:
    with pytest.raises(UserError, match="no such run directory"):
        scene.read_scene(tmp_path / "nothing")


def test_run_that_was_killed_is_shown_as_far_as_it_went(recorded: Path, tmp_path: Path) -> None:
    run_dir = tmp_path / "run"
    shutil.copytree(recorded, run_dir)
    (run_dir / "result.json").unlink()
    follower = RunFollower(scene.read_scene(run_dir))
    follower.open()
    assert follower.frames.used
    assert (follower.live, follower.outcome) == (False, None)
    # A killed runner leaves live.json behind, with the id of a process that no longer exists.
    (run_dir / "live.json").write_text(json.dumps({"pid": _ended_process(), "host": os.uname().nodename}))
    assert scene.read_live_info(run_dir) is None


def test_run_counts_as_live_while_its_runner_is_alive(tmp_path: Path) -> None:
    assert scene.read_live_info(tmp_path) is None
    directory.mark_run_live(tmp_path, client="builtin")
    live = scene.read_live_info(tmp_path)
    assert live is not None
    assert live["client"] == "builtin"
    assert (tmp_path / "live.json").stat().st_mode & 0o777 == 0o600
    directory.mark_run_ended(tmp_path)
    assert scene.read_live_info(tmp_path) is None
    assert list(tmp_path.iterdir()) == []


def _ended_process() -> int:
    with subprocess.Popen([sys.executable, "-S", "-c", ""]) as process:
        pass
    return process.pid


def test_partitioned_consensus_shows_each_agents_distance_within_its_component() -> None:
    parts = [Component(("a", "b"), (), 1, 1, 20, None), Component(("c",), (), 1, 0, 20, None)]
    values, expected = {"a": [0.25], "b": [0.25], "c": [0.75]}, [[0.25], [0.75]]
    found = result_of(3, mechanism="consensus", components=parts, values=values, expected_in=expected)
    aim = scene.convergence_target_of(
        dataclasses.replace(found, numbers={**found.numbers, "primitive": "ratio"})
    )
    assert aim is not None
    assert (aim.of, dict(aim.values)) == ("estimate", values)
    counted = scene.convergence_target_of(
        dataclasses.replace(found, numbers={**found.numbers, "primitive": "set"})
    )
    assert counted is not None
    assert (counted.of, dict(counted.values)) == ("known", {"a": [2.0], "b": [2.0], "c": [1.0]})


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_agents_may_have_the_names_of_observer_users(tmp_path: Path) -> None:
    names = ["broker", "judge", "observer", "page", "recorder"]
    path = [list(pair) for pair in itertools.pairwise(names)]
    (tmp_path / "named.toml").write_text(
        f"topology = {{ nodes = {names}, edges = {path} }}\n"
        'environment = { kind = "private-goods", capacities = [3.0], floor = "none" }\nutilities.seed = 0\n'
    )
    result = run(tmp_path / "named.toml", hosts=1, out=tmp_path / "run", plot=False)
    assert result.passed
    follower = RunFollower(scene.read_scene(tmp_path / "run"))
    follower.open()
    last = follower.frames.values["allocation"][follower.frames.used - 1]
    assert dict(zip(names, last.tolist(), strict=True)) == pytest.approx(
        {name: own[0] for name, own in result.allocation.items()}, rel=1e-5
    )
