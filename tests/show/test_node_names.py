"""Test that people read the name that an agent's code sees, while files keep the ids."""

import csv
import re
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.show.figures.inspection import read_notes
from vicinal import Failure, Simulation
from vicinal._cli.entry_point import main
from vicinal._show.outcome_text import _format_vector
from vicinal._show.page.listed_run import summarise_run
from vicinal._show.page.scene import read_scene
from vicinal.topologies import ScenarioError
from vicinal.topologies._graphs.agent_names import name_agents_in

RING = {"topology": {"generator": "ring", "agents": 3}}
GRID = nx.grid_2d_graph(1, 2)
AN_ID = re.compile(r"\b(a0\d|0_\d)\b")


@pytest.fixture(autouse=True)
def _empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def report(config):
    for k in range(3):
        yield vicinal.Say(k, record={"level": k})
    assert config.agent != config.rules.get("fails")
    return int(config.agent == 2)


def run(graph, **options):
    return vicinal.run(graph, report, **{"lockstep": True} | options)


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("agent a03, round 7: a03's link to 0_1.", "agent 3, round 7: 3's link to (0, 1)."),
        ("agent 7 in round 7", "agent #7 in round 7"),
        ("agent pump! has a pump", None),
        ("KeyError: 'a03'; see logs/a03, a03.log, agent-a03 and environment.values.a03", None),
    ],
)
def test_only_words_that_stand_for_an_agent_are_replaced(text, named):
    assert name_agents_in(text, {"a03": 3, "0_1": (0, 1), "7": "#7", "pump": "pump!"}) == (named or text)


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("agents 1, a and 2 wait in line 2", "agents Дом 1, a and Дом 2 wait in line 2"),
        ("agents a, 1 and 2 more wait", "agents a, Дом 1 and 2 more wait"),
        ("agents a, 2 and 1,000 more wait", "agents a, Дом 2 and 1,000 more wait"),
        ("agents 2 hops away", "agents 2 hops away"),
    ],
)
def test_a_number_is_an_id_only_in_a_list_of_agents(text, named):
    assert name_agents_in(text, {"1": "Дом 1", "2": "Дом 2"}) == named


def test_a_refusal_keeps_the_accents_of_names_in_lower_case():
    with pytest.raises(ScenarioError, match=r"no path between jörg and \{strauß, zoë\};"):
        vicinal.run([("jörg", "müller"), ("strauß", "zoë")], "consensus", lockstep=True)


def test_a_refusal_names_agents_whose_ids_are_numbers():
    with pytest.raises(ScenarioError, match="nothing for Дом 2, Дом 3;"):
        run(nx.path_graph(["Дом 1", "Дом 2", "Дом 3"]), expected={"Дом 1": 0})


@pytest.mark.parametrize("mode", [{}, {"lockstep": False, "virtual": True}])
@pytest.mark.parametrize(("graph", "node"), [(RING, 2), (GRID, (0, 1))])
def test_an_error_names_the_node(graph, node, mode):
    with pytest.raises(vicinal.RunFailed, match=re.escape(f"agent {node}, round")):
        run(graph, rules={"fails": node}, **mode)


def test_a_refused_scenario_names_the_node():
    with pytest.raises(ScenarioError, match=r"nothing for \(0, 1\)"):
        run(GRID, expected={(0, 0): 0})


def address_too_late(config):
    yield vicinal.Say()
    if config.agent == (0, 0):
        yield vicinal.Say(to={(0, 1): 1})


def test_a_notice_names_the_nodes():
    (notice,) = vicinal.run(GRID, address_too_late, lockstep=True).notices
    assert re.findall(r"\(0, \d\)", notice) == ["(0, 0)", "(0, 1)"]


def test_the_commands_name_the_nodes(capsys):
    result = run(RING, expected=0, out="run")
    assert "agent 2 returned" in repr(result)
    for command in (["show", "run"], ["show", "run/resolved.json"], ["check", "run"]):
        assert main(command) != 2
        assert not AN_ID.search(printed := capsys.readouterr().out), printed


@pytest.mark.parametrize(("flags", "names"), [([], {"0_0", "0_1"}), (["--names"], {"(0, 0)", "(0, 1)"})])
def test_the_exported_record_has_nodes_on_request(flags, names, capsys):
    run(GRID, out="run")
    assert main(["export", "run", "--table", "record", *flags]) == 0
    assert {row["agent"] for row in csv.DictReader(capsys.readouterr().out.splitlines())} == names


def test_the_figure_and_the_page_name_the_nodes(tmp_path):
    pytest.importorskip("matplotlib")
    result = run(nx.Graph([((0, 1), "$^$")]), out=tmp_path / "run")
    for axes in result.plot(["level", "graph"], out="figure.svg").axes[:2]:
        assert {"(0, 1)", r"\$^\$"} <= set(read_notes(axes))  # as a formula, it is invalid
    assert read_scene(tmp_path / "run").facts["nodes"] == ["(0, 1)", "$^$"]


async def refuse(node):
    node.broadcast("hello")
    assert (await node.receive()).sender != (0, 0)


def test_a_failure_and_its_diagram_name_the_nodes():
    with pytest.raises(Failure, match=r"agent \(0, 1\) raised") as failure:
        Simulation(GRID, refuse).run()
    assert "participant 0_1 as (0, 1)" in failure.value.diagram


def return_rule(config):
    yield vicinal.Say()
    return config.rules["answer"]


def run_with_answer(graph, answer, **options):
    options |= {"rules": {"answer": answer}, "lockstep": True}
    return vicinal.run(graph, return_rule, **options)


def test_islands_list_their_nodes_by_number():
    result = run_with_answer([(2, 10), (11, 12), (9, 100)], 1)
    assert any("{2, 10}, {9, 100}, {11, 12}" in notice for notice in result.notices)


def test_the_list_of_runs_names_the_node_with_a_wrong_value():
    result = run_with_answer([((0, 0), (0, 1))], 1, expected={(0, 0): 1, (0, 1): 2})
    assert "agent (0, 1) returned" in summarise_run(Path(result.run_dir))["text"]


def test_a_table_with_the_key_0_is_no_list():
    assert _format_vector({"0": 5, "2": 6}, None) == ["0 5", "2 6"]
    assert _format_vector({"0": 5, "1": 6}, None) == ["5", "6"]
