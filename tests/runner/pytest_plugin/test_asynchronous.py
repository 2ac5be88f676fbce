"""Test a user's asynchronous protocol in the fixtures and in scenarios: partitions, cuts and rejoining."""

import pytest

from tests.runner.pytest_plugin.detector import RULES, detector
from vicinal import run
from vicinal._studies.simulate.run_cases import run_seed
from vicinal.interface.errors import ScenarioError
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import load_scenario

PATH = [("a", "b"), ("b", "c")]
FREE = {"rules": RULES, "synchrony": "free"}
MODULE = detector.__module__
SCENARIO = {
    "topology": {"generator": "path", "agents": 3},
    "mechanism": {"agent": f"{MODULE}:detector", "rules": RULES},
    "synchrony": {"mode": "free", "tick": 0.05},
}


@pytest.mark.extended(but=["True-<lambda>-abc", "True-<lambda>-acc"])
@pytest.mark.parametrize(
    ("fault", "leaders"),
    [
        (lambda net: net.partition(["a", "b"]), "bbc"),
        (lambda net: net.partition(["a"], ["b"]), "abc"),
        (lambda net: net.cut("a", "b"), "acc"),
        (lambda net: net.cut("c", "b", one_way=True), "bbc"),
        (lambda net: net.cut("b", "c", one_way=True), "ccc"),
    ],
)
@pytest.mark.parametrize("heals", [False, True])
def test_links_stay_down_until_they_heal(virtual_network, fault, leaders, heals):
    net = virtual_network(PATH, detector, **FREE)
    net.advance(0.5)
    fault(net)
    if heals:
        net.call_later(1.5, net.heal)
    assert "".join(net.run().values()) == ("ccc" if heals else leaders)


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        (lambda net: net.partition("a", "b"), "a list of agents for each group"),
        (lambda net: net.partition(["a"], ["a", "b"]), "'a' is in two groups"),
        (lambda net: net.partition(["a", "b", "c"]), "at least two groups"),
        (lambda net: net.partition(["z"]), "not in the graph"),
        (lambda net: net.cut("a", "c"), "not neighbours"),
    ],
)
def test_meaningless_faults_are_refused(virtual_network, fault, message):
    with pytest.raises(ValueError, match=message):
        fault(virtual_network(PATH, detector, **FREE))


@pytest.mark.parametrize(("on_state_loss", "epoch"), [("restart", 1), ("rejoin", 0)])
def test_only_rejoining_keeps_the_state_of_the_others(virtual_network, on_state_loss, epoch):
    net = virtual_network(PATH, detector, on_state_loss=on_state_loss, **FREE)
    net.advance(1.5)
    before = net.agents["b"].round
    net.kill("a", down=0.2, forget=True)
    net.advance(0.7)
    assert (net.agents["b"].round > before) == (on_state_loss == "rejoin")
    assert 0 < net.agents["a"].round < before
    heard = net.agents["b"].traffic.heard_from["a"]
    net.advance(0.3)
    assert net.agents["b"].traffic.heard_from["a"] > heard
    net.run()
    assert {agent.epoch for agent in net.agents.values()} == {epoch}


@pytest.mark.extended("starts another program")
@pytest.mark.asyncio
async def test_processes_take_faults(process_network):
    rules = {"ticks": 30, "timeout": 20}
    reports = await process_network(PATH, detector, faults={"duplicate": 1.0}, rules=rules)
    assert [report["result"] for report in reports.values()] == ["c"] * 3
    assert all(report["rejected"]["duplicate"] >= 20 for report in reports.values())


@pytest.mark.extended("starts another program")
@pytest.mark.asyncio
@pytest.mark.parametrize(("heals", "leaders"), [(False, "abc"), (True, "ccc")])
async def test_links_between_processes_stay_down_until_they_heal(process_network, heals, leaders):
    async def during(net):
        await net.run_until(lambda: all(report["round"] > 2 for report in net.progress.values()))
        net.partition(["a"])
        net.cut("b", "c")
        if heals:
            await net.run_until(lambda: net.progress["b"]["round"] > 20)
            net.heal()

    rules = {"ticks": 60, "timeout": 20}
    reports = await process_network(PATH, detector, rules=rules, synchrony="free", during=during)
    assert "".join(report["result"] for report in reports.values()) == leaders


@pytest.mark.asyncio
async def test_an_error_beside_the_processes_ends_the_run(process_network):
    async def during(net):
        net.cut("a", "c")

    with pytest.raises(ValueError, match="not neighbours"):
        await process_network(PATH, detector, rules={"ticks": 10**6, "timeout": 1}, during=during)


@pytest.mark.asyncio
async def test_fixtures_refuse_an_async_agent(virtual_network, process_network):
    async def agent(node): ...

    with pytest.raises(TypeError, match=r"agent is an `async def`.*vicinal\.Simulation"):
        virtual_network(PATH, agent)
    with pytest.raises(TypeError, match=r"vicinal\.Simulation.*vicinal\.run"):
        await process_network(PATH, agent)


@pytest.mark.parametrize("as_class", [False, True])
def test_scenarios_run_check_and_simulate(tmp_path, as_class):
    election = {
        "mechanism": {"name": f"{MODULE}:Election"},
        "environment": {"values": {"a00": 0, "a01": 0, "a02": 0}},
    }
    result = run(SCENARIO | (election if as_class else {}), virtual=True, plot=False, out=tmp_path / "run")
    leaders = [value for row in result.outcome_table.rows.values() for value in row.values()]
    assert leaders == [2] * 3
    assert not verify_run_directory(tmp_path / "run").failed
    assert run_seed(1, [load_scenario(tmp_path / "run" / "resolved.json")]).violations == []


def test_an_agent_rejoins_in_a_scenario(tmp_path):
    event = {"kind": "amnesia", "at": 1.0, "agents": ["a00"], "down": 0.2}
    scenario = SCENARIO | {"recovery": {"on_state_loss": "rejoin"}, "faults": {"event": [event]}}
    result = run(scenario, virtual=True, plot=False, out=tmp_path / "run")
    assert (result.restarts, result.components[0].epoch) == (1, 0)
    assert not verify_run_directory(tmp_path / "run").failed


def test_rejoining_is_refused_where_state_is_needed(tmp_path):
    rejoin = "recovery.on_state_loss=rejoin"
    with pytest.raises(ScenarioError, match="needs the state of every agent"):
        load_scenario("consensus-ratio-er-31", ["synchrony.mode=free", rejoin])
    with pytest.raises(ScenarioError, match='mode = "rounds"'):
        run(SCENARIO | {"synchrony": {}}, overrides=[rejoin], virtual=True, out=tmp_path / "run")
