"""Test async agents on Dask workers, with and without groups."""

import json
import random
import shutil
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

from tests.explore import group_examples as agents
from tests.explore.test_groups import EDGE, MODES, draw_graph
from vicinal import Simulation, open_run
from vicinal._cli.entry_point import main
from vicinal._deploy.dask.hosts import WorkerHosts

pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]


@pytest.fixture
def play(url, tmp_path, monkeypatch, capsys):
    """Return a function that runs one of the examples on the workers, and returns the code and the output."""
    monkeypatch.chdir(tmp_path)
    shutil.copy(agents.__file__, "async_on_workers.py")

    def play(
        edges, function, connections="group", client="builtin", hosts=2, seed=0, private=None, **mechanism
    ):
        scenario = {
            "seed": seed,
            "topology": {"edges": list(edges)},
            "mechanism": {"agent": f"async_on_workers:{function.__name__}", **mechanism},
            "environment": {"values": private or {}},
            "broker": {"connections": connections, "client": client},
            "record": {"plot": False},
        }
        Path("agents.json").write_text(json.dumps(scenario))
        code = main(["run", "agents.json", "--workers", url, "--hosts", str(hosts), "--json"])
        return code, capsys.readouterr()

    return play


@pytest.mark.parametrize(("seed", "mode"), list(enumerate(MODES)), ids=str)
def test_results_order_and_counts_are_those_of_the_simulation(play, seed, mode):
    graph = draw_graph(seed)
    simulated = Simulation(list(graph.edges), agents.chatter, seed=seed, fifo=True).run()
    code, printed = play(graph.edges, agents.chatter, *mode, seed=seed)
    result = json.loads(printed.out)
    assert (code, result["mode"], result["notices"]) == (0, "workers", [])
    assert result["values"] == json.loads(json.dumps(simulated.results))
    assert result["messages"] == simulated.delivered


@pytest.mark.parametrize(("connections", "is_in_memory"), [("group", True), ("host", False)])
def test_only_a_group_passes_messages_in_memory(play, connections, is_in_memory):
    _, printed = play(EDGE, agents.echo_within_turns, connections, hosts=1)
    assert json.loads(printed.out)["values"]["a"] is is_in_memory


@pytest.mark.parametrize("connections", ["host", "group"])
def test_a_killed_host_resumes_from_its_stores(play, connections):
    graph, rng = draw_graph(0), random.Random(0)
    private = {agent: rng.randrange(100) for agent in graph}
    code, printed = play(graph.edges, agents.add_up, connections, private=private, rules={"killer": "n2"})
    step = nx.to_numpy_array(graph, dtype=np.int64) + np.eye(len(graph), dtype=np.int64)
    expected = np.linalg.matrix_power(step, agents.ROUNDS) @ list(private.values())
    assert code == 0, printed.err
    result = json.loads(printed.out)
    assert result["values"] == dict(zip(graph, expected.tolist(), strict=True))
    assert ["started again on" in notice for notice in result["notices"]] == [True]


def test_the_clock_goes_on_after_the_only_host_was_killed(play):
    _, printed = play(EDGE, agents.compare_clock_after_kill, hosts=1)
    assert json.loads(printed.out)["values"]["a"] is True


def test_agents_do_not_go_on_without_their_stores_on_another_machine(play, monkeypatch):
    def choose_another_machine(self, placement, live_workers):
        return next(worker for worker in live_workers if worker != placement.worker)

    monkeypatch.setattr(WorkerHosts, "_choose_restart_worker", choose_another_machine)
    code, printed = play(EDGE, agents.compare_clock_after_kill, hosts=1)
    assert code == 1
    assert "give the workers a shared --local-directory" in " ".join(printed.err.split())


def test_agents_on_a_ring_of_twelve_hear_along_the_arrows(url, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("ring_on_workers.py").write_text(
        "async def agent(node):\n    node.broadcast({node.id: 0})\n    return (await node.receive()).body\n"
    )
    scenario = {
        "topology": {"edges": [[k, (k + 1) % 12] for k in range(12)], "directed": True},
        "mechanism": {"agent": "ring_on_workers:agent"},
        "broker": {"connections": "group"},
    }
    Path("ring.json").write_text(json.dumps(scenario))
    assert main(["run", "ring.json", "--workers", url, "--set", "record.plot=false"]) == 0
    assert open_run("runs").values == {k: {(k - 1) % 12: 0} for k in range(12)}
