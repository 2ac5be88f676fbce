"""Test that a result suggests its own close attribute before a general hint."""

import pytest

import vicinal
from tests.runner.small_problems import PAIR, Outbid, count_to_six
from vicinal._results.judge.attribute_hints import explain_attribute


@pytest.mark.extended("runs a market")
def test_prices_of_clearing_lead_to_limit_prices():
    result = vicinal.run("convex-street-3", lockstep=True, plot=False, out=False)
    with pytest.raises(AttributeError, match=r"has no 'prices' \(did you mean limit_prices\?\)"):
        _ = result.prices


@pytest.mark.parametrize(
    ("name", "own"), [("prices", "limit_prices"), ("payoff", "payoffs"), ("utility", "utilities")]
)
def test_a_close_attribute_comes_first(name, own):
    known = ["notices", "limit_prices", "payoffs", "utilities"]
    assert explain_attribute(name, known).startswith(f" (did you mean {own}?)")


@pytest.mark.parametrize("name", ["prices", "states", "payments", "digest"])
def test_an_attribute_that_is_only_spelt_alike_is_not_suggested(name):
    assert explain_attribute(name, ["notices", "status", "agents", "died", "_prices"]).startswith("; ")


@pytest.mark.parametrize(
    ("name", "hint"),
    [("taxes", "payment?"), ("results", "allocation?"), ("kept", "passed?"), ("summary", "result.report()")],
)
def test_a_result_names_what_it_has_in_place_of_an_attribute(name, hint):
    result = vicinal.run(PAIR, Outbid, private={0: 1.0, 1: 2.0}, lockstep=True, out=False)
    with pytest.raises(AttributeError) as refusal:
        getattr(result, name)
    assert hint in str(refusal.value)


def test_a_snapshot_names_results_in_place_of_values():
    with pytest.raises(AttributeError, match="is in results"):
        _ = vicinal.Simulation(PAIR, count_to_six).run().values
