"""Test runs in which agents, the broker or the runner cannot save their data to disk. The problem must be
reported, and a run that can continue must give the same result.
"""

import json
import os
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest

import tests
from benchmarks.jobs import events
from tests.broker.failing import REASON, limit_server_file_size
from tests.runner.launch.live import Live, outcome
from tests.runner.launch.stage import SLOWLY, strike_in_rounds
from vicinal import RunFailed, UserError, run_async
from vicinal.broker import _temp_directory as place
from vicinal.node._driver.store import DiskStore, StoredState
from vicinal.runner._launch import broker_run, restart_broker
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies import load_scenario

PLAIN = ("record.every=0",)
BACK = ("recovery.restart=true", "recovery.durable=snapshot")


@pytest.mark.extended("starts real processes")
async def test_store_of_another_run_is_refused_by_name_and_left_as_it_is(spy, tmp_path, monkeypatch):
    strike_in_rounds(monkeypatch)
    made: dict[str, Path] = {}
    before: dict[str, bytes] = {}

    def contents() -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in made["a03"].iterdir()}

    def stores(*how: Any) -> dict[str, Path]:
        made.update(real(*how))
        foreign = DiskStore(made["a03"], "another run/a03", sync=False)
        foreign.begin(4)
        foreign.reset(StoredState(0, 9, b"snapshot"))
        foreign.close()
        before.update(contents())
        return made

    real = broker_run.create_stores
    monkeypatch.setattr(broker_run, "create_stores", stores)
    kill = events({"kind": "crash", "at": 30, "agents": ["a03"], "down": 0.1})
    async with Live("ring-12", *PLAIN, *BACK, SLOWLY, kill, out=tmp_path / "run") as live:
        await live.until(lambda: any("another run" in text for text in live.warnings), "the warning")
        await live.until(lambda: any("killed by signal" in text for text in live.warnings), "the kill")
        assert contents() == before
        result = await live.result()
    expected = await run_async("ring-12", overrides=PLAIN, lockstep=True, plot=False, out=tmp_path / "calm")
    assert outcome(result) == outcome(expected)
    (text,) = [text for text in live.warnings if "a03" in text and "killed by signal" not in text]
    assert text.startswith("agent a03 is no longer durable: ")
    assert "holds version 3 of 'another run/a03', expected version 3 of" in text


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("room", [0, 4000], ids=["read-only", "full"])
async def test_agents_report_a_full_disk_and_the_result_is_the_same(spy, tmp_path, monkeypatch, room):
    monkeypatch.setenv("PYTHONPATH", str(Path(tests.__file__).parent.parent))
    strike_in_rounds(monkeypatch)
    kill = events({"kind": "crash", "at": 50, "agents": ["a01", "a02"], "down": 0.1})
    loaded = load_scenario("ring-12", [*PLAIN, *BACK, SLOWLY, kill])
    parts = {
        i: replace(config, rules={**config.rules, "room": room}) for i, config in loaded.parts("full").items()
    }
    warnings: list[str] = []
    settings = broker_run.LaunchSettings(
        None,
        None,
        tmp_path,
        lambda agent, info: None,
        warnings.append,
        protocol="tests.runner.launch.broken:little_room",
    )
    reports, _, _ = await broker_run.run_processes(loaded, parts, "full", settings)
    calm, _ = run_virtual(parts, 0)
    for i, report in calm.items():
        assert reports[i]["result"] == json.loads(json.dumps(report["result"])), i
    said = {text.split(": ")[0] for text in warnings if "durable" in text}
    assert said == {f"agent {i} is no longer durable" for i in ("a01", "a04")}
    assert all("File too large" in text for text in warnings if "durable" in text)


async def test_unwritable_store_folder_is_a_usage_error(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "absent"))
    with pytest.raises(UserError, match=r"recovery\.durable: no store .* the agents: No such file .*TMPDIR"):
        await run_async("ring-12", overrides=BACK, plot=False, out=tmp_path / "run")
    assert not (tmp_path / "run").exists()


async def test_run_whose_directory_is_full_says_so_and_gives_its_result(spy, tmp_path, monkeypatch):
    def full(*_: Any, **__: Any) -> None:
        raise OSError(28, os.strerror(28))

    warnings: list[str] = []
    how: dict[str, Any] = {"virtual": True, "plot": False, "warn": warnings.append}
    calm = await run_async("star-9", out=tmp_path / "calm", **how)
    assert not warnings
    monkeypatch.setattr(pq, "ParquetWriter", full)
    monkeypatch.setattr("vicinal._results.record.run_files.directory.write_json", full)
    monkeypatch.setattr("vicinal._results.record.scenario_files.write_json", full)
    with pytest.raises(UserError, match=r"run directory .*run cannot be written: No space left on device"):
        await run_async("star-9", out=tmp_path / "run", **how)
    monkeypatch.setattr("vicinal._results.record.scenario_files.write_scenario_and_metadata", lambda *_: None)
    result = await run_async("star-9", out=tmp_path / "run", **how)
    assert outcome(result) == outcome(calm)
    assert len(warnings) == 2
    assert "the record is incomplete" in warnings[0]
    assert "the result could not be saved" in warnings[1]


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
async def test_broker_that_cannot_write_its_store_moves_and_the_run_goes_on(spy, tmp_path, monkeypatch):
    memory, disk = tmp_path / "memory", tmp_path / "disk"
    memory.mkdir()
    disk.mkdir()
    monkeypatch.setattr(place, "RAM_DIRECTORY", memory)
    monkeypatch.setattr(tempfile, "tempdir", str(disk))
    limit_server_file_size(monkeypatch, tmp_path)
    async with Live("ring-12", *PLAIN, out=tmp_path / "run") as live:
        result = await live.result()
    (said,) = live.warnings
    assert said == (
        f"the broker cannot write its store in {memory}: {REASON}; "
        f"it was restarted with an empty store in {disk}"
    )
    expected = await run_async("ring-12", overrides=PLAIN, lockstep=True, plot=False, out=tmp_path / "calm")
    assert outcome(result) == outcome(expected)
    assert list(memory.iterdir()) == []


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
async def test_run_ends_and_lists_all_directories_if_none_can_hold_the_broker_store(
    spy, tmp_path, monkeypatch
):
    monkeypatch.setattr(place, "RAM_DIRECTORY", tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "absent"))
    limit_server_file_size(monkeypatch, tmp_path)
    real, made = place.create_private_directory, []

    def once(*where: Any) -> Path:
        if made:
            monkeypatch.setattr(place, "MIN_FREE_BYTES", 1e30)
        made.append(real(*where))
        return made[-1]

    monkeypatch.setattr(place, "create_private_directory", once)
    failed = (
        f"the broker cannot write its store in {tmp_path}: {REASON}; it cannot be restarted elsewhere: "
        f"cannot store the broker's files: {tmp_path}/absent: No such file .*; {tmp_path}: .* MB free"
    )
    with pytest.raises(RunFailed, match=failed):
        await run_async("ring-12", overrides=PLAIN, plot=False, out=tmp_path / "run")


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
async def test_store_that_fails_everywhere_ends_the_run(spy, tmp_path, monkeypatch):
    limit_server_file_size(monkeypatch, tmp_path, servers=restart_broker.MAX_STORE_MOVES + 1)
    with pytest.raises(
        RunFailed, match=f"{REASON}; giving up after {restart_broker.MAX_STORE_MOVES + 1} failures"
    ):
        await run_async("ring-12", overrides=PLAIN, plot=False, out=tmp_path / "run")


@pytest.mark.extended("starts real processes")
async def test_run_without_a_usable_broker_directory_is_refused_at_once(spy, tmp_path, monkeypatch):
    monkeypatch.setattr(place, "RAM_DIRECTORY", tmp_path)
    monkeypatch.setattr(place, "MIN_FREE_BYTES", 1e30)
    with pytest.raises(
        UserError, match=r"embedded broker \(nats\) cannot be used: cannot store .* MB free.*TMPDIR"
    ):
        await run_async("ring-12", overrides=PLAIN, plot=False, out=tmp_path / "run")
