"""Test how ``environment.price_cap`` bounds the prices and payments of shared goods."""

import random

import pytest

from tests.standing.adapters.support import START, decide, make_network
from vicinal.interface.errors import ScenarioError


def goods(fallback, capacities, cap, **decisions):
    return make_network({"capacities": capacities, "price_cap": cap}, "summary", fallback, **decisions)


def test_a_typing_error_costs_at_most_the_cap_and_takes_nobodys_share():
    network = goods(dict.fromkeys("abc", 4), [12.0], 2)
    inputs = {i: {"theta": -0.5, "sigma": sigma} for i, sigma in zip("abc", (11_000, 6, 3), strict=True)}
    proposals, verdict = decide(network, inputs)
    assert verdict.faults == ()
    assert [(one.steps, one.price, one.payment) for one in proposals.values()] == [
        ((7000,), (2,), 6),
        ((4000,), (2,), 0),
        ((1000,), (2,), -6),
    ]
    pools = [network.pool(i, inputs[i]) for i in "ab"]
    (warning,), none = (pool.list_input_warnings(pool.check_input({}), START) for pool in pools)
    assert "price_cap" in warning
    assert none == []


@pytest.mark.extended("takes over a quarter of a second")
def test_nobody_is_worse_off_than_with_its_fallback_share():
    seen = set()
    for seed in range(25):
        rng = random.Random(seed)
        fallback = {i: [rng.choice([0, 2, 4]), 4] for i in "abc"}
        inputs = {
            i: {
                "theta": [rng.choice([0, -0.5]) for _ in range(2)],
                "sigma": [rng.choice([0, 1, 2, 3, 6, 1e6]) for _ in range(2)],
                "ceiling": rng.choice([4, 11]),
            }
            for i in fallback
        }
        proposals, verdict = decide(goods(fallback, [12.0, 12.0], 2), inputs)
        assert verdict.faults == (), seed
        assert verdict.figures["payments"] == pytest.approx(0, abs=1e-4), seed
        for i, one in proposals.items():
            assert max(one.price) <= 2
            seen.add(tuple(price == 2 for price in one.price))
            own = inputs[i]
            for k, share in enumerate(one.result["allocation"]):
                theta, sigma = own["theta"][k], own["sigma"][k]
                alone = min(fallback[i][k], sigma if theta else 4 * bool(sigma))
                gain = theta * (share**2 - alone**2) + sigma * (share - alone)
                assert gain - one.price[k] * (share - fallback[i][k]) >= -1e-4, (seed, i)
    assert len(seen) == 4


@pytest.mark.parametrize("interval", [900, 300])
def test_a_price_per_kwh_is_converted_with_the_length_of_the_interval(interval):
    hours = interval / 3600
    network = goods({"a": 2, "b": 9}, [11.0], 1.0 * hours, interval=interval)
    inputs = {i: {"theta": 0, "sigma": price * hours, "ceiling": 11} for i, price in (("a", 0.3), ("b", 0.1))}
    inputs["a"]["ceiling"] = 8
    proposals, _ = decide(network, inputs)
    assert proposals["a"].payment / (6 * hours) == pytest.approx(0.1)


def test_a_cap_that_bounds_nothing_is_refused():
    with pytest.raises(ScenarioError, match=r"environment\.price_cap: got 2.*\[fallback\]"):
        make_network({"capacities": [12.0], "price_cap": 2}, "summary", None, "abc")
