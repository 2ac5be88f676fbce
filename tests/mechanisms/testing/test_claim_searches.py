"""Test the allocations and the variants of a scenario among which ``check_claims`` seeks counterexamples."""

from types import SimpleNamespace

import numpy as np
import pytest

from vicinal.mechanisms.testing import scenario_variants as variants
from vicinal.mechanisms.testing.pareto_search import check_pareto_efficiency


def search(amounts, *, optimum=None, is_feasible=lambda amounts: None, has_money=False):
    """Search among agents whose utility is the sum of their amounts."""
    environment = SimpleNamespace(
        optimum=lambda game: optimum,
        is_feasible=lambda game, x: is_feasible(x),
        utilities_of_allocation=lambda game, x: {i: sum(row) for i, row in x.items()},
        welfare=lambda game, x: sum(map(sum, x.values())),
    )
    return check_pareto_efficiency(environment, None, amounts, has_money=has_money, scale=10, tolerance=1e-4)


@pytest.mark.parametrize(
    ("a", "b", "with_money", "without"), [(1, 5, 0.3, 0.3), (2, 5, 0.4, 0.3), (0, 5, 0.2, 0), (0, 2, 0, 0)]
)
def test_only_money_can_make_up_for_the_loss_of_one_agent(a, b, with_money, without):
    findings = [
        search({"a": [1], "b": [2]}, optimum={"a": [a], "b": [b]}, has_money=m) for m in (True, False)
    ]
    assert [finding.number for finding in findings] == [with_money, without]


def test_an_improvement_names_the_amounts_that_change():
    assert "{'b': [5]}" in search({"a": [1], "b": [2]}, optimum={"a": [1], "b": [5]}).reason


def test_without_an_optimum_only_feasible_changes_count():
    amounts = {"a": [1], "b": [2]}
    assert search(amounts).number is None
    assert search(amounts, is_feasible=lambda x: x["a"][0] + x["b"][0] <= 4).number == 0.1


@pytest.mark.parametrize(
    "change",
    [
        {"c": [8]},
        {"c": [-4]},
        {"a": [4, 6], "b": [2, -8]},
        {"a": [4, -8], "b": [2, 6]},
        {"a": [1, -5], "b": [5, 3]},
    ],
    ids=["more", "less", "exchange", "transfer", "trade"],
)
def test_each_kind_of_nearby_allocation_is_tried(change):
    amounts, tried = {"a": [2, -8], "b": [4, 6], "c": [0]}, []
    search(amounts, is_feasible=lambda x: bool(tried.append(x)))
    assert amounts | change in tried


def build_sections(edges=("ab", "bc", "cd"), directed=False, **environment):
    topology = {"nodes": list("abcd"), "edges": [list(edge) for edge in edges], "directed": directed}
    return {"topology": topology, "environment": environment}


def test_agents_are_renamed_in_keys_and_values():
    renamed = variants.rename_agents(build_sections(likes={"a": ("b", 2), "c": "a"}), {"a": "b", "b": "a"})
    assert renamed["environment"] == {"likes": {"b": ["a", 2], "c": "b"}}
    assert renamed["topology"]["edges"] == [["b", "a"], ["a", "c"], ["c", "d"]]


@pytest.mark.parametrize(
    ("environment", "pairs"),
    [
        ({"values": {"a": 1, "b": 2, "c": 1, "d": 1}}, ["ac", "ad"]),
        ({"groups": [["d", "a"], ["b", "c"]]}, ["bc", "ad"]),
        ({"bids": [["a", 1], ["b", 2]]}, ["cd"]),
        ({"rankings": {"a": ["x", "y"], "b": ["y", "x"], "c": ["y", "x"]}}, ["bc"]),
    ],
)
def test_agents_are_identical_if_they_differ_only_in_their_place_in_a_group(environment, pairs):
    assert [i + j for i, j in variants.find_identical_agents(build_sections(**environment))] == pairs


def test_an_input_is_copied_in_the_tables_that_list_both_agents():
    copied = variants.copy_agent(build_sections(values={"a": 1, "b": 2}, costs={"a": 3}), "a", "b")
    assert copied == build_sections(values={"a": 1, "b": 1}, costs={"a": 3})


@pytest.mark.parametrize(
    ("directed", "others"), [(False, ["3333", "1113"]), (True, ["3333", "1221", "1113"])]
)
def test_the_other_graphs_are_those_that_the_scenario_does_not_have(directed, others):
    graphs = variants.list_other_graphs(build_sections(directed=directed)).values()
    degrees = [np.unique(graph["topology"]["edges"], return_counts=True)[1] for graph in graphs]
    assert ["".join(map(str, each)) for each in degrees] == others
