"""Test ``vicinal deviate --search``, and the finer sizes of the strategies."""

import json
import math

import cvxpy as cp
import numpy as np
import pytest

import vicinal
from tests.studies.deviate.first_price import FirstPrice
from vicinal._cli.entry_point import main
from vicinal._studies.deviate.input_search import search_false_inputs
from vicinal.interface._false_inputs.input_changes import list_changes, vary_numbers
from vicinal.mechanisms.convex._evaluation.false_inputs import value_of_vehicle_allowance
from vicinal.topologies import load_scenario

SIGMAS = {"ann": 15.0, "ben": 12.0, "cem": 13.0}
MARKET = """
[topology]
nodes = ["ann", "ben", "cem"]
edges = [["ann", "ben"], ["ben", "cem"], ["cem", "ann"]]
[environment]
capacities = [9.0]
[mechanism]
name = "summary"
[utilities.agents]
""" + "".join(f"{name} = {{ theta = -0.5, sigma = {sigma} }}\n" for name, sigma in SIGMAS.items())


@pytest.fixture
def market(tmp_path):
    path = tmp_path / "market.toml"
    path.write_text(MARKET)
    return str(path)


def payoff_of_ann(theta, sigma):
    """Solve the market by hand for Ann's reported utility, and return her true payoff."""
    slope = -1 / (2 * theta)
    price = (slope * sigma + SIGMAS["ben"] + SIGMAS["cem"] - 9) / (slope + 2)
    share = slope * (sigma - price)
    return -0.5 * share**2 + SIGMAS["ann"] * share - price * (share - 3)


@pytest.mark.extended("takes over a quarter of a second")
def test_the_printed_false_input_gains_what_the_search_says(market, capsys):
    assert main(["deviate", market, "--search", "--agent", "ann", "--json", "--quiet"]) == 0
    found = json.loads(capsys.readouterr().out)
    entered = {"theta": [-0.5], "sigma": [15.0]} | found["input"]
    honest = payoff_of_ann(-0.5, 15.0)
    assert found["gain"] == pytest.approx(payoff_of_ann(*entered["theta"], *entered["sigma"]) - honest)
    best = max(payoff_of_ann(-0.5, sigma) for sigma in np.linspace(10, 20, 10_001)) - honest
    assert 0.95 * best <= found["gain"] <= best * (1 + 1e-6)
    assert found["relative_gain"] == pytest.approx(found["gain"] / honest)
    assert found["runs"] <= 40


def test_the_output_names_the_liar_and_calls_the_gain_a_lower_bound(capsys):
    assert main(["deviate", "network-corn-5", "--search", "--agent", "a3", "--runs", "4", "--quiet"]) == 0
    first, last = capsys.readouterr().out.splitlines()
    assert first.startswith("best false input: a3 gains 0.")
    assert first.endswith("(tried 1 of 5 agents in 4 usable runs)")
    assert "lower bounds" in last


@pytest.mark.extended("takes over a quarter of a second")
def test_compare_finds_the_gain_in_a_users_own_mechanism():
    arguments = {"utilities": {"ann": 10.0, "ben": 4.0}, "lockstep": True, "library": "pandas"}
    table = vicinal.compare([("ann", "ben")], [FirstPrice], gain=True, **arguments)
    assert 5.9 < table["gain"][0] <= 6.0
    assert "gain" not in vicinal.compare([("ann", "ben")], [FirstPrice], **arguments)


@pytest.mark.extended("takes over a quarter of a second")
def test_a_sweep_measures_the_gain_also_of_runs_that_it_has_stored(tmp_path, capsys):
    graph, problem = [("ann", "ben")], {"agent": FirstPrice, "private": {"ann": 10.0, "ben": 4.0}}
    options = {"grid": {"environment.values.ben": [4.0, 7.0]}, "lockstep": True, "out": tmp_path / "sweep"}
    options["resume"] = True
    plain = vicinal.sweep(graph, **options, **problem)
    assert (list(plain.tax_sum), list(plain.welfare), "gain" in plain) == ([10, 10], [10, 10], False)
    with pytest.raises(vicinal.UserError, match="gain=True"):
        vicinal.plot_sweep(plain, "gain")
    runs = vicinal.sweep(graph, gain=True, **options, **problem)
    assert list(runs.gain) == pytest.approx([6, 3], abs=0.01)
    assert list(vicinal.sweep(graph, gain=True, **options, **problem).cpu_seconds) == list(runs.cpu_seconds)
    command = (
        "sweep maxmin-links-10 --seeds 0 --lockstep --jobs 1 --metric gain --set record.plot=false --out"
    )
    assert main([*command.split(), str(tmp_path / "none")]) == 0
    assert "the gain of 1 of 1 run was not measured" in capsys.readouterr().err


@pytest.mark.vicinal_unchecked
def test_a_search_without_a_usable_run_says_that_nothing_was_tested(capsys, caplog):
    assert main(["deviate", "convex-street-3", "--search", "--agent", "house", "--quiet"]) == 0
    assert capsys.readouterr().out.startswith("nothing was tested")
    assert "not checked: no false input was usable" in caplog.text


def test_a_household_spends_no_run_on_its_fixed_load():
    car = {"device": "vehicle", "energy": 12.0, "power": 7.0}
    agents = {"ann": [{"device": "load", "power": [0.9, 0.5] * 6}, car], "ben": car | {"energy": 5.0}}
    limit = {"periods": 12, "tariff": [0.2, 0.2] + [0.3] * 10, "limits": {"cable": {"upper": 8.0}}}
    environment = {"kind": "convex", "agents": agents, **limit}
    (found,) = search_false_inputs([("ann", "ben")], ["ann"], runs=2, environment=environment)
    assert (found.pays, found.skipped, list(found.input)) == (True, 0, ["1.quadratic"])


@pytest.mark.extended("takes almost a second; the core lists such candidates without a run")
def test_types_that_only_the_mechanism_lists_are_tried():
    (found,) = search_false_inputs(load_scenario("fair-unequal-3"), ["a01"])
    assert found.runs == 2  # its true type is 5, and it may also claim 2 or 8


@pytest.mark.parametrize("seed", range(4))
def test_a_vehicle_uses_the_cheapest_part_of_its_allowance(seed):
    rng = np.random.default_rng(seed)
    tariff, allowance, quadratic = rng.uniform(0.1, 0.4, 6), rng.uniform(2, 9, 6), 0.01 * (seed % 2)
    car = {"device": "vehicle", "power": 7.0, "energy": 3.0, "arrive": 1, "efficiency": 0.9}
    own = {"device": car | {"quadratic": quadratic}, "periods": 6, "hours": 0.5, "tariff": tariff.tolist()}
    use = cp.Variable(6, nonneg=True)
    cost = cp.Minimize(0.5 * (tariff @ use + quadratic * cp.sum_squares(use)))
    limits = [use <= np.minimum(allowance, 7), use[0] == 0, 0.45 * cp.sum(use) == 3]
    assert value_of_vehicle_allowance(own, allowance) == pytest.approx(
        -cp.Problem(cost, limits).solve(cp.CLARABEL)
    )
    assert value_of_vehicle_allowance(own, [9, 1, 1, 1, 1, 1]) == -math.inf


def test_each_candidate_changes_one_key():
    entry = {"name": "x", "on": True, "bid": 5, "depart": 9, "cost": {"slope": [2.0]}}
    changes = [list_changes(entry, new) for new in vary_numbers(entry, 2.0, ["depart"])]
    assert [tuple(*change.items()) for change in changes] == [
        *(("bid", 2), ("bid", 10), ("depart", 7), ("depart", 11)),
        *(("cost.slope", [1.0]), ("cost.slope", [4.0])),
    ]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("maxmin-links-10 --search", "no agent has a private number"),
        ("gossip-pairwise-6 --search", "has no payoffs"),
        ("star-9 --search --runs 0", "--runs 0"),
        ("star-9 --search --size 2", "--size: applies to --strategy"),
        ("star-9 --search --agent nobody", "no such agent"),
        ("star-9 --strategy scale", "--agent: missing"),
        ("star-9 --strategy scale --agent a01 --runs 3", "--runs: applies to --search"),
    ],
)
def test_mistakes_exit_with_2(arguments, message, capsys):
    assert main(["deviate", *arguments.split()]) == 2
    assert message in capsys.readouterr().err


def test_a_strategy_finds_the_small_lie_between_its_default_sizes(market, tmp_path, capsys):
    arguments = ["--agent", "cem", "--strategy", "scale", "--set", "record.plot=false", "--json"]
    assert main(["deviate", market, *arguments, "--out", str(tmp_path / "out")]) == 0
    points = json.loads(capsys.readouterr().out)["points"]
    (gaining,) = (point for point in points if point["gains"]["cem"] > 1e-5)
    assert 0.9 < gaining["size"] < 1.1


@pytest.mark.extended("draws figures")
def test_a_broken_claim_is_named_by_the_search_and_marks_the_mean_of_a_sweep(tmp_path, capsys):
    path = tmp_path / "auction.toml"
    path.write_text(
        'topology = { generator = "ring", agents = 3 }\nenvironment.values = { uniform = [0.0, 10.0] }\n'
        'mechanism = { name = "tests.studies.deviate.textbook:EfficientFirstPrice", reserve = 8.0 }\n'
    )
    unsold = [
        seed
        for seed in range(4)
        if not vicinal.run(path, seed=seed, lockstep=True, out=tmp_path / str(seed), plot=False).passed
    ]
    with pytest.raises(vicinal.RunFailed, match="`claims`"):
        search_false_inputs(path, seed=unsold[0])
    options = "--seeds 0-3 --lockstep --jobs 1 --metric gain --out"
    assert main(["sweep", str(path), *options.split(), str(tmp_path / "sweep")]) == 1
    assert f"({4 - len(unsold)} of 4)" in capsys.readouterr().out
