"""Markets take costs as people write them: with a constant, with a vast capacity, or free."""

import pytest

import vicinal
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal.node.protocol._rules.utility_tables import FIRST_RANGE

HUB = {"topology": {"links": "hub"}}
TAKERS = {"name": "proportional", "answers": "price-taking"}


def run(players, mechanism=TAKERS, graph=HUB, out=False, **problem):
    return vicinal.run(graph, mechanism, utilities=players, **problem, lockstep=True, plot=False, out=out)


def two_mills(valuation, cost, capacity):
    mill = {"cost": cost, "capacity": capacity}
    return {"anna": valuation, "m1": mill, "m2": mill}


class Plant:
    def __init__(self, fixed):
        self.fixed = fixed

    def value(self, s):
        return s * s / 2 + self.fixed

    def slope(self, s):
        return s


def test_a_constant_changes_neither_price_nor_welfare(tmp_path):
    players = {
        "town": {"theta": -0.1, "sigma": 80},
        "coal": {"cost": lambda p: 0.05 * p * p + 10 * p + 140, "capacity": 300},
        "gas": {"cost": lambda p: 0.1 * p * p + 20 * p + 60, "capacity": 200},
    }
    result = run(players, out=tmp_path / "run")
    assert result.passed
    assert not result.notices
    assert result.price[0] == pytest.approx(30)  # 5 (80 - p) = 10 (p - 10) + 5 (p - 20)
    # The town values 250 at 13,750. Coal makes 200 for 4,000, and gas 50 for 1,250.
    assert result.welfare == pytest.approx(8500)
    checks = result.family.verify(load_recorded_run(tmp_path / "run"))
    assert "fail" not in {check.verdict for check in checks}


@pytest.mark.parametrize(
    "cost",
    [lambda s: s * s / 2 - 3, {"form": f"{__name__}:Plant", "arguments": {"fixed": 7.0}}],
    ids=["function", "class"],
)
def test_a_cost_counts_from_its_value_at_0(cost):
    result = run(two_mills(lambda d: d, cost, 3))
    assert result.passed
    assert result.welfare == pytest.approx(1.0)  # each mill makes 1 for 0.5


@pytest.mark.extended("two runs on a network")
def test_a_constant_changes_nothing_on_a_network():
    def run_with(cost):
        players = {"anna": {"source": "a", "sink": "b", "valuation": lambda d: 3 * d}}
        players |= {mill: {"edge": "ab", "capacity": 1.0, "cost": cost} for mill in ("m1", "m2")}
        return run(players, "proportional-network", environment={"edges": {"ab": ["a", "b"]}})

    plain, shifted = run_with(lambda s: s * s), run_with(lambda s: s * s + 5)
    assert shifted.passed
    assert shifted.welfare == pytest.approx(plain.welfare, rel=1e-5)


@pytest.mark.extended("fits functions over a wide range", but=["cubic"])
@pytest.mark.parametrize(
    ("players", "supplied"),
    [
        # Each amount makes the marginal cost equal to the marginal value.
        pytest.param(two_mills(lambda d: 1.5 * d, lambda s: s**3 / 2, 1e6), 1.0, id="cubic"),
        pytest.param(two_mills(lambda d: d, lambda s: max(s - 0.2, 0) ** 2 / 2, 5e6), 1.2, id="free units"),
        pytest.param(two_mills(lambda d: 6 * d, lambda s: s**6, 3e4), 1.0, id="steep"),
        pytest.param(two_mills(lambda d: 2.2 * d, lambda s: s**2.2 + 5, 3), 1.0, id="power and constant"),
        pytest.param(two_mills(lambda d: 2.2 * d, lambda s: s**2.2 + 5, 1e9), 1.0, id="vast power"),
        pytest.param(two_mills(lambda d: 5 * d - d**3 / 3, lambda s: s * s / 2, 1e9), 1.0, id="consumer"),
        pytest.param(
            two_mills(lambda d: 3 * min(d, 3) - min(d, 3) ** 2 / 2, lambda s: 2 * s, 1e7), 0.5, id="satiated"
        ),
    ],
)
def test_an_unused_capacity_does_not_blur_a_function(players, supplied):
    result = run(players)
    assert result.passed
    assert result.allocation["m1"][0] == pytest.approx(supplied, abs=1e-5)


@pytest.mark.extended("two stored runs")
@pytest.mark.parametrize(("slope", "is_refined"), [(1.5, True), (1.5e10, False)])
def test_a_fit_that_suffices_for_the_trade_stays_as_it_is(tmp_path, slope, is_refined):
    assert run(two_mills(lambda d: slope * d, lambda s: s**3 / 2, 1e6), out=tmp_path / "run").passed
    stored = load_recorded_run(tmp_path / "run")
    assert (FIRST_RANGE in stored.loaded.private["m1"]["cost"]) == is_refined
    assert "fail" not in {check.verdict for check in stored.judged().family.verify(stored)}


def test_a_falling_cost_is_refused():
    with pytest.raises(vicinal.ScenarioError, match="agent m1: falls at x = 0"):
        run(two_mills(lambda d: d, lambda s: s * s - 0.2 * s + 5, 1e3))


def sunny_day(solar_cost, capacity=30):
    return {
        "anna": {"theta": -0.5, "sigma": 10},  # wants at most 10
        "ben": {"theta": -0.5, "sigma": 8},  # wants at most 8
        "solar": {"cost": {"form": "linear", "slope": solar_cost}, "capacity": capacity},
        "gas": {"cost": {"form": "linear", "slope": 5}, "capacity": 15},
    }


@pytest.mark.parametrize(
    "mechanism",
    [TAKERS, "proportional", {"name": "proportional", "dynamics": "damped"}, "proportional-gossip"],
)
def test_free_supply_beyond_the_demand_is_refused(mechanism):
    graph = [("anna", "ben"), ("ben", "solar"), ("solar", "gas")] if "gossip" in mechanism else HUB
    with pytest.raises(vicinal.UserError, match=r"solar supplies 30 for free.* by 12,.* 1e-05 \* s"):
        run(sunny_day(0), mechanism, graph)


@pytest.mark.parametrize(("cost", "capacity", "bought"), [(1e-5, 30, 10.0), (0, 17, 9.5)])
def test_the_advised_cost_and_scarce_free_supply_clear_the_market(cost, capacity, bought):
    result = run(sunny_day(cost, capacity))
    assert result.passed
    assert result.allocation["anna"][0] == pytest.approx(bought, abs=1e-4)
