"""Test the notices that code without ``native`` sees strings for nodes, and messages against the arrows."""

import os
import subprocess
import sys

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal import Simulation
from vicinal.mechanisms import Say
from vicinal.topologies import load_scenario

PAIR = nx.path_graph(2)
CYCLE = [("a", "b"), ("b", "c"), ("c", "a")]


def own_id(config):
    return config.agent


def introduce(config):
    yield Say(1)
    return own_id(config)


def count(config):
    return sum((yield Say(1)).messages.values())


def sense(config):
    yield from config.world.act()


def constant_world(config):
    while True:
        yield {0: 1.0, 1: 1.0}


async def greet(node):
    node.broadcast(node.id)


def names_of(graph, protocol, **arguments):
    given = []
    strict = {"notices.strict": True}
    result = vicinal.run(
        graph, agent=protocol, lockstep=True, plot=False, warn=given.append, overrides=strict, **arguments
    )
    names = [notice.name for notice in given if notice.name != "interpreted-input"]
    assert result.passed or len(names) < len(given)
    return names


@pytest.mark.parametrize(
    ("graph", "protocol", "arguments", "names"),
    [
        (PAIR, introduce, {}, ["text-ids"]),
        (nx.grid_2d_graph(1, 2), introduce, {}, ["text-ids"]),
        (PAIR, count, {}, ["text-ids"]),
        (PAIR, sense, {"world": constant_world}, ["text-ids"]),
        (nx.path_graph("01"), introduce, {}, []),
        (nx.DiGraph(CYCLE), count, {}, ["direction"]),
        (nx.DiGraph([("a", "b"), ("b", "a")]), count, {}, []),
        (np.roll(np.eye(3), 1, axis=1), count, {}, ["text-ids"]),  # native reads a matrix alike
        (nx.cycle_graph(3, nx.DiGraph), introduce, {}, ["text-ids", "direction"]),
        (nx.cycle_graph(3, nx.DiGraph), introduce, {"native": False}, []),
        (nx.cycle_graph(3, nx.DiGraph), introduce, {"native": True}, []),
    ],
)
def test_a_strict_run_passes_with_these_notices(graph, protocol, arguments, names):
    assert names_of(graph, protocol, **arguments) == names


ELECTION = """
import vicinal
def elect(config):
    heard = yield vicinal.Say(config.agent)
    return max(config.agent, *heard.messages.values())
print([notice.name for notice in vicinal.run([(9, 10)], protocol=elect, lockstep=True, plot=False).notices])
"""


@pytest.mark.extended(but=["script"])
@pytest.mark.parametrize("place", ["script", "cell"])
def test_a_function_outside_any_module_gets_the_notice_on_ids(place, tmp_path):
    code = ELECTION
    if place == "cell":
        pytest.importorskip("IPython")
        code = f"from IPython import InteractiveShell\nInteractiveShell.instance().run_cell({ELECTION!r})"
    (tmp_path / "elect.py").write_text(code)
    environment = os.environ | {"IPYTHONDIR": str(tmp_path)}
    output = subprocess.check_output([sys.executable, "elect.py"], cwd=tmp_path, env=environment, text=True)
    assert output.strip() == "['text-ids']"


def test_the_notice_on_direction_says_who_hears_whom():
    def list_senders(config):
        return list((yield Say(1)).messages)

    result = vicinal.run(nx.DiGraph(CYCLE), agent=list_senders, lockstep=True, plot=False)
    assert result.values["a"] == ["b"]
    assert "the edge a -> b carries messages from b to a" in result.notices[0]


@pytest.mark.parametrize(
    ("topology", "native", "names"),
    [
        ("{ edges = [[0, 1], [1, 0]] }", "", ["text-ids"]),
        ('{ edges = [["0", "1"]] }', "", []),
        ('{ file = "edges.csv", directed = true }', "", ["text-ids", "direction"]),
        ('{ file = "edges.csv", directed = true }', "native = false", []),
        ('{ generator = "ring", agents = 3 }', "", []),
    ],
)
def test_a_scenario_file_gets_the_notices(topology, native, names, tmp_path):
    (tmp_path / "edges.csv").write_text("from,to\n0,1\n1,2\n2,0\n")
    mechanism = f'[mechanism]\nagent = "{__name__}:introduce"\n{native}'
    (tmp_path / "own.toml").write_text(f"topology = {topology}\n{mechanism}")
    notes = load_scenario(tmp_path / "own.toml").notes
    assert [note.name for note in notes if note.name in ("text-ids", "direction")] == names


@pytest.mark.parametrize(
    ("native", "words"), [(False, "1 does not hear itself"), (True, "carries no message")]
)
def test_the_notice_on_a_self_loop_names_the_consequence(native, words):
    result = vicinal.run(nx.Graph([(0, 1), (1, 1)]), agent=count, lockstep=True, plot=False)
    assert list(result.values.values()) == [1, 1]
    assert words in result.notices[0]


@pytest.mark.parametrize(("native", "notices"), [(None, 2), (False, 0), (True, 0)])
def test_a_simulation_logs_them(native, notices, caplog):
    Simulation(
        nx.cycle_graph(3, nx.DiGraph),
        greet,
    )
    assert ["use vicinal.run(graph, agent)" in message for message in caplog.messages] == [True] * notices


@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=pytest.mark.extended("starts workers"))])
def test_a_strict_sweep_gives_each_once_and_passes(jobs, caplog, tmp_path):
    options = {"overrides": {"notices.strict": True}, "lockstep": True, "library": "pyarrow", "jobs": jobs}
    table = vicinal.sweep(nx.cycle_graph(3, nx.DiGraph), agent=introduce, seeds=2, out=tmp_path, **options)
    assert table["kept"].to_pylist() == [True, True]
    assert [caplog.text.count(words) for words in ("as the string", "against the arrow")] == [1, 1]
