"""Test fair-sharing scenarios that are generated from power grid data. The tests cover the communication
graph, the agents' preference types and a complete run.
"""

import math

import pytest

from vicinal import run
from vicinal.mechanisms.fair._protocol.allocation import SharingProblem, fair_shares_by_type
from vicinal.mechanisms.fair.feeder import (
    SimBenchFeeder,
    _load_names_to_agent_ids,
    build_scenario_toml,
    choose_supply_cost,
    neighbouring_loads,
    split_into_two_clusters,
)

# A transformer at bus 0, which has no load, and two branches: 0-1-2-3 and 0-4-5.
LINES = [(0, 1), (1, 2), (2, 3), (0, 4), (4, 5)]
BUSES = {"a": 1, "b": 3, "c": 3, "d": 4, "e": 5}


def test_neighbours_follow_the_lines():
    assert neighbouring_loads(BUSES, LINES) == [("a", "b"), ("a", "d"), ("b", "c"), ("d", "e")]


def test_a_load_that_is_cut_off_is_named():
    with pytest.raises(ValueError, match="e is not connected with a"):
        neighbouring_loads(BUSES, LINES[:-1])


def test_types_are_the_means_of_the_two_groups_that_differ_most():
    assert split_into_two_clusters([0.1, 2.0, 0.3, 3.0, 0.2]) == pytest.approx((0.2, 2.5, 2.0))


def test_the_cost_makes_the_efficient_peak():
    setting, counts = SharingProblem("grid", (0.2, 1.3), minimum=0.04), (80, 19)
    cost = choose_supply_cost(setting, counts, 0.7)
    shares = fair_shares_by_type(SharingProblem("grid", (0.2, 1.3), 0.0, cost, 0.04), counts)
    wanted = 2.0 * (80 * 0.2 + 19 * 1.3)
    assert math.fsum(n * x for n, x in zip(counts, shares, strict=True)) == pytest.approx(0.7 * wanted)


def test_generated_scenario_runs(tmp_path):
    demand = {"a": 0.2, "b": 3.0, "c": 0.3, "d": 2.5, "e": 0.1}
    feeder = SimBenchFeeder("1-LV-test", "01.01.2016 18:00", BUSES, LINES, demand, lambda kw: 0.2)
    path = tmp_path / "feeder.toml"
    path.write_text(build_scenario_toml(feeder, part=0.7, eps=0.5))
    found = run(path, lockstep=True, out=tmp_path / "run", plot=False)
    assert found.passed
    assert found.efficient_peak == pytest.approx(0.7 * sum(demand.values()), rel=0.01)
    assert found.gini < found.efficient_gini


@pytest.mark.parametrize(
    ("names", "ids"),
    [
        (["LV2.101 Load 1", "MV1.101_eq"], ["load-1", "mv1-101_eq"]),
        (["LV1 Load 1", "LV2 Load 1"], ["lv1-load-1", "lv2-load-1"]),
        (["x", "x"], ["0-x", "1-x"]),
    ],
)
def test_every_load_gets_its_own_id(names, ids):
    assert _load_names_to_agent_ids(names) == ids
