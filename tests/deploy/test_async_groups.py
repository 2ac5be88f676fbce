"""Test groups of async agents under Compose."""

import json
import shutil

import pytest

import vicinal
from tests.deploy import test_docker
from tests.deploy.test_docker import engine as engine
from tests.explore import group_examples as agents
from tests.explore.test_groups import EDGE, draw_graph
from vicinal import Simulation
from vicinal._deploy.compose.project import ComposeOptions, write_project
from vicinal.topologies import load_scenario

pytestmark = [
    pytest.mark.docker,
    pytest.mark.timeout(2 * test_docker.WAIT),
    pytest.mark.usefixtures("engine"),
]


def run_in_groups(folder, edges, function, hosts):
    shutil.copy(agents.__file__, folder / "async_in_containers.py")
    scenario = {
        "topology": {"edges": list(edges)},
        "mechanism": {"agent": f"async_in_containers:{function.__name__}"},
        "broker": {"connections": "group"},
    }
    (folder / "groups.json").write_text(json.dumps(scenario))
    project = write_project(
        load_scenario(folder / "groups.json"), ComposeOptions(folder / "out", hosts=hosts)
    )
    test_docker.assert_project_succeeds(project)
    return vicinal.open_run(project.out / "runs")


def test_results_order_and_counts_are_those_of_the_simulation(tmp_path):
    graph = draw_graph(0)
    simulated = Simulation(list(graph.edges), agents.chatter, seed=0, fifo=True).run()
    result = run_in_groups(tmp_path, graph.edges, agents.chatter, hosts=2)
    assert (result.values, result.messages) == (simulated.results, simulated.delivered)


def test_messages_within_a_container_pass_in_memory(tmp_path):
    assert run_in_groups(tmp_path, EDGE, agents.echo_within_turns, hosts=1).values["a"] is True
