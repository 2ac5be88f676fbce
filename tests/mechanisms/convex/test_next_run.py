"""Test that a script can go on from a dispatch: with its stored energy, or with the reason for a failure."""

import numpy as np
import pytest

import vicinal


def dispatch(town, limits, mechanism="clearing", periods=1, **overrides):
    agents = {"plant": {"device": "generator", "quadratic": 0.02, "linear": 20, "high": 300}, "town": town}
    environment = {"periods": periods, "limits": {"balance": {"equal": 0}, **limits}}
    problem = {"utilities": agents, "environment": environment, "overrides": overrides}
    return vicinal.run([("plant", "town")], mechanism, **problem, lockstep=True, out=False)


@pytest.mark.extended("plans a day, hour by hour")
def test_each_stored_amount_can_start_the_next_plan():
    stored, overruns = 20.0, []
    for hour in range(24):
        load = 110 - 50 * np.cos((hour + np.arange(8) - 6) * np.pi / 12)
        town = [
            {"device": "load", "power": load},
            {"device": "generator", "linear": 1000, "high": load},
            {"device": "battery", "capacity": 40, "power": 20, "efficiency": 0.95, "start": stored, "end": 0},
        ]
        line = {"line": {"upper": 140, "agents": ["town"]}}
        result = dispatch(town, line, {"name": "clearing", "prices": "working-set"}, periods=8)
        amounts = [row["stored.town.battery"] for row in result.by_period]
        assert result.passed
        assert 0 <= min(amounts) <= max(amounts) <= 40
        stored = amounts[0]
        overruns.append(result.battery_overruns["town"])
    assert max(overruns) > 0  # the check still sees what the table leaves out


@pytest.mark.parametrize("name", ["limit_prices", "prices", "bills"])
def test_an_infeasible_run_says_why_it_lacks_a_number(name):
    result = dispatch({"device": "load", "power": 50}, {"line": {"upper": 20, "agents": ["town"]}})
    with pytest.raises(AttributeError, match=f"no '{name}'; the run is infeasible.* 30 units .* at line"):
        getattr(result, name)
    assert result.overload == pytest.approx(30)


def test_a_stalled_run_says_why_it_lacks_a_number_and_keeps_the_others():
    result = dispatch({"device": "load", "power": 50}, {}, **{"stopping.max_rounds": 1})
    with pytest.raises(AttributeError, match=r"no 'bills'; the run is stalled.* stopping.max_rounds = 1"):
        _ = result.bills
    with pytest.raises(AttributeError, match="did you mean limit_prices"):
        _ = result.limit_price
    assert list(result.limit_prices) == ["balance"]
