"""Test decisions that give each car 0 or at least its minimum power, and how messages report its energy."""

import random

import pytest

from tests.standing.adapters.support import START, decide, latest, make_network, start

HOUR, CAP = 3600, 0.5


def garage(fallback, limits, tariff=0.3):
    section = {"kind": "convex", "periods": 3, "tariff": tariff, "price_cap": CAP, "limits": limits}
    return make_network(section, "clearing", fallback, interval=HOUR, guard=10, step=0.001)


def car(energy, hours=3, power=11, min_power=4.14):
    device = {"device": "vehicle", "energy": energy, "power": power, "min_power": min_power}
    return device | {"depart": START + hours * HOUR, "measured": START}


def check_decision(seed):
    """Check the guarantees of one decision among cars on one or three phases. Return whether a car paid."""
    rng = random.Random(seed)
    phases = {i: range(3) if i == "a" or rng.random() < 0.5 else [rng.randrange(3)] for i in "abcd"}
    limits = {
        f"L{k}": {"upper": 7.36, "coefficients": {i: 1 / len(own) for i, own in phases.items() if k in own}}
        for k in range(3)
    }
    fallback = {i: {f"L{k}": rng.choice([0, 1, 1.84]) for k in own} for i, own in phases.items()}
    network = garage(fallback, limits, {"start": START, "values": rng.choices([-1, 0.2, 0.3, 9], k=3)})
    inputs = {
        i: car(rng.choice([0, 0.01, 5, 20, 9000]), rng.randint(1, 5), 3.68 * len(own), 1.38 * len(own))
        for i, own in phases.items()
    }
    proposals, verdict = decide(network, inputs, lambda i, n: (1.84 * (i in "ab"),) * 3)
    assert (verdict.faults, verdict.figures["feasible"]) == ((), True), seed
    assert verdict.figures["payments"] == pytest.approx(0, abs=1e-12), seed
    for i, one in proposals.items():
        limit = min(one.steps[k] for k in phases[i]) * len(phases[i]) / 1000
        assert limit == 0 or limit >= inputs[i]["min_power"] - 1e-12, (seed, i)
        assert one.payment <= CAP * sum(one.steps) * network.config.step, (seed, i)
    return any(one.payment > 0 for one in proposals.values())


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("seeds", [range(12), pytest.param(range(12, 300), marks=pytest.mark.slow)])
def test_limits_can_be_drawn_and_payments_balance_within_the_cap(seeds):
    assert {check_decision(seed) for seed in seeds} == {False, True}


def test_a_fixed_load_is_served_before_an_urgent_car():
    network = garage({"a": 3, "b": 4}, {"grid": {"upper": 7}})
    proposals, _ = decide(network, {"a": {"device": "load", "power": 3}, "b": car(30)})
    assert [proposals[i].steps for i in "ab"] == [(3000,), (0,)]
    assert proposals["b"].payment <= 0


def test_a_horizon_that_a_heat_pump_makes_infeasible_is_rationed_at_the_cap():
    pump = {"device": "heat-pump", "power": 12, "cop": 1, "resistance": 5, "capacitance": 3, "start": 5}
    pump |= {"low": 20, "high": 22, "outside": 0}
    proposals, verdict = decide(garage({"a": 4, "b": 6}, {"grid": {"upper": 10}}), {"a": pump, "b": car(30)})
    assert (verdict.faults, verdict.figures["feasible"]) == ((), False)
    assert [(proposals[i].steps, proposals[i].price) for i in "ab"] == [((4000,), (CAP,)), ((6000,), (CAP,))]


@pytest.mark.parametrize(("may_repeat", "left"), [(False, 20 - 4.14), (True, 20 - 3 * 4.14)])
def test_a_message_with_the_same_energy_is_a_new_reading_unless_it_is_redelivered(may_repeat, left):
    idle = {"device": "vehicle", "energy": 0, "power": 4.14, "min_power": 4.14}
    message = {"energy": 20, "depart": START + 6 * HOUR}
    with start(garage({"a": 5, "b": 5}, {"grid": {"upper": 10}}), dict.fromkeys("ab", idle)) as world:
        world.set_input("a", message)
        world.run(3)
        world.sites["a"].member.set_input(message, may_repeat=may_repeat)
        world.run(1)
        assert latest(world)["a"].result["energy"] == pytest.approx(left, abs=0.02)
