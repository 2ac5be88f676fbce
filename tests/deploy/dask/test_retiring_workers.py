"""Test that a worker which retires, as with `dask worker --lifetime`, loses no run and no sweep."""

import asyncio
import threading
from pathlib import Path
from unittest.mock import Mock

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._deploy.dask import worker_tasks
from vicinal._deploy.dask.scheduler import DaskScheduler

distributed = pytest.importorskip("distributed")
pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]

# The agents cannot end before the worker has gone.
AGENTS = """
import pathlib, time, vicinal

def swap(config):
    folder = pathlib.Path(config.rules["folder"])
    heard = yield vicinal.Say(config.agent)
    (folder / "begun").touch()
    while not (folder / "retired").exists():
        time.sleep(0.05)
    return sum(heard.messages.values())
"""


@pytest.fixture
def url(tmp_path, monkeypatch):
    """Yield the URL of two workers, of which one retires in the middle of the scenario swap.toml."""
    monkeypatch.chdir(tmp_path)
    Path("swap_on_workers.py").write_text(AGENTS)
    Path("swap.toml").write_text(f"""
        topology.edges = [[1, 2]]
        record.plot = false
        recovery.restart = true
        [mechanism]
        agent = "swap_on_workers:swap"
        rules.folder = '{tmp_path}'
    """)
    is_working = worker_tasks._is_working
    first = threading.Lock()

    async def close(worker):
        await worker.close_gracefully()
        (tmp_path / "retired").touch()

    def retire_once_begun(worker):
        if (tmp_path / "begun").exists() and first.acquire(blocking=False):
            worker.loop.add_callback(close, worker)
        return is_working(worker)

    monkeypatch.setattr(worker_tasks, "_is_working", retire_once_begun)
    local = {"host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    worker = {"cls": distributed.Worker, "options": local | {"nthreads": 1, "local_directory": str(tmp_path)}}
    scheduler = {"cls": distributed.Scheduler, "options": local | {"port": 0}}
    with distributed.SpecCluster({1: worker, 2: worker}, scheduler, silence_logs=50) as cluster:
        yield cluster.scheduler_address.replace("tcp", "dask")


def test_the_agents_of_a_retired_worker_move(url):
    assert main(["run", "swap.toml", "--workers", url]) == 0
    assert vicinal.open_run("runs").values == {1: 2, 2: 1}


def test_a_sweep_repeats_the_run_of_a_retired_worker(url):
    assert list(vicinal.sweep("swap.toml", {}, seeds=1, lockstep=True, workers=url)["mean"]) == [1.5]


def test_a_retiring_worker_is_not_offered_for_a_restart(cluster, monkeypatch):
    async def list_workers():
        async with DaskScheduler(cluster.scheduler_address.replace("tcp", "dask"), print) as scheduler:
            return [set(await scheduler.threads_by_worker(only_running=x)) for x in (False, True)]

    retiring = next(iter(cluster.scheduler.workers.values()))
    monkeypatch.setattr(retiring, "status", distributed.Status.closing_gracefully)
    connected, running = asyncio.run(list_workers())
    assert connected - running == {retiring.address}


def test_a_worker_goes_on_while_it_hands_over_its_data():
    assert worker_tasks._is_working(Mock(status=distributed.Status.closing_gracefully))
    assert not worker_tasks._is_working(Mock(status=distributed.Status.closing))
