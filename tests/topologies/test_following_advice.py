"""Follow the advice of errors and notices that recommend a key, from Python and from the command line."""

import json
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.topologies import ScenarioError
from vicinal.topologies._authoring.toml_format import format_value
from vicinal.topologies._python_api.from_python import scenario_from_arguments

CONSENSUS = {"name": "consensus", "primitive": "ratio"}
DRAWN = {"values": {"uniform": [0.0, 1.0]}}
RING = b"a b\nb c\nc a\n"
# The file, its content, the advice, the key and value that follow it, and the number of agents.
GRAPH_ADVICE = [
    ("stray.txt", RING + b"x y\n", 'topology.component = "largest"', "component", "largest", 3),
    ("chain.dot", b"digraph { a -> b; b -> c }", "topology.directed = false", "directed", False, 3),
    ("sink.dot", b"digraph { a -> b; b -> a; b -> c }", "topology.component", "component", "largest", 2),
    ("square.txt", b"2 2 0\n0 3 4\n5 0 6\n", 'format = "matrix"', "format", "matrix", 3),
    ("numbers.txt", b"1 2 3\n2 3\n3 4 1 2\n", "set format =", "format", "adjacency", 4),
    ("wide.csv", b"name,source,there\nl1,a,b\nl2,b,c\n", "set columns =", "columns", ["source", "there"], 3),
    ("czech.txt", "a \u0165\n\u0165 c\n".encode("cp1250"), "topology.encoding", "encoding", "cp1250", 3),
]


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.extended(but=["square.txt"])
@pytest.mark.parametrize("case", GRAPH_ADVICE, ids=lambda case: case[0])
def test_the_advice_on_a_graph_file_works(case, capsys):
    file, content, advice, key, value, agents = case
    Path(file).write_bytes(content)
    with pytest.raises(ScenarioError, match=advice):
        vicinal.run(file, agent=CONSENSUS, environment=DRAWN, lockstep=True, plot=False)
    options = {
        "agent": CONSENSUS,
        "environment": DRAWN,
        "overrides": {f"topology.{key}": value},
        "lockstep": True,
    }
    result = vicinal.run(file, plot=False, **options)
    assert (result.passed, len(result.to_frame())) == (True, agents)
    assert list(vicinal.sweep(file, **options)["rounds"]) == [result.rounds]

    sections = {"topology": {"file": file}, "environment": {"kind": "consensus", "seed": 0}}
    sections["mechanism"] = CONSENSUS
    Path("own.json").write_text(json.dumps(sections))
    assert main(["show", "own.json"]) == 2
    assert advice in capsys.readouterr().err
    assert main(["show", "own.json", "--set", f"topology.{key}={json.dumps(value)}"]) == 0


def test_a_graph_file_can_be_read_as_directed_also_in_a_grid():
    Path("ring.txt").write_bytes(RING)
    options = {"agent": CONSENSUS, "environment": DRAWN, "lockstep": True}
    rounds = [
        vicinal.run("ring.txt", overrides={"topology.directed": directed}, plot=False, **options).rounds
        for directed in (False, True)
    ]
    assert rounds[0] != rounds[1]
    for other in ({}, {"topology.component": ["largest"]}):
        grid = {"topology.directed": [False, True], **other}
        assert list(vicinal.sweep("ring.txt", grid, **options)["rounds"]) == rounds


def test_the_names_of_a_graph_file_can_be_chosen():
    Path("pair.gml").write_text(
        'graph [ node [ id 1 label "a" ] node [ id 2 label "b" ] edge [ source 1 target 2 ] ]'
    )

    def load(names):
        return scenario_from_arguments(
            "pair.gml", agent=CONSENSUS, environment=DRAWN, overrides=f"topology.names={names}"
        )

    assert list(load("ids").agents) == ["1", "2"]
    assert list(load("labels").agents) == ["a", "b"]
    with pytest.raises(ScenarioError, match=r'topology.names.*"ids" or "labels"'):
        load("neither")


@pytest.mark.parametrize("weight", [1, 0.5])
@pytest.mark.parametrize(
    "convert", [nx.Graph, nx.to_numpy_array, nx.to_scipy_sparse_array, nx.to_dict_of_dicts]
)
def test_weights_that_are_dropped_get_a_notice(convert, weight):
    graph = nx.Graph(np.array([[0, weight, 0], [weight, 0, 1], [0, 1, 0]]))
    notes = scenario_from_arguments(convert(graph), agent=CONSENSUS, environment=DRAWN).notes
    assert sum("the weights of the edges are not used" in note for note in notes) == (weight != 1)


PATH = 'topology = { generator = "path", agents = 3 }\n'
SCORES = "scores.uniform = [0, 1]"
VOTE = PATH + f'environment = {{ kind = "alternatives", alternatives = ["x", "y"], {SCORES} }}\n'
BALLOTS = PATH + 'environment.kind = "alternatives"\nenvironment.file = "ballots.csv"\n'
MEANS = PATH + 'environment.kind = "consensus"\nmechanism.primitive = "ratio"\n'
HOUSES = """topology.edges = [["a", "b"]]
[environment]
kind = "convex"
limits.grid.upper = 9
agents.a = { device = "load", power = 1 }
agents.b.device = "load"
"""
METERED = HOUSES + 'agents.b.power = { file = "meter.csv" }\n'
FILES = {
    "ballots.csv": b"x,y\n5,0\n0,7\n4,1\n9,2\n",
    "czech.csv": "agent,value,\u0165\na00,1,\na01,2,\na02,4,\n".encode("cp1250"),
    "czech-ballots.csv": "x,\u0165\n5,0\n0,7\n4,1\n".encode("cp1250"),
    "unnamed.csv": b"value,who,neighbour\n1,a00,a01\n2,a01,a02\n4,a02,a00\n",
    "meter.csv": b"start,kW\n2027-01-05 18:00,1\n2027-01-05 19:00,2\n",
    "dates.csv": b"start,kW\n05/01/2027 18:00,1\n05/01/2027 19:00,2\n",
    "ends.csv": b"time,kWh\n2027-01-05 18:00,1\n2027-01-05 19:00,2\n",
}
POWER = "environment.agents.b.power"
# A scenario, the advice in its error or notice, and the key and value that follow it.
SCENARIO_ADVICE = [
    (BALLOTS, "topology.agents = 4", "topology.agents", 4),
    (BALLOTS + "environment.sample = false", "environment.sample = true", "environment.sample", True),
    (BALLOTS.replace("ballots", "czech-ballots"), "environment.encoding", "environment.encoding", "cp1250"),
    (
        PATH + f'environment = {{ kind = "items", items = ["x", "y"], {SCORES} }}',
        "set capacities = 2",
        "environment.capacities",
        2,
    ),
    (
        PATH + "utilities.seed = 0\nenvironment = { capacities = [9], ceiling = 1 }",
        "environment.at_most = true",
        "environment.at_most",
        True,
    ),
    (MEANS, "environment.values: missing", "environment.values", {"a00": 1, "a01": 2, "a02": 4}),
    (MEANS + "environment.seed = 0\nfaults.loss = 1.0", "or faults.until", "faults.until", 1.0),
    (MEANS + 'utilities.file = "czech.csv"', "utilities.encoding", "utilities.encoding", "cp1250"),
    (MEANS + 'utilities.file = "unnamed.csv"', "utilities.agent", "utilities.agent", "who"),
    (METERED.replace("meter", "dates"), "day_first = true or", f"{POWER}.day_first", True),
    (METERED.replace("meter", "ends"), 'stamps = "start" or "end"', f"{POWER}.stamps", "end"),
    (
        METERED + 'start = "2027-01-05T18:00:00"\nend = "22:00"',
        "power.repeat = true",
        f"{POWER}.repeat",
        True,
    ),
]


def write_scenario(text):
    Path("own.toml").write_text(text)
    for name, content in FILES.items():
        Path(name).write_bytes(content)


@pytest.mark.extended(but=["environment.values", "faults.until", "utilities.agent"])
@pytest.mark.parametrize("case", SCENARIO_ADVICE, ids=lambda case: case[2])
def test_the_advice_on_a_scenario_works(case, capsys):
    text, advice, key, value = case
    write_scenario(text)
    main(["show", "own.toml"])
    assert advice in capsys.readouterr().err
    assert main(["show", "own.toml", "--set", f"{key}={format_value(value)}"]) == 0
    assert advice not in capsys.readouterr().err
    assert advice not in " ".join(scenario_from_arguments("own.toml", overrides={key: value}).notes)


def test_a_size_is_recommended_only_for_a_graph_that_has_that_key():
    write_scenario(BALLOTS.replace(PATH, 'topology.edges = [["a", "b"]]\n'))
    assert "a graph of 4 agents includes" in " ".join(scenario_from_arguments("own.toml").notes)


@pytest.mark.parametrize("budget", [2, 3])
def test_only_unequal_budgets_in_a_vote_get_a_notice(budget):
    write_scenario(VOTE + f"mechanism.token_budgets = {{ a00 = {budget}, a01 = 2, a02 = 2 }}")
    notes = scenario_from_arguments("own.toml").notes
    assert ("not voting weights" in " ".join(notes)) == (budget != 2)


@pytest.mark.extended(only=["apex-voting-rule-steady"])
@pytest.mark.parametrize(
    ("mechanism", "key", "value"),
    [("apex-voting", "rule", "steady"), ("proportional-gossip", "sums", "tree")],
)
def test_a_template_follows_the_advice(mechanism, key, value):
    assert main(["new", "own.toml", "--mechanism", mechanism]) == 0
    assert scenario_from_arguments("own.toml").rules[key] == value
