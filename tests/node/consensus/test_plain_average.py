"""The algorithm of an average whose scenario names none."""

import json
from pathlib import Path

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal.topologies import load_scenario

ACCELERATED = {"primitive": "metropolis", "accelerate": True}


def average(graph, overrides=(), out=False, **mechanism):
    values = dict(zip(graph, np.random.default_rng(0).random(len(graph)).tolist(), strict=True))
    call = {"name": "consensus", **mechanism}
    return vicinal.run(graph, call, private=values, overrides=overrides, lockstep=True, out=out, plot=False)


@pytest.mark.parametrize(
    ("graph", "quicker", "slower"),
    [
        (nx.path_graph(8), ACCELERATED, {"primitive": "ratio"}),
        (nx.barbell_graph(6, 0), ACCELERATED, {"primitive": "ratio"}),
        (nx.star_graph(30), {"primitive": "ratio"}, ACCELERATED),
        (nx.wheel_graph(40), {"primitive": "ratio"}, ACCELERATED),
        (nx.complete_bipartite_graph(2, 40), {"primitive": "ratio"}, ACCELERATED),
    ],
    ids=["path", "two cliques", "star", "wheel", "two hubs"],
)
def test_the_plain_call_takes_the_quicker_algorithm(graph, quicker, slower):
    plain = average(graph)
    assert (plain.passed, plain.primitive) == (True, quicker["primitive"])
    assert plain.values == average(graph, **quicker).values
    assert plain.rounds < average(graph, **slower).rounds


@pytest.mark.parametrize(
    ("graph", "keys"),
    [
        (nx.cycle_graph(4, nx.DiGraph), {}),
        (nx.path_graph(3), {"pairwise": True}),
        (nx.path_graph(3), {"accelerate": False}),
    ],
    ids=["directed", "pairwise", "unaccelerated"],
)
def test_push_sum_runs_where_acceleration_cannot(graph, keys):
    result = average(graph, **keys)
    assert (result.passed, result.primitive) == (True, "ratio")


@pytest.mark.parametrize("keys", [{"accelerate": True}, {"rho": 0.8}, {"rho": 0}])
@pytest.mark.parametrize("graph", [nx.path_graph(4), nx.star_graph(8)], ids=["path", "star"])
def test_asking_for_acceleration_selects_the_primitive_that_has_it(graph, keys):
    result = average(graph, **keys)
    assert (result.passed, result.primitive) == (True, "metropolis")
    assert result.values == average(graph, primitive="metropolis", **keys).values


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        ({"mechanism.f": 1}, "mechanism.f: got 1.* needs the primitive trimmed"),
        ({"privacy.sums": "masked"}, 'mechanism.primitive: missing; expected "tree"'),
        ({"mechanism.rho": 0.5, "synchrony.mode": "free"}, '"rounds", which metropolis needs'),
    ],
    ids=["f", "masked", "asynchronous"],
)
def test_no_refusal_quotes_a_primitive_that_was_not_stated(overrides, message):
    with pytest.raises(vicinal.ScenarioError, match=message) as refusal:
        average(nx.path_graph(4), overrides)
    assert "primitive =" not in str(refusal.value)


def test_a_mean_reaches_a_tolerance_near_rounding():
    result = average(nx.balanced_tree(2, 4), {"stopping.tolerance": 1e-12})
    mean = np.random.default_rng(0).random(31).mean()
    assert result.passed
    assert list(result.values.values()) == pytest.approx([mean] * 31, abs=1e-12, rel=0)


@pytest.mark.parametrize(
    ("values", "error"), [([1e6, 0, 1, 2, 3], 1e-6), ([1e9, -1e9, 1, 2, 3], 1e-5)], ids=["wide", "cancelling"]
)
def test_a_mean_of_wide_inputs_aims_at_an_absolute_error(values, error):
    inputs = dict(enumerate(values))
    result = vicinal.run(nx.path_graph(5), "consensus", private=inputs, lockstep=True, out=False)
    assert (result.passed, result.primitive) == (True, "metropolis")
    assert list(result.values.values()) == pytest.approx([sum(values) / 5] * 5, abs=error, rel=0)


def test_a_mean_settles_for_the_relative_tolerance_before_its_round_limit():
    call = {"private": dict(enumerate([1e9, 0, 1, 2, 3])), "lockstep": True, "out": False}
    limited = vicinal.run(nx.path_graph(5), "consensus", **call, overrides={"stopping.max_rounds": 60})
    assert limited.passed
    assert limited.rounds < vicinal.run(nx.path_graph(5), "consensus", **call).rounds


def test_a_stored_run_states_the_choice_and_a_refusal_says_how_to_undo_it(tmp_path):
    resolved = Path(average(nx.path_graph(3), out=tmp_path / "run").run_dir, "resolved.json")
    assert json.loads(resolved.read_text())["mechanism"].items() >= ACCELERATED.items()
    free = {"synchrony.mode": "free"}
    with pytest.raises(vicinal.ScenarioError, match=r'primitive = "ratio" and mechanism\.accelerate = false'):
        load_scenario(resolved, free)
    cured = load_scenario(resolved, free | {"mechanism.primitive": "ratio", "mechanism.accelerate": False})
    assert cured.rules["primitive"] == "ratio"
    flow = {"mechanism.primitive": "flow"}
    with pytest.raises(vicinal.ScenarioError, match=r"mechanism\.accelerate: got true; expected false or"):
        load_scenario(resolved, flow)
    assert load_scenario(resolved, flow | {"mechanism.accelerate": False}).rules["primitive"] == "flow"


def test_a_failure_at_the_round_limit_names_it():
    result = average(nx.path_graph(4), {"stopping.max_rounds": 5})
    (notice,) = (notice for notice in result.notices if notice.name == "round-limit")
    assert not result.passed
    assert "stopping.max_rounds = 5" in notice
