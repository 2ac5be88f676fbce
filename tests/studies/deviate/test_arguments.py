"""A search for lies or equilibria takes the arguments of ``run``, with its arrows and nodes."""

import json
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.runner.small_problems import ARROWS, BIDS, PAIR, SHARING, Outbid, count
from vicinal.topologies._python_api.from_python import scenario_from_arguments


@pytest.fixture(autouse=True)
def work_in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.extended("a whole play of best replies")
@pytest.mark.parametrize("mechanism", [Outbid, {"name": Outbid, "fee": 0.5}], ids=["class", "dict"])
def test_equilibria_have_the_arrows_nodes_and_rules_of_a_run(mechanism):
    problem = {"private": BIDS, "rules": {"fee": 0.5}}
    result = vicinal.run(nx.DiGraph(ARROWS), mechanism, lockstep=True, out=False, **problem)
    found = vicinal.find_equilibria(nx.DiGraph(ARROWS), mechanism, **problem)
    (equilibrium,) = found
    assert (
        list(equilibrium.payment.items()) == [(2, 1.5), (10, 3.5), (3, 0.0)] == list(result.payment.items())
    )
    assert equilibrium.reports == BIDS
    assert json.loads(json.dumps(found.as_dict()))["equilibria"] == [equilibrium.as_dict()]


def test_the_search_for_lies_has_the_arrows_and_nodes_of_a_run():
    # Agent 10 wins against the 3 of agent 2, but pays 3 + 4 for a value of 5. It saves 2 by losing.
    problem = {"private": BIDS, "rules": {"fee": 4.0}, "agents": [10], "runs": 4}
    (finding,) = vicinal.search_false_inputs(nx.DiGraph(ARROWS), Outbid, **problem)
    assert (finding.agent, finding.gain) == (10, 2.0)
    assert finding.as_dict()["agent"] == "10"


def test_a_search_draws_no_utilities():
    Path("drawn.toml").write_text(
        'topology.edges = [["a", "b"]]\nenvironment.capacities = [4]\nmechanism.name = "summary"'
    )
    with pytest.raises(vicinal.ScenarioError, match=r"utilities\.agents: missing"):
        vicinal.search_false_inputs("drawn.toml", ["a"], 1)


def test_a_bundled_mechanism_is_named_as_the_second_argument():
    (finding,) = vicinal.search_false_inputs([("a", "b")], "summary", 1, agents=["b"], **SHARING)
    assert (finding.agent, finding.runs) == ("b", 1)


def test_a_misspelt_mechanism_gets_a_suggestion():
    with pytest.raises(vicinal.UserError, match="did you mean summary"):
        vicinal.search_false_inputs([("a", "b")], "sumary", **SHARING)


def test_an_agent_with_the_name_of_a_mechanism_stays_an_agent():
    loaded = scenario_from_arguments([("summary", "b")], Outbid, private={"summary": 3.0, "b": 2.0})
    (finding,) = vicinal.search_false_inputs(loaded, "summary", 1)
    assert finding.agent == "summary"


@pytest.mark.parametrize(
    ("second", "keywords", "message"),
    [
        (count, {}, "DirectMechanism"),
        (0, {}, "a list of agents"),
        (Outbid, {"mechanism": Outbid}, "mechanism"),
        ([0], {"agents": [1]}, "multiple values"),
    ],
)
def test_a_search_refuses_other_second_arguments(second, keywords, message):
    with pytest.raises((TypeError, vicinal.UserError), match=message):
        vicinal.search_false_inputs(PAIR, second, private={0: 1.0, 1: 2.0}, **keywords)
