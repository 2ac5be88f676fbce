"""Test runs across emulated machines with separate addresses and 20 ms of latency."""

import json
import subprocess
import time

import pytest

from benchmarks.machines import BIN, Machines, Pool, address, missing
from vicinal import run

pytestmark = [pytest.mark.broker, pytest.mark.processes]

DELAY = 0.02
SAME = ("allocation", "prices", "taxes", "rounds", "messages")


@pytest.fixture(autouse=True)
def _machines():
    pytest.importorskip("distributed", reason="the extra `dask` is not installed")
    if why := missing():
        pytest.skip(why)


def vicinal(machines, pool, folder, *arguments):
    """Start ``vicinal run --workers`` on emulated machine 0, and return the process."""
    command = [str(BIN / "vicinal"), "run", *arguments, "--workers", pool.url, "--set", "record.plot=false"]
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True, "cwd": folder}
    return machines.start(0, *command, "--json", **output)


@pytest.mark.extended("starts real processes")
def test_agents_on_two_machines_use_the_broker_of_a_third(tmp_path):
    with Machines(3, DELAY) as machines:
        pool = Pool(machines, 3, tmp_path)
        pool.wait()
        out, err = vicinal(machines, pool, tmp_path, "star-9", "--listen", address(0)).communicate()
        assert machines.crossed > 50_000, err
    found, expected = json.loads(out), run("star-9", overrides="record.plot=false", virtual=True).as_dict()
    assert {key: found[key] for key in SAME} == {key: expected[key] for key in SAME}


# -- Tests run by `make test-machines` --


@pytest.fixture(scope="module")
def expected():
    """Run the scenario binary-tree-31 in one process, and return the result that distributed runs
    must match.
    """
    return run("binary-tree-31", overrides="record.plot=false", virtual=True).as_dict()


def run_on_machines(machines, pool, folder, strike):
    """Run binary-tree-31 with a broker server on each machine, and call ``strike`` to inject a fault during
    the run. Return the run's result and its standard error.
    """
    arguments = "binary-tree-31", "--listen", "workers", "--set", "recovery.restart=true"
    process = vicinal(machines, pool, folder, *arguments)
    said = next(line for line in process.stderr if line.startswith("running"))
    strike()  # the run cannot have ended yet: hundreds of rounds of 40 ms each remain
    out, err = process.communicate()
    assert process.returncode == 0, said + err
    return json.loads(out), err


@pytest.mark.machines
def test_a_machine_that_is_lost_with_its_server_changes_nothing(tmp_path, expected):
    with Machines(4, DELAY) as machines:
        pool = Pool(machines, 4, tmp_path)
        pool.wait()
        found, err = run_on_machines(machines, pool, tmp_path, lambda: machines.kill(2))
    assert f"worker tcp://{address(2)}" in err
    assert "started again on" in err
    assert found["allocation"] == expected["allocation"]
    assert found["prices"] == expected["prices"]


@pytest.mark.machines
def test_a_machine_that_is_cut_off_for_a_while_goes_on_where_it_was(tmp_path, expected):
    with Machines(4, DELAY) as machines:
        pool = Pool(machines, 4, tmp_path)
        pool.wait()

        def cut():
            machines.away.add(3)
            time.sleep(3.0)  # a real sleep, because this test is about an outage that lasts for a while
            machines.away.clear()

        found, _ = run_on_machines(machines, pool, tmp_path, cut)
    assert {key: found[key] for key in SAME} == {key: expected[key] for key in SAME}
