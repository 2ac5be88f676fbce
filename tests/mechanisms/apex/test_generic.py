"""Test that APEX with a user-supplied optimiser agrees with the built-in voting and allocation mechanisms,
and that it reports faulty optimisers.
"""

import itertools

import networkx as nx
import numpy as np
import pyarrow.parquet as pq
import pytest

import vicinal
from tests.docs.blocks import DOCS
from tests.mechanisms.apex.problems import Faulty, Items, Voting
from tests.show.figures.inspection import read_ticks
from vicinal._cli.entry_point import main
from vicinal._show.outcome_text import format_outcome
from vicinal.interface.direct import instantiate_mechanism
from vicinal.mechanisms import STRATEGIES, ApexObjective
from vicinal.mechanisms.apex.generic._optimiser_menu import OptimiserMenu
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

BUDGETING = "apex-budgeting-4"
SCORES = {0: [8.0, 3.1, 0.0], 1: [700.0, 530.0, -100.0], 2: [0.37, 1.0, 0.0]}


def run(out, mechanism, **keys):
    inputs = {"utilities" if isinstance(mechanism, str) else "private": SCORES}
    if mechanism == "apex-voting":
        inputs["environment"] = {"alternatives": 3}
    overrides = {f"mechanism.{key}": value for key, value in {"rounds": 40, **keys}.items()}
    return vicinal.run(
        nx.complete_graph(3),
        agent=mechanism,
        overrides=overrides,
        lockstep=True,
        plot=False,
        out=out,
        **inputs,
    )


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("problem", "name", "keys"),
    [
        (Voting, "apex-voting", {"rule": "root", "beta": 1.0, "cap": 3.0}),
        (Items, "apex-allocation", {"cap": 40.0}),
    ],
)
def test_runs_agree_with_the_special_cases(problem, name, keys, tmp_path):
    generic, special = (run(tmp_path / str(k), m, start=2.0, **keys) for k, m in enumerate((problem, name)))
    for agent in special.allocation:
        # Allow small differences, because the built-in mechanisms round utilities to multiples of 2^-20.
        assert generic.allocation[agent] == pytest.approx(special.allocation[agent], abs=1e-5)
        assert generic.spent[agent] == pytest.approx(special.spent[agent], abs=1e-3)
        assert generic.bound[agent] >= max(special.bounds[agent] - 1e-5, generic.regret[agent])


def test_charges_equal_their_closed_forms():
    menu = OptimiserMenu(Voting(), SCORES, 0, 0.0)
    without, lottery = menu.compute_next_outcome([0.0, 1.0, 2.0]), menu.compute_next_outcome([0.5, 1.0, 2.0])
    assert menu.vcg_charge(1, lottery, 0.5) == pytest.approx(lottery @ np.log(lottery / without), rel=1e-10)
    variance = np.cov(np.array(SCORES[0]) / 8, aweights=lottery, ddof=0)
    assert menu.approximate_vcg_charge(0.5) == pytest.approx(0.5**2 / 2 * variance, rel=1e-10)


def test_quadratic_charges_approximate_exact_ones(tmp_path):
    exact, quadratic = (
        run(tmp_path / c, Voting, charges=c, beta=100.0, cap=2.0, rounds=5) for c in ("exact", "quadratic")
    )
    assert quadratic.spent != exact.spent
    assert quadratic.spent == pytest.approx(exact.spent, rel=0.01)


def test_low_bids_and_overdrafts_fail(tmp_path):
    result = run(tmp_path / "run", Voting, start=0.01, rounds=3)
    assert not result.passed
    result.numbers["spent"]["0"] = 3.01
    assert [check.verdict for check in Voting().checks(result)] == ["fail", "fail"]


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("raises", "agent 1, decision 2: KeyError"),
        ("differs", "decision 2: .* differs between agent 1 and"),
        ("nan", "agent 1, .*not finite"),
        ("shape", "agent 1, .*shape"),
        ("infeasible", "agent 1, .*rejects"),
        ("inexact", "agent 1, .*missed the maximum"),
    ],
)
def test_faulty_optimiser_is_named(fault, message, tmp_path):
    with pytest.raises(vicinal.RunFailed, match=message):
        run(tmp_path / "run", Faulty, fault=fault)
    assert list((tmp_path / "run").rglob("*.parquet"))


@pytest.mark.extended("takes over a quarter of a second")
def test_reviewer_example_respects_loads_and_conflicts(tmp_path):
    pytest.importorskip("scipy")
    overrides = {"mechanism.rounds": 3, "mechanism.max_gain": 1.0}
    result = vicinal.run(
        DOCS / "examples/apex/reviewing.toml",
        overrides=overrides,
        virtual=True,
        plot=False,
        out=tmp_path / "run",
    )
    sample = np.array(list(result.sample.values()))
    assert (sample.sum(axis=0).tolist(), sample.sum(axis=1).tolist()) == ([2] * 6, [3] * 4)
    assert not sample[[0, 2, 2], [0, 2, 5]].any()
    assigned = [f"{paper} 1" for paper, x in zip("ABCDEF", sample[0], strict=True) if x]
    assert format_outcome(result, 10).rows[0][2] == ", ".join(assigned)
    assert main(["check", str(result.run_dir)]) == 0


def test_sweep_accepts_an_outcome_column_named_like_a_metric(tmp_path):
    options = ["--set", "mechanism.rounds=10", "--seeds", "0-0", "--jobs", "1", "--lockstep", "--quiet"]
    assert main(["sweep", BUDGETING, *options, "--set", "record.plot=false", "--out", str(tmp_path)]) == 0
    (row,) = pq.read_table(tmp_path / "sweep.parquet").to_pylist()
    assert (row["kept"], row["regret"]) == (True, None)


def test_misreport_loses_against_fixed_bids():
    game = load_scenario(BUDGETING, ["mechanism.rounds=10"]).game()
    payoff = Voting.deviations.unilateral_payoffs(game, {}, ["a01"])["a01"]
    honest, flattened = (payoff(STRATEGIES["scale"](size), 0) for size in (1.0, 0.1))
    assert flattened < honest


def test_budgeting_maximises_the_objective():
    loaded = load_scenario(BUDGETING)
    problem, inputs = (
        instantiate_mechanism(loaded.rules),
        {i: private["value"] for i, private in loaded.private.items()},
    )
    plans = [np.array(x) for x in itertools.product((0, 1), repeat=5) if np.dot(x, problem.costs) <= 100]
    for weights in np.random.default_rng(0).uniform(0, 0.05, (20, 4)):
        objective = ApexObjective(problem, inputs, weights, None)
        assert objective(problem.optimise(objective)) == pytest.approx(max(map(objective, plans)))


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("mechanism.costs=[1,2]", "mechanism.costs: .*5 numbers"),
        ("mechanism.funds=0", "mechanism.funds"),
        ("environment.values.a02=[1,2]", "a02: .*2 scores for 5 projects"),
        ("mechanism.charges=quadratic", "Budgeting does not implement gradient"),
    ],
)
def test_bad_input_is_refused_before_the_run(override, message):
    with pytest.raises(ScenarioError, match=message):
        load_scenario(BUDGETING, [override])


def test_an_input_of_another_length_is_named(tmp_path):
    scores = {**SCORES, 1: [1.0, 0.0]}
    with pytest.raises(vicinal.RunFailed, match="agent 1 has 2 entries, and that of agent 0 has 3"):
        vicinal.run(nx.path_graph(3), agent=Voting, private=scores, lockstep=True, out=tmp_path / "run")


def test_a_common_outcome_is_drawn_once(tmp_path):
    overrides = {"mechanism.rounds": 5}
    result = vicinal.run(BUDGETING, overrides=overrides, lockstep=True, plot=False, out=tmp_path / "run")
    (axes,) = result.plot(what="outcome").axes
    assert read_ticks(axes.xaxis)[:2] == ["pool", "library"]
    assert [bar.vertices[1, 1] for bar in axes.collections[0].get_paths()] == result.allocation["a00"]


@pytest.mark.extended(but=["fair-unequal-3"])
@pytest.mark.parametrize("name", [BUDGETING, "fair-unequal-3"])
def test_classes_of_vicinal_run_in_the_standard_images(name, tmp_path):
    assert main(["compose", name, "--out", str(tmp_path / "project")]) == 0


@pytest.mark.extended("lists all sets of 16 projects")
def test_budgeting_takes_16_projects_and_its_refusal_says_what_the_page_does():
    def load(count):
        projects = [f"p{k}" for k in range(count)]
        mechanism = {"name": "vicinal.mechanisms:Budgeting", "projects": projects, "funds": 1.0}
        private = {i: list(range(count)) for i in (0, 1)}
        return scenario_from_arguments([(0, 1)], agent=mechanism | {"costs": [1.0] * count}, private=private)

    suits = "suits a few dozen voters and at most 16 projects"
    load(16)
    with pytest.raises(ScenarioError, match=suits):
        load(17)
    assert suits in (DOCS / "mechanisms/apex.md").read_text("utf-8")
