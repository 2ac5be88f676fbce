"""Hold every judge to the one rule of the check ``accuracy``.

Each row of ``JUDGES`` is a run that meets its tolerance although a small quantity is far off. A new judge
that lists coarse answers needs a row.
"""

from collections.abc import Callable
from typing import NamedTuple
from unittest import mock

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.mechanisms import test_market_scales as markets
from tests.mechanisms.coarse import list_coarse_answers, stop_means_early
from tests.mechanisms.convex import instances
from tests.mechanisms.convex.test_own_sizes import small_beside_large
from tests.mechanisms.dynamic.test_own_conditions import revealing_rewards
from tests.mechanisms.vcg.test_own_sizes import public_good
from vicinal.interface._judging.coarse_answers import Tolerance, advise_tolerance, compute_quiet_error
from vicinal.mechanisms.convex._protocol import price_search
from vicinal.runner._check.run_checks import verify_run_directory

PATH = nx.path_graph(3)


def run(*problem, out=False, **settings):
    return vicinal.run(*problem, **settings, lockstep=True, out=out, plot=False, warn=lambda text: None)


def give_back(config):
    yield vicinal.Say(0)
    return config.rules["answer"]


def run_function(answer=(1e6, 0.0015), expected=(1e6, 0.001), **settings):
    return run([(0, 1)], give_back, rules={"answer": list(answer)}, expected=list(expected), **settings)


def run_mean(**settings):
    balances = dict(enumerate([1e9, -4e8, -599_999_997.0]))  # their mean is 1
    push_sum = {"name": "consensus", "primitive": "ratio"}
    return run(PATH, push_sum, private=balances, environment={"weights": dict.fromkeys(PATH, 1)}, **settings)


def run_trimmed(overrides):
    mechanism = {"name": "consensus", "primitive": "trimmed", "f": 0}
    return run(PATH, mechanism, private={0: 0, 1: 1, 2: 2}, overrides={"stopping.max_rounds": 2} | overrides)


def run_public_good(**settings):
    wishes = [(-1, -2000.0), (-0.1, 1000.0), (-0.3, 1000.0001)]  # they nearly cancel
    utilities = {i: {"theta": theta, "sigma": sigma} for i, (theta, sigma) in enumerate(wishes)}
    return run(nx.complete_graph(3), "public-goods", utilities=utilities, **settings)


def run_unicast(**settings):
    weights = {"a": 2.0, "b": 2.0, "c": 1.00002}  # at the price 1, c wants 2e-5
    utilities = {i: {"family": "log", "w": w} for i, w in weights.items()}
    mechanism = {"name": "unicast", "prices": "proved"}
    return run(nx.path_graph("abc"), mechanism, utilities=utilities, capacities=[2.00002], **settings)


def run_market(**settings):
    return run(markets.HUB, "proportional", utilities=markets.players(1e18), **settings)


def run_network_market(**settings):
    """Anna's flow of about 1e-6 uses three edges, and shares the last with Ben's flow of about 1."""
    problem = markets.route({"form": "log", "weight": 6e-6, "scale": 1e-6}, 1e6, 1e-6, 1e-6)
    problem["environment"]["edges"]["cd"] = ["c", "d"]
    players = problem["utilities"]
    players["anna"]["sink"] = "d"
    players["ben"] = {"source": "c", "sink": "d", "valuation": {"form": "log", "weight": 3.0, "scale": 1.0}}
    for name in ("cd-1", "cd-2"):
        players[name] = {"edge": "cd", "capacity": 1.0, "cost": {"form": "quadratic", "slope": 1.0}}
    return run(markets.HUB, "proportional-network", **problem, **settings)


def run_clearing(grid=None, **settings):
    """The agents stop at the tolerance, as if their further steps had failed."""
    with mock.patch.object(price_search, "_must_settle", return_value=False):
        return run(instances.scenario(grid or small_beside_large(0.06)), **settings)


def run_vcg(**settings):
    return run(public_good(1e6), **settings)


def run_dynamic_game(**settings):
    player = {"types": ["x", "y"], "actions": ["left", "right"], "prior": [0.5, 0.5]}
    first, second = revealing_rewards(2.0)
    players = {"a": player | {"rewards": first.tolist()}, "b": player | {"rewards": (1e-7 * second).tolist()}}
    game = {"kind": "typed-game", "players": players, "stages": 1}
    return run([("a", "b")], {"name": "dynamic-game", "grid": 3}, environment=game, **settings)


class Judge(NamedTuple):
    """A coarse run, and the settings that accept its error.

    Attributes:
        loose: a tolerance whose allowance covers the error, if there is one.
        scale: a ``stopping.scale`` that permits the error, if the tolerance refers to that key.
        is_absolute: whether a stated tolerance bounds the error itself, so that a tight one removes it.
        can_be_cut_short: whether a limit of two rounds fails the run.
        default_shrinks: whether the default tolerance follows the small quantity, which removes the error.
    """

    run: Callable
    loose: float | None
    scale: float | None = None
    key: str = "stopping.tolerance"
    is_absolute: bool = False
    can_be_cut_short: bool = True
    default_shrinks: bool = False


JUDGES = {
    "expected": Judge(run_function, 1e-5, scale=1e6, can_be_cut_short=False),
    "mean": Judge(run_mean, 0.5, is_absolute=True),
    "trimmed": Judge(run_trimmed, 2.0, can_be_cut_short=False),
    "goods": Judge(run_public_good, 1e-5, scale=1e3),
    "network": Judge(run_unicast, 1e-5, scale=10.0),
    "market": Judge(run_market, 1e-2, can_be_cut_short=False),
    "network-market": Judge(run_network_market, 1e-2),
    "clearing": Judge(run_clearing, 1e-5),
    "vcg": Judge(run_vcg, 1e-5),
    "dynamic-game": Judge(
        run_dynamic_game, 1e-5, key="mechanism.tolerance", can_be_cut_short=False, default_shrinks=True
    ),
}
every_judge = pytest.mark.extended("the rule itself is in the core", but=["expected", "mean", "trimmed"])


def count_coarse_answers(result):
    return len(list_coarse_answers(result))


@every_judge
@pytest.mark.parametrize("name", JUDGES)
def test_a_tolerance_at_or_below_the_default_accepts_nothing(name, monkeypatch):
    stop_means_early(monkeypatch)
    judge = JUDGES[name]
    assert count_coarse_answers(judge.run(overrides={})) == (0 if judge.default_shrinks else 1)
    for tolerance in (1e-6, 9e-7):
        result = judge.run(overrides={judge.key: tolerance})
        if judge.is_absolute:
            assert result.error <= tolerance
        assert count_coarse_answers(result) == (0 if judge.is_absolute else 1)


@every_judge
@pytest.mark.parametrize("name", JUDGES)
def test_a_looser_tolerance_accepts_its_allowance(name):
    judge = JUDGES[name]
    assert count_coarse_answers(judge.run(overrides={judge.key: judge.loose})) == 0


@pytest.mark.extended("the rule itself is in the core", but=["expected"])
@pytest.mark.parametrize("name", [name for name, judge in JUDGES.items() if judge.scale])
def test_a_stated_scale_accepts_what_it_permits_at_any_tolerance(name):
    judge = JUDGES[name]
    for tolerance in (1e-6, 9e-7):
        overrides = {"stopping.scale": judge.scale, judge.key: tolerance}
        assert count_coarse_answers(judge.run(overrides=overrides)) == 0


@pytest.mark.extended("the rule itself is in the core", but=["mean"])
@pytest.mark.parametrize("name", [name for name, judge in JUDGES.items() if judge.can_be_cut_short])
def test_a_failed_run_lists_no_coarse_answers(name):
    result = JUDGES[name].run(overrides={"stopping.max_rounds": 2})
    assert not result.passed
    assert "coarse_answers" not in result.numbers


@pytest.mark.extended("stores a run and checks it")
def test_the_check_of_a_failed_run_does_not_blame_the_tolerance(tmp_path):
    assert not run_mean(overrides={"stopping.max_rounds": 2}, out=tmp_path / "run").passed
    assert "accuracy" not in verify_run_directory(tmp_path / "run").failed


@pytest.mark.parametrize(
    ("size", "tolerance", "quiet"),
    [
        (2.0, Tolerance(1e-6, 5.0), 0.002),
        (2.0, Tolerance(9e-7, 5.0), 0.002),
        (2.0, Tolerance(2e-6, 5.0), 5.0),
        (2.0, Tolerance(2e-6, 1e-4), 0.002),
        (2.0, Tolerance(9e-7, 5.0, stated_scale=1e6), 0.9),
        (2.0, Tolerance(1e-6, 5.0, stated_scale=1.0), 0.002),
        (1e-9, Tolerance(9e-7, 0.0), np.inf),
    ],
)
def test_the_quiet_error_is_a_thousandth_or_what_the_user_has_accepted(size, tolerance, quiet):
    assert compute_quiet_error(size, tolerance, rounding=1e-9) == pytest.approx(quiet)


def test_a_looser_tolerance_accepts_no_more_than_its_allowance():
    # The entry 50 counts with a scale of at most 50,000, so the tolerance allows it an error of 0.5.
    loose = {"expected": (1.7e9, 50), "overrides": {"stopping.tolerance": 1e-5}}
    assert count_coarse_answers(run_function((1.7e9, 75), **loose)) == 1
    assert count_coarse_answers(run_function((1.7e9, 50.4), **loose)) == 0


def test_the_advice_names_only_a_tolerance_that_is_finer_and_within_reach():
    assert advise_tolerance(3e-9, current=1e-8, finest=1e-9) == "set stopping.tolerance = 1e-09"
    assert advise_tolerance(3e-9, current=1e-9, last_resort="rescale") == "rescale"
    assert advise_tolerance(9e-10, finest=1e-9, last_resort="rescale") == "rescale"


def test_one_agent_on_several_lines_is_listed_once():
    grid = small_beside_large(0.06)
    for k, factor in enumerate([1.0, 0.5, -0.2]):
        grid["limits"][f"line{k}"] = {"upper": 10.0, "lower": -10.0, "coefficients": {"small": factor}}
    (sentence,) = list_coarse_answers(run_clearing(grid))
    assert sentence.startswith("small's use")


def test_a_flow_factor_that_is_zero_up_to_rounding_stays_quiet():
    generator = {"device": "generator", "quadratic": 0.04, "high": 320}
    devices = {
        "coal": generator | {"linear": 19},
        "town": {"device": "load", "power": 250},
        "peaker": generator | {"linear": 40},  # it stays idle, because coal's last unit costs 39
    }
    spur = {"upper": 500, "lower": -500, "coefficients": {"peaker": 1.0, "town": 5e-17}}
    grid = {"agents": devices, "limits": {"balance": {"equal": 0}, "spur": spur}}
    assert count_coarse_answers(run(instances.scenario(grid))) == 0
