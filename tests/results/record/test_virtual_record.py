"""Test that injected faults do not change the measurements recorded by a run in virtual time."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from tests.harness.network import parts_of
from vicinal._results.record.measurements import parquet as record
from vicinal.node.consensus.ratio import ratio
from vicinal.runner._observers import RunObservers
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies.faults import FaultsSection

if TYPE_CHECKING:
    from pathlib import Path

RING = [(f"a{k}", f"a{(k + 1) % 6}") for k in range(6)]
PRIVATE = {f"a{k}": {"x": float(k)} for k in range(6)}


def average(config: Any, resume: Any = None) -> Any:
    """Return an agent's protocol for averaging by ratio consensus.

    It runs on its own, and not in a sequence of protocols, so that crash recovery can use its state
    snapshots.
    """
    return ratio(config.private["x"], config.in_neighbours, max_rounds=200, resume=resume)


def rows(directory: Path, epoch: int) -> dict[tuple[str, int, str], float]:
    got = record.read_record(directory)
    columns = zip(got.agent, got.round, got.name, got.value, got.epoch, strict=True)
    return {(got.agents[i], int(r), got.names[k]): float(v) for i, r, k, v, e in columns if e == epoch}


def play(directory: Path, every: int, seed: int = 0, faults: Any = None, **how: Any) -> int:
    """Run ratio consensus in virtual time and record it in ``directory``. Return the final epoch, which
    increases when the agents restart the computation.
    """
    directory.mkdir()
    configs = {
        i: replace(config, record_every=every) for i, config in parts_of(RING, private=PRIVATE).items()
    }
    table = None if faults is None else FaultsSection.model_validate(faults)
    reports, _ = run_virtual(
        configs, seed, RunObservers(record_in=directory), faults=table, protocol=average, **how
    )
    (epoch,) = {report["epoch"] for report in reports.values()}
    return int(epoch)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("every", [1, 7])
@pytest.mark.parametrize("seed", range(4))
def test_record_is_complete_through_crashes_and_broker_kills(tmp_path: Path, seed, every):
    storm = {"between": [0.0, 4.0], "crash": 12, "broker_kill": 2, "pause": 2, "lasts": [0.05, 1.0]}
    play(tmp_path / "calm", every)
    epoch = play(tmp_path / "storm", every, seed, {"loss": 0.05, "storm": storm})
    assert epoch == 0
    assert rows(tmp_path / "storm", 0) == rows(tmp_path / "calm", 0)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("seed", range(3))
def test_record_of_the_last_epoch_is_complete_where_memory_was_lost(tmp_path: Path, seed):
    storm = {"between": [0.0, 3.0], "amnesia": 3, "crash": 3, "lasts": [0.05, 1.0]}
    play(tmp_path / "calm", 1)
    epoch = play(tmp_path / "storm", 1, seed, {"storm": storm})
    assert epoch > 0
    assert rows(tmp_path / "storm", epoch) == rows(tmp_path / "calm", 0)


def test_without_stores_a_crash_loses_state_and_the_last_epoch_is_complete(tmp_path: Path):
    crash = {"kind": "crash", "at": 1.5, "agents": ["a2"], "down": 0.5}
    play(tmp_path / "calm", 1)
    epoch = play(tmp_path / "storm", 1, 0, {"event": [crash]}, durable=False)
    assert epoch == 1
    assert rows(tmp_path / "storm", 1) == rows(tmp_path / "calm", 0)
