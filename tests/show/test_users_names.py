"""Test that a run's outcome shows the user's names for flows, links and matched partners. Also test that
valuations are drawn only on request.
"""

import networkx as nx
import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal._show.outcome_text import format_outcome
from vicinal.mechanisms import Say
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

FLOWS = """
[topology]
links = "hub"
[mechanism]
name = "unicast"
[environment]
kind = "network"
backbone = { file = "lines.csv" }
flows.video = { from = "a", to = "b" }
flows.backup = { from = "a", to = "b" }
flows.voice = { from = "b", to = "a" }
"""
LINKS = FLOWS.partition("backbone")[0] + 'links.x = { capacity = 1.0, agents = ["a", "b", "c"] }\n'


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "lines.csv").write_text("from,to,capacity\na,b,9\n")
    return tmp_path


def run(source, **arguments):
    return vicinal.run(source, lockstep=True, plot=False, **arguments)


def test_flows_with_one_route_keep_their_names(folder):
    (folder / "s.toml").write_text(FLOWS + "valuations.seed = 0")
    result = run("s.toml")
    names = [row[0] for row in format_outcome(result, None).rows]
    assert names == ["backup: a to b", "video: a to b", "voice: b to a"]
    # A rerun of the stored scenario must show the same names. That scenario no longer lists the flows, and
    # keeps their names only as labels of agents.
    again = run(f"{result.run_dir}/resolved.json")
    assert [row[0] for row in format_outcome(again, None).rows][:2] == names[:2]


@pytest.mark.parametrize("text", [FLOWS, LINKS], ids=["flows", "links"])
def test_a_network_draws_valuations_only_on_request(text, folder):
    (folder / "s.toml").write_text(text)
    with pytest.raises(vicinal.ScenarioError, match=r"valuations\.agents: missing"):
        load_scenario("s.toml")
    for stated in ("w=2.0", "seed=1"):
        assert len(load_scenario("s.toml", f"environment.valuations.{stated}").private) == 3


@pytest.mark.parametrize("needs", [None, {"a": ["Süd 1"], "b": ["Süd 1", "7"], "c": ["7"]}])
def test_links_can_be_nodes_with_any_name(needs):
    graph = nx.path_graph(["a", "Süd 1", "b", 7, "c"])
    loaded = scenario_from_arguments(
        graph, capacities={"Süd 1": 1.0, 7: 4.0}, utilities=needs, agent="maxmin"
    )
    assert [set(loaded.private[i]["needs"]) for i in "abc"] == [{"Sud_1"}, {"Sud_1", "7"}, {"7"}]
    assert run(loaded).allocation == {i: [0.5] for i in "abc"}


def test_a_link_with_a_space_in_its_name_keeps_it():
    problem = {
        "capacities": {"Main feeder": 2.0},
        "utilities": {i: {"family": "log", "w": 1.0} for i in "abc"},
    }
    loaded = scenario_from_arguments(nx.path_graph("abc"), agent="unicast", **problem)
    assert loaded.spec.environment.links["Main feeder"].capacity == 2.0
    assert not loaded.notes


@pytest.mark.parametrize("hosted", ["true", "false"])
def test_a_shown_scenario_has_the_names_of_its_links(hosted, folder, capsys):
    text = f"""
    topology.links = "hub"
    mechanism.name = "trading-post"
    [environment]
    kind = "bandwidth"
    hosted = {hosted}
    links = {{ "main line" = 10, "東京" = 4, "not used" = 6 }}
    needs = {{ "Jörg" = ["main line", "東京"], ben = {{ "main line" = 2 }} }}
    """
    (folder / "s.toml").write_text(text, encoding="utf-8")
    assert main(["show", "s.toml"]) == 0
    shown = capsys.readouterr().out
    assert 'links = { "main line" = 10.0, "東京" = 4.0, "not used" = 6.0 }' in shown
    assert "Jörg  needs main line, 東京" in shown
    assert "ben  needs main line (2)" in shown
    assert "東京 (4)" in shown
    assert not [word for word in ("main_line", "not_used", "node-", "Jorg", "link_names") if word in shown]


def test_partners_are_nodes_and_rounds_are_not_decisions(capsys):
    scores = {0: {2: 1, 3: 0}, 1: {2: 0, 3: 1}, 4: {2: 1, 3: 1}}
    scores |= {2: {0: 1, 1: 0, 4: 0}, 3: {0: 0, 1: 1, 4: 0}}
    mechanism = {"name": "apex-matching", "rounds": 10}
    result = run(nx.star_graph(4), utilities=scores, environment={"side": [2, 3]}, agent=mechanism)
    assert result.to_frame("pyarrow")["partner"].to_pylist() == [2, 3, 0, 1, None]
    assert main(["show", str(result.run_dir)]) == 0
    assert "for 10 decisions" in capsys.readouterr().out


def test_an_unknown_mechanism_is_the_only_error():
    with pytest.raises(ScenarioError, match=r"did you mean clarke\?\)\Z"):
        scenario_from_arguments(nx.path_graph("abc"), agent="vcg")


@pytest.mark.parametrize(("cell", "got"), [("n/a", '"n/a"'), ("", "no amount")])
def test_a_wrong_capacity_is_named_with_its_line(cell, got, folder):
    (folder / "c.csv").write_text(f"good,capacity\nwater,3\npower,{cell}\n")
    with pytest.raises(ScenarioError, match=f'line 3: got {got} for "power"'):
        scenario_from_arguments(nx.path_graph("abc"), capacities="c.csv")


def echo(config):
    yield Say(None)
    return config.private


def assert_nodes_are_keys(by_agent):
    assert list(by_agent) == [2, 10]
    assert by_agent[2] == by_agent.get(2) == 5
    assert [key in by_agent for key in (2, 3, None)] == [True, False, False]
    assert by_agent.get(3, "absent") == "absent"
    return by_agent


def test_get_and_in_accept_nodes_in_values_and_in_the_inputs_of_expected():
    result = run(nx.Graph([(2, 10)]), agent=echo, private={2: 5, 10: 7}, expected=assert_nodes_are_keys)
    assert result.passed
    assert_nodes_are_keys(result.values)


@pytest.mark.parametrize("other", ["too far", None, []])
def test_a_frame_has_a_row_for_an_agent_that_returns_no_number(other, caplog):
    result = run([("a", "b"), ("b", "c")], agent=echo, private={"a": 0, "b": other, "c": 2})
    frame = result.to_frame("pyarrow")
    assert frame.to_pydict() == {"agent": ["a", "b", "c"], "value": [0.0, None, 2.0]}
    assert frame["value"].type == "double"
    assert ("empty for agent b" in caplog.text) == (other == "too far")


def test_a_frame_lists_the_agents_if_none_returns_anything():
    result = run([("a", "b")], agent=echo)
    assert result.to_frame("pyarrow").to_pydict() == {"agent": ["a", "b"]}
