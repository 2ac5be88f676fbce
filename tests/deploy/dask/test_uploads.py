"""Test runs whose inputs take long to reach the Dask workers."""

import asyncio
import io
import threading

import pytest
from rich.console import Console

from vicinal._deploy import observe
from vicinal._deploy.dask import hosts
from vicinal._deploy.dask.run import run_on_workers
from vicinal._deploy.dask.scheduler import DaskScheduler
from vicinal._show.progress import RunProgressDisplay
from vicinal.errors import RunFailed
from vicinal.runner.api import Options
from vicinal.topologies import load_scenario

MAY_ARRIVE = threading.Event()  # the workers are threads of this process


def arrive_late(files):
    assert MAY_ARRIVE.wait(60)
    return files


@pytest.fixture
def _hold_uploads(monkeypatch):
    submit = DaskScheduler.submit_to_worker

    def submit_and_hold(self, worker, name, function, *arguments):
        return submit(self, worker, name, arrive_late if function is dict else function, *arguments)

    monkeypatch.setattr(DaskScheduler, "submit_to_worker", submit_and_hold)
    monkeypatch.setattr(hosts, "POLL_SECONDS", 0.0)
    MAY_ARRIVE.clear()
    yield
    MAY_ARRIVE.set()


@pytest.mark.extended(but=["True"])
@pytest.mark.broker
@pytest.mark.usefixtures("_hold_uploads")
@pytest.mark.parametrize("is_lost", [False, True])
def test_the_stall_timer_starts_once_the_upload_has_arrived_or_lost_its_worker(is_lost, url, monkeypatch):
    lines = []

    async def list_no_workers(self):
        return {}

    def show(line):
        lines.append(line)
        if len(lines) == 3 and is_lost:
            monkeypatch.setattr(DaskScheduler, "threads_by_worker", list_no_workers)
        elif len(lines) == 3:
            MAY_ARRIVE.set()

    async def start_timer(*_):
        raise RunFailed("the timer starts")

    monkeypatch.setattr(observe, "_collect_final_reports", start_timer)
    with pytest.raises(RunFailed, match="the timer starts"):
        asyncio.run(run_on_workers(load_scenario("star-9"), url, None, Options(hosts=2), show))
    assert lines[2].startswith("uploading the inputs: process 1 of 2")


def test_a_log_gets_the_progress_of_an_upload_every_three_seconds():
    log = io.StringIO()
    second = 0
    display = RunProgressDisplay(Console(file=log), ["a"], clock=lambda: second)
    for second in range(8):
        display.show_status(str(second))
    assert log.getvalue().split() == ["3", "6"]


def test_a_client_that_cannot_close_in_time_does_not_hide_the_error(url):
    notices = []

    async def fail():
        async with DaskScheduler(url, notices.append) as scheduler:
            close = scheduler._client.close

            async def close_late(timeout):
                del scheduler._client.close
                await close(timeout=timeout)
                raise TimeoutError

            scheduler._client.close = close_late
            raise RunFailed("the cause")

    with pytest.raises(RunFailed, match="the cause"):
        asyncio.run(fail())
    assert "was not closed" in notices[0]
