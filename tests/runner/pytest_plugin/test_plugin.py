"""Test the plugin's fixture ``embedded_broker``, and the networks of ``tests/harness``."""

import subprocess
import sys

import pytest

from tests.runner.pytest_plugin.gossip import Oldest, oldest
from vicinal.broker import topics
from vicinal.broker.access import Grant
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address
from vicinal.broker.virtual import Stalled
from vicinal.interface.errors import ScenarioError

RING = [("ann", "bob"), ("bob", "cyd"), ("cyd", "dan"), ("dan", "ann")]
AGES = {"ann": {"age": 31}, "bob": {"age": 77}, "cyd": {"age": 5}, "dan": {"age": 77}}
RULES = {"rules": {"rounds": 2}, "private": AGES}
STORM = {"loss": 0.3, "duplicate": 0.2, "delay": [0.0, 0.2]}


def test_everybody_knows_the_oldest(virtual_network):
    net = virtual_network(RING, oldest, **RULES)
    assert set(map(str, net.run().values())) == {"Oldest(age=77, name='dan')"}


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("seed", range(20))
def test_result_survives_random_faults(virtual_network, seed):
    net = virtual_network(RING, oldest, seed, STORM, **RULES)
    net.kill("cyd", down=0.5)
    net.run()
    net.assert_equals_lockstep()
    net.trace.assert_only_along(net.configs)
    net.trace.assert_kinds("oldest")


def test_virtual_time_can_be_advanced(virtual_network):
    net = virtual_network(RING, oldest, rules={"rounds": 1000}, private=AGES)
    net.run_until(lambda: net.agents["ann"].round >= 10)
    net.pause("bob", 30.0)
    net.advance(20.0)
    assert net.agents["ann"].suspected_neighbours() == {"bob": "down"}
    assert net.agents["dan"].round <= 12  # an agent can lead the paused one by at most one round per hop
    net.advance(15.0)
    assert net.agents["ann"].suspected_neighbours() == {}
    net.run()


def test_an_agent_that_lost_its_memory_makes_all_start_again(virtual_network):
    net = virtual_network(RING, oldest, rules={"rounds": 50}, private=AGES)
    net.run_until(lambda: net.agents["ann"].round >= 10)
    net.kill("ann", down=1.0, forget=True)
    net.run()
    assert {agent.epoch for agent in net.agents.values()} == {1}
    net.assert_equals_lockstep()


def test_a_stall_says_who_waits_for_whom(virtual_network):
    net = virtual_network(RING, oldest, rules={"rounds": 50}, private=AGES)
    net.run_until(lambda: net.agents["ann"].round >= 10)
    net.pause("bob", 1e6)
    with pytest.raises(Stalled, match="agent ann waits for bob"):
        net.run(limit=60.0)


def test_assertions_on_traces_can_fail(virtual_network):
    net = virtual_network(RING, oldest, **RULES)
    net.run()
    with pytest.raises(AssertionError, match="crossed a non-edge"):
        net.trace.assert_only_along(dict.fromkeys(net.configs, net.configs["ann"]))
    with pytest.raises(AssertionError, match=r"in the order \['oldest'\]"):
        net.trace.assert_kinds("youngest")
    net.agents["bob"].protocol_instance.result = None
    with pytest.raises(AssertionError, match="bob returned None"):
        net.assert_equals_lockstep()


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_the_same_protocol_over_real_processes(process_network, virtual_network):
    reports = await process_network(RING, "tests.runner.pytest_plugin.gossip:oldest", **RULES)
    virtual = virtual_network(RING, oldest, **RULES).run()
    assert {name: Oldest(**report["result"]) for name, report in reports.items()} == virtual


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_two_agents_run_over_real_processes(process_network):
    inputs = {"rules": {"rounds": 1}, "private": {"ann": {"age": 31}, "bob": {"age": 77}}}
    reports = await process_network([("ann", "bob")], "tests.runner.pytest_plugin.gossip:oldest", **inputs)
    assert [report["result"] for report in reports.values()] == [{"age": 77, "name": "bob"}] * 2


async def test_a_mistake_in_the_faults_names_no_file_that_the_user_did_not_name(process_network):
    faults = {"event": [{"kind": "pause", "at": 1.0, "agents": ["eve"], "lasts": 1.0}]}
    with pytest.raises(ScenarioError, match=r"^faults\.event") as caught:
        await process_network(RING, oldest, faults=faults, **RULES)
    assert "--set" not in str(caught.value)


@pytest.mark.broker
async def test_test_can_start_its_own_broker(embedded_broker):
    topic = topics.say("test", "ann")
    grant = Grant("ann", "secret", (topic,), (topic,))
    async with embedded_broker([grant]) as broker:
        address = Address(broker.address.host, broker.address.port, "ann", "secret")
        transport = make_transport("builtin", address, "ann-1", lambda topic, payload: None)
        await transport.open()
        await transport.subscribe([topic])
        await transport.close()


@pytest.mark.extended("starts another program")
def test_the_plugin_costs_nothing_until_it_is_used():
    code = (
        "import sys, vicinal.runner.pytest_plugin\n"
        "print([m for m in ('numpy', 'pydantic') if m in sys.modules])"
    )
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert run.stdout.strip() == "[]"


@pytest.mark.extended("starts another program")
def test_the_fixture_is_there_without_any_configuration(tmp_path):
    (tmp_path / "test_it.py").write_text("def test_it(embedded_broker):\n    assert embedded_broker\n")
    run = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", str(tmp_path)],
        capture_output=True,
        text=True,
        cwd=tmp_path,
        check=False,
    )
    assert run.returncode == 0, run.stdout


def mean(config, resume=None):
    """Average the agents' ages asynchronously, with a round-based stopping rule."""
    from vicinal.node.consensus.ratio import ratio
    from vicinal.node.consensus.windows import windows
    from vicinal.node.protocol import together
    from vicinal.node.protocol.in_rounds import in_rounds

    return together(
        lambda r: ratio(float(config.private["age"]), config.in_neighbours, resume=r),
        lambda r: in_rounds(lambda q: windows(2, 1e-6, q), config.in_neighbours, resume=r),
        resume,
    )


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("seed", range(3))
def test_agents_can_run_asynchronously(virtual_network, seed):
    net = virtual_network(
        RING, mean, seed, {**STORM, "slow": {"bob": 10}}, private=AGES, synchrony="free", tick=0.1
    )
    net.run_until(lambda: net.agents["ann"].round > 20)
    assert net.agents["bob"].round < 5
    net.kill("cyd", down=0.5)
    results = net.run()
    assert all(abs(r.estimate - 47.5) <= 1e-5 for r in results.values())
    assert {agent.epoch for agent in net.agents.values()} == {0}


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
async def test_asynchronous_agents_run_in_real_processes(process_network):
    reports = await process_network(
        RING, "tests.runner.pytest_plugin.test_plugin:mean", private=AGES, synchrony="free", tick=0.02
    )
    assert all(abs(report["result"]["estimate"] - 47.5) <= 1e-5 for report in reports.values())


@pytest.mark.extended("starts another program")
def test_project_without_configuration_gets_no_warnings_from_other_plugins(tmp_path):
    (tmp_path / "test_mine.py").write_text("def test_mine(embedded_broker):\n    assert embedded_broker\n")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.stderr == ""
    assert done.stdout.startswith(".")
