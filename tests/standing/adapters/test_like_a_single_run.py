"""Test that a standing network is as accurate as a single run."""

import pytest

from tests.standing.adapters.support import latest, make_network, start
from tests.standing.adapters.test_repeated import write


def confirm(network, inputs, folder):
    """Return the results of all members in one confirmed decision."""
    with start(network, {i: write(folder / f"{i}.json", own) for i, own in inputs.items()}) as world:
        world.run(1)
        decisions = latest(world).values()
    assert {decision.status for decision in decisions} == {"confirmed"}
    return [decision.result for decision in decisions]


@pytest.mark.extended("decides in a simulated network")
def test_the_placeholder_of_a_relay_costs_the_mean_no_accuracy(tmp_path):
    environment = {"kind": "consensus", "weights": {"a": 1, "b": 1, "c": 1, "d": 0}}
    network = make_network(environment, "consensus", None, members="abcd")
    clocks = {"a": 1.8e9 + 0.1, "b": 1.8e9 + 0.2, "c": 1.8e9 + 0.9, "d": 0.0}
    results = confirm(network, {i: {"value": x} for i, x in clocks.items()}, tmp_path)
    assert [result["value"][0] - 1.8e9 for result in results] == pytest.approx([0.4] * 4, abs=1e-5)


@pytest.mark.extended("decides in a simulated network")
def test_a_nearly_full_plant_sets_the_price(tmp_path):
    environment = {"kind": "convex", "periods": 1, "limits": {"balance": {"equal": 0}}}
    network = make_network(environment, "clearing", None, members="abcd", interval=3600)
    devices = {
        "a": {"device": "generator", "high": 5000, "linear": 20},
        "b": {"device": "generator", "high": 100, "linear": 30},
        "c": {"device": "generator", "high": 100, "linear": 90},
        "d": {"device": "load", "power": 5099.98},
    }
    prices = [result["price"][0] for result in confirm(network, devices, tmp_path)]
    assert prices == pytest.approx([30] * 4, rel=1e-3)
