"""Test that what agents write and print on Dask workers is kept."""

import pytest

from tests.runner.launch.written import assert_whole, write_scenario
from vicinal._cli.entry_point import main

pytestmark = [pytest.mark.processes, pytest.mark.extended("the core keeps the files of local processes")]


@pytest.fixture
def scenario(tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    return str(write_scenario(tmp_path))


@pytest.mark.broker
def test_a_failed_run_leaves_whole_files_and_its_prints_in_the_workers_output(url, scenario, tmp_path, capfd):
    assert main(["run", scenario, "--workers", url, "--quiet", "--set=mechanism.rules.how=raise"]) == 1
    assert capfd.readouterr().out.count(" wrote ") == 4
    assert_whole(tmp_path)


def test_a_sweep_leaves_whole_files(url, scenario, tmp_path):
    assert main(["sweep", scenario, "--workers", url, "--quiet", "--lockstep", "--seeds=0-0"]) == 0
    assert_whole(tmp_path)
