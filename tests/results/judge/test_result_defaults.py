"""Test the counts that the runner fills in where an agent's result leaves them out."""

from types import SimpleNamespace

import networkx as nx
import pytest

from tests.results.judge.made_up_runs import report
from vicinal._results.judge.result_defaults import fill_report_defaults, fill_result_defaults
from vicinal.errors import UserError

RING = nx.cycle_graph("abcde").to_directed()
STATED = {"satisfied": False, "agents": 7, "diameter": 6, "play_rounds": 0}
DEFAULTS = {"satisfied": True, "agents": 2, "diameter": 1, "play_rounds": 9}


def fill(reports, name="own", agreed=("play_rounds",)):
    filled = fill_report_defaults(SimpleNamespace(name=name, agreed=agreed), reports, RING)
    return {agent: each["result"] for agent, each in filled.items()}


@pytest.mark.parametrize("field", STATED)
def test_one_missing_field_of_one_agent_is_filled_in(field):
    others = {name: value for name, value in STATED.items() if name != field}
    expected = {"a": STATED, "b": others | {field: DEFAULTS[field]}}
    assert fill({"a": report("b", **STATED), "b": report("a", **others)}) == expected
    assert (
        fill({"a": report("b", **STATED), "b": report("a", **others, **{field: None})}, agreed=()) == expected
    )


@pytest.mark.parametrize(
    ("reports", "counts"),
    [
        ({"a": report("b"), "b": report("a", rounds=12), "d": report("")}, {"a": (2, 1, 12), "d": (1, 0, 9)}),
        ({"b": report("ac"), "d": report("ce")}, {"b": (5, 4, 9)}),
        ({"a": report("b"), "b": report("c", epoch=1), "c": report("b", epoch=1)}, {"c": (2, 1, 9)}),
    ],
    ids=["two components", "a cut ring with unheard agents", "a report of an earlier epoch"],
)
def test_the_counts_are_those_of_the_agent_s_component(reports, counts):
    results = fill(reports)
    for agent, expected in counts.items():
        assert tuple(results[agent][name] for name in ("agents", "diameter", "play_rounds")) == expected


def test_async_agents_count_the_whole_graph():
    assert fill({"a": report("b")}, "async")["a"] == DEFAULTS | {"agents": 5, "diameter": 2, "play_rounds": 0}


@pytest.mark.parametrize("build", [nx.cycle_graph, nx.path_graph])
def test_a_directed_graph_is_measured_along_its_edges_if_they_connect_it(build):
    results = fill_result_defaults(SimpleNamespace(agreed=()), {"a": {}}, build("abcde", nx.DiGraph), 9)
    assert results["a"]["diameter"] == 4


def test_a_bare_number_is_no_result():
    with pytest.raises(UserError, match="agent a returned 42"):
        fill({"a": report("") | {"result": 42}})
