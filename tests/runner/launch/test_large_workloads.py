"""Test runs with long steps, large messages, typed arrays and preloaded libraries."""

import sys
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.harness.network import Network, parts_of
from tests.runner.launch import workloads
from vicinal import Simulation
from vicinal.broker._pinger import Pinger
from vicinal.broker.workload import DEFAULT_STEP_SECONDS, Workload
from vicinal.node.protocol.agent_config import AgentConfig
from vicinal.runner._launch.launchers.preloading import list_modules_to_preload
from vicinal.topologies import ScenarioError, load_scenario

PAIR = nx.path_graph(2)
FULL_SIZE = ((8 << 20) - 200) // 4  # float32 numbers that leave just enough room for the header


@pytest.fixture(autouse=True)
def keep_runs_out_of_the_checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(autouse=True)
def let_agents_import_the_tests(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))  # a dependency also installs `tests`


def run(graph, protocol, overrides=(), **options):
    overrides = {"record.every": 0, **dict(overrides)}
    return vicinal.run(graph, protocol, overrides=overrides, warn=lambda text: None, **options)


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_typed_arrays_give_the_same_bits_in_every_mode():
    modes = [{"lockstep": True}, {"virtual": True}, {}]
    lockstep, virtual, processes = (run(nx.path_graph(3), workloads.mix, **mode).values for mode in modes)
    assert lockstep == virtual == processes
    matrix, total, counts, _ = next(iter(processes.values()))[:4]
    assert [matrix[:2], total[:2], counts[:2]] == [["float32", [90, 150]], ["float32", []], ["int16", [3]]]


def test_typed_arrays_survive_a_snapshot_in_the_test_network():
    configs = parts_of(PAIR, rules={"size": 3}, typed_arrays=True)
    assert AgentConfig.from_dict(configs["0"].as_dict())._wire_format.typed_arrays
    network = Network(configs, workloads.average_and_crash, snapshot_every=1)
    network.run_until(lambda: network.agents["0"].round >= 2)
    network.kill("0")
    network.run()
    assert network.agents["0"].incarnation == 1
    network.assert_equals_lockstep()


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize(
    "broker",
    [
        {},
        pytest.param({"broker.server": "mosquitto", "broker.client": "aiomqtt"}, marks=pytest.mark.mosquitto),
    ],
    ids=["nats", "mosquitto"],
)
def test_messages_of_full_size_are_retransmitted_after_a_crash(broker, tmp_path):
    large = {"mechanism.max_message_mib": 8}
    rules = {"size": FULL_SIZE}
    expected = run(PAIR, workloads.average_and_crash, large, rules=rules, lockstep=True)
    recovery = {"recovery.restart": True, "recovery.durable": "snapshot"}
    rules["marker"] = str(tmp_path / "crashed")
    result = run(PAIR, workloads.average_and_crash, large | recovery | broker, rules=rules)
    assert result.values == expected.values
    assert result.restarts == 1
    assert result.retransmissions > 0


@pytest.mark.extended("starts real processes")
def test_large_messages_survive_loss():
    large, rules = {"mechanism.max_message_mib": 2}, {"size": 300_000}
    expected = run(PAIR, workloads.average_and_crash, large, rules=rules, lockstep=True)
    slow_and_lossy = {"faults.loss": 0.3, "faults.delay": [0.5, 0.5]}
    result = run(PAIR, workloads.average_and_crash, large | slow_and_lossy, rules=rules, virtual=True)
    assert result.values == expected.values
    assert result.retransmissions > 0


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_the_error_about_a_large_message_names_the_key(mode):
    with pytest.raises(
        vicinal.RunFailed, match=r"limit of 1048576; set mechanism\.max_message_mib = 2 or more"
    ):
        run(PAIR, workloads.average_and_crash, rules={"size": 300_000}, **{mode: True})


@pytest.mark.parametrize("key", ["max_message_mib=8", "typed_arrays=true"])
def test_a_bundled_mechanism_refuses_the_keys(key):
    with pytest.raises(ScenarioError, match=key.partition("=")[0]):
        load_scenario("star-9", [f"mechanism.{key}"])


def test_async_agents_get_typed_arrays():
    results = Simulation(PAIR, workloads.echo_types, rules={"size": 3}).run().results
    assert results[0][:2] == ["float32", "float32"]


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_async_agents_in_processes_exchange_large_typed_arrays():
    options = {"rules": {"size": 9 << 18}, "max_message_mib": 10}
    simulated = Simulation(PAIR, workloads.echo_types, **options).run()
    overrides = {"mechanism.max_message_mib": 10}
    result = vicinal.run(PAIR, workloads.echo_types, rules=options["rules"], overrides=overrides)
    assert result.values == simulated.results
    assert simulated.results[0][0] == "float32"


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_a_stall_names_the_silent_agent_and_the_key():
    stall = r"no progress for 4 s: .* waits for \d, and agent 2 is silent \(synchrony\.step_timeout sets"
    with pytest.raises(vicinal.RunFailed, match=stall):
        run(nx.path_graph(3), workloads.hang, {"synchrony.step_timeout": 4})


def test_the_step_timeout_limits_an_async_agent_s_cpu_time():
    with pytest.raises(
        vicinal.Failure, match=r"computed for 0\.05 CPU seconds.*step_timeout sets.*\n.*not shrunk"
    ):
        vicinal.Simulation(PAIR, workloads.compute_forever, step_timeout=0.05).run()


def test_the_keepalive_outlasts_a_step_that_begins_just_before_a_ping():
    keepalive = Workload(step_seconds=75).keepalive
    assert keepalive + 75 <= 1.5 * keepalive


def test_the_default_keepalive_outlasts_the_default_step():
    pinger = Pinger(Workload(), ping=pytest.fail, give_up=pytest.fail)
    assert pinger._interval + DEFAULT_STEP_SECONDS < 1.5 * Workload().keepalive


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
def test_agents_share_libraries_but_neither_their_module_nor_random_numbers():
    results = vicinal.run(nx.path_graph(3), workloads.draw).values.values()
    assert len({number for number, _, _ in results}) == 3
    assert all(imported_here for _, imported_here, _ in results)


def test_only_known_libraries_at_the_top_of_the_user_s_modules_are_preloaded(tmp_path, monkeypatch):
    (tmp_path / "preload_helper.py").write_text("from scipy import linalg\nimport preload_agent\n")
    text = '"""Doc."""\nimport json, networkx, preload_helper, yaml\nx = 1\nimport pydantic\n'
    (tmp_path / "preload_agent.py").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    __import__("preload_agent")
    try:
        rules = load_scenario("star-9").rules | {"function": "preload_agent:f"}
        modules = list_modules_to_preload(rules, free=False)
    finally:
        del sys.modules["preload_agent"], sys.modules["preload_helper"]
    assert [name for name in modules if not name.startswith("vicinal.")] == ["networkx", "scipy:linalg"]
