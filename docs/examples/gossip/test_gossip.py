"""Test the example protocol in virtual time, under faults and over processes."""

from types import SimpleNamespace

import pytest
from gossip import oldest

from vicinal.runner.testing import assert_same_in_all_modes

RING = [("ann", "bob"), ("bob", "cyd"), ("cyd", "dan"), ("dan", "ann")]
INPUTS = {
    "native": True,
    "rules": {"rounds": 2},
    "private": {
        "ann": {"age": 31},
        "bob": {"age": 77},
        "cyd": {"age": 5},
        "dan": {"age": 77},
    },
}


def test_every_agent_finds_the_oldest(virtual_network):
    net = virtual_network(RING, oldest, **INPUTS)
    results = net.run().values()
    assert all(result == {"age": 77, "name": "dan"} for result in results)


@pytest.mark.parametrize("seed", range(5))
def test_the_answer_survives_faults(virtual_network, seed):
    faults = {"loss": 0.3, "duplicate": 0.2, "delay": [0.0, 0.2]}
    net = virtual_network(RING, oldest, seed, faults, **INPUTS)
    net.kill("cyd", down=0.5)
    net.run()
    net.assert_equals_lockstep()  # bit for bit


def test_an_agent_resumes_from_its_snapshot(virtual_network):
    net = virtual_network(RING, oldest, snapshot_every=1, **INPUTS | {"rules": {"rounds": 6}})
    net.run_until(lambda: net.agents["cyd"].round >= 3)
    net.kill("cyd", down=0.5)
    net.run(limit=60)
    net.assert_equals_lockstep()
    # The neighbours would remind cyd of a forgotten maximum, so also check the restored state itself.
    snapshot = ((77, "dan"), 3)
    config = SimpleNamespace(rules={"rounds": 6})
    assert next(oldest(config, resume=snapshot)).snapshot == snapshot


@pytest.mark.asyncio
async def test_over_processes(process_network):
    reports = await process_network(RING, oldest, **INPUTS)
    assert reports["ann"]["result"] == {"age": 77, "name": "dan"}


def test_every_mode_gives_the_same_bits():
    result = assert_same_in_all_modes(RING, protocol=oldest, overrides={"synchrony.exact": True}, **INPUTS)
    assert result.values["ann"] == {"age": 77, "name": "dan"}
