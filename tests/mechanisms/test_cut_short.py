"""A run that ``stopping.max_rounds`` cuts short meets the full run's checks, or fails and names the limit."""

import networkx as nx
import pytest

import vicinal
from tests.mechanisms import test_market_scales as markets
from tests.mechanisms.convex import instances
from tests.mechanisms.convex.test_own_sizes import small_beside_large


def run(limit, *problem, **settings):
    overrides = {"stopping.max_rounds": limit}
    return vicinal.run(*problem, **settings, overrides=overrides, lockstep=True, out=False)


def list_failed(result):
    return [check.name for check in result.checks if check.verdict == "fail"]


def test_a_matching_is_held_to_the_gain_that_the_full_run_allows():
    result = run(3, "apex-matching-9")
    assert list_failed(result) == ["certificate"]
    assert result.max_gain == pytest.approx(2.5 / 300**0.5)
    assert "stopping.max_rounds = 3 has ended the run" in result.verdict


@pytest.mark.extended("plays 290 rounds")
def test_a_matching_that_meets_that_check_passes():
    result = run(290, "apex-matching-9")
    assert (result.passed, result.max_gain) == (True, pytest.approx(2.5 / 300**0.5))


BALANCES = {"private": dict(enumerate([1e6, -4e5, -599_999.97]))}  # their mean is 0.01
PROBLEMS = {
    "clearing": (range(3, 12), [instances.scenario(small_beside_large(0.06))], {}),
    "mean": (range(20, 70, 7), [nx.path_graph(3), {"name": "consensus", "primitive": "ratio"}], BALANCES),
    "market": ((20, 65, 400), [markets.HUB, "proportional"], {"utilities": markets.players(1e8)}),
}


@pytest.mark.extended(but=["mean"])
@pytest.mark.parametrize("name", PROBLEMS)
def test_an_answer_that_meets_the_tolerance_but_is_not_yet_accurate_names_the_limit(name):
    limits, problem, settings = PROBLEMS[name]
    results = [run(limit, *problem, **settings) for limit in limits]
    assert ["accuracy"] in map(list_failed, results)
    assert all(result.passed or "stopping.max_rounds" in result.verdict for result in results)
    assert results[-1].passed


def test_trimmed_averaging_is_not_cut_short_by_its_length():
    mechanism = {"name": "consensus", "primitive": "trimmed", "f": 0}
    assert run(3, nx.complete_graph(3), mechanism, private={0: 0, 1: 1, 2: 2}).passed
