"""The judges of markets and networks fail an outcome that is wrong, even if they share the agents' fault.

Each test makes a function a little wrong, for agents and judge alike.
"""

import math
from dataclasses import replace

import pytest

import vicinal
from vicinal.mechanisms.maxmin.mechanism import Maxmin
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.multicast import MulticastContract
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
from vicinal.mechanisms.network.mechanism import UnicastMechanism
from vicinal.mechanisms.proportional._protocol import curves, flow_consumer, market
from vicinal.mechanisms.trading._evaluation import optimum
from vicinal.mechanisms.trading.mechanism import TradingPost
from vicinal.node.utilities._valuations import LogValuation
from vicinal.runner._check.run_checks import verify_run_directory

HUB = {"topology": {"links": "hub"}}
LOG = {"form": "log", "weight": 3.0, "scale": 1.0}
QUADRATIC = {"form": "quadratic", "slope": 1.0}
MARKET = {
    "anna": {"valuation": LOG},
    "s1": {"capacity": 1.0, "cost": QUADRATIC},
    "s2": {"capacity": 1.0, "cost": QUADRATIC},
}
ROUTE = {
    "utilities": {
        "anna": {"source": "a", "sink": "b", "valuation": LOG},
        "s1": {"edge": "ab", "capacity": 1.0, "cost": QUADRATIC},
        "s2": {"edge": "ab", "capacity": 1.0, "cost": QUADRATIC},
    },
    "environment": {"edges": {"ab": ["a", "b"]}},
}
FLOWS = {name: {"family": "log", "w": w} for name, w in zip("abc", (8, 10, 13), strict=True)}
LINK = {"links": {"up": {"capacity": 10, "agents": [*"abc"]}}}
NETWORKS = {
    "unicast": (UnicastContract, LINK),
    "multicast": (MulticastContract, {**LINK, "groups": {"film": [*"ab"], "news": ["c"]}}),
    "linear": (LinearContract, {**LINK, "groups": {"film": [*"ab"]}}),
}
BANDWIDTH = {"links": {"a": 1, "b": 2}, "needs": {"long": ["a", "b"], "x": ["a"], "y": ["b"]}}
JOBS = {"links": {"cpu": 9, "ram": 18}, "needs": {"x": {"cpu": 1, "ram": 4}, "y": {"cpu": 3, "ram": 1}}}


def run(mechanism, out=False, **problem):
    return vicinal.run(HUB, mechanism, **problem, lockstep=True, out=out, plot=False)


def plant(monkeypatch, owner, name, change=lambda number: 1.02 * number):
    right = getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *args, **keywords: change(right(*args, **keywords)))


def plant_in_results(monkeypatch, mechanism, change):
    """Change what the agents report, as a fault in their own code would."""
    judge = mechanism.judge

    def judge_changed(self, finished):
        results = {i: {**result, **change(result)} for i, result in finished.results.items()}
        return judge(self, replace(finished, results=results))

    monkeypatch.setattr(mechanism, "judge", judge_changed)


def flaws(result):
    return {check.name: check.flaw for check in result.checks if check.verdict == "fail"}


@pytest.mark.parametrize(
    ("owner", "name"),
    [
        (market.MarketParameters, "price"),
        (market, "find_decreasing_root"),
        (curves.LogCurve, "slope"),
        (curves.QuadraticCost, "slope"),
    ],
)
def test_a_market_fails_a_wrong_price_root_or_slope(monkeypatch, owner, name):
    plant(monkeypatch, owner, name)
    assert "would rather trade" in flaws(run("proportional", utilities=MARKET))["nash-message"]


def test_price_takers_fail_a_wrong_slope(monkeypatch):
    plant(monkeypatch, curves.LogCurve, "slope")
    result = run({"name": "proportional", "answers": "price-taking"}, utilities=MARKET)
    assert "anna would rather trade less" in flaws(result)["efficiency"]


@pytest.mark.parametrize(
    ("owner", "name", "flaw"),
    [
        (flow_consumer.FlowConsumer, "max_flow", "the purchases of anna miss its flow"),
        (curves.LogCurve, "slope", "anna would rather trade less"),
        (curves.QuadraticCost, "slope", "s1 would rather trade more"),
    ],
)
def test_a_network_market_fails_a_wrong_flow_or_slope(monkeypatch, owner, name, flaw):
    plant(monkeypatch, owner, name)
    assert flaw in flaws(run("proportional-network", **ROUTE))["best-deviation"]


def test_a_network_market_fails_if_an_edge_is_closed_although_trade_would_pay(monkeypatch):
    plant(monkeypatch, flow_consumer, "optimal_route_flows", lambda flows: [0.0] * len(flows))
    assert "anna would rather trade more" in flaws(run("proportional-network", **ROUTE))["best-deviation"]


@pytest.mark.parametrize("mechanism", NETWORKS)
def test_a_network_fails_taxes_that_are_not_the_formulas(monkeypatch, mechanism):
    contract, environment = NETWORKS[mechanism]
    plant(monkeypatch, contract, "share", lambda share: replace(share, tax=0.999 * share.tax))
    assert (
        "reports tax" in flaws(run(mechanism, utilities=FLOWS, environment=environment))["reported-results"]
    )


@pytest.mark.parametrize("mechanism", NETWORKS)
def test_a_network_fails_prices_that_the_values_contradict(monkeypatch, mechanism):
    # All slopes are 2 % too low beside the values, so the amounts are optimal and only the prices wrong.
    plant(monkeypatch, LogValuation, "value")
    result = run(mechanism, utilities=FLOWS, environment=NETWORKS[mechanism][1])
    assert result.allocation_error < 1e-6
    assert "wants more" in flaws(result)["efficiency"]


def test_a_network_fails_a_slope_that_only_the_planners_prices_rest_on(monkeypatch):
    plant(monkeypatch, LogValuation, "slope")
    result = run("linear", utilities=FLOWS, environment=NETWORKS["linear"][1])
    assert "contradicts its values" in flaws(result)["efficiency"]


def test_a_network_fails_a_link_that_has_a_price_and_room(monkeypatch):
    def shrink(result):  # each agent wants its smaller amount at its higher price
        amount = 0.9 * result["allocation"]
        return {"allocation": amount, "price": result["price"] * (1 + result["allocation"]) / (1 + amount)}

    plant_in_results(monkeypatch, UnicastMechanism, shrink)
    assert "only 9 of it is paid" in flaws(run("unicast", utilities=FLOWS, environment=LINK))["efficiency"]


def test_a_trading_post_fails_prices_that_do_not_clear_its_links(monkeypatch):
    plant_in_results(
        monkeypatch, TradingPost, lambda r: {"prices": {j: 1.02 * q for j, q in r["prices"].items()}}
    )
    assert "times the supply" in flaws(run("trading-post", environment=BANDWIDTH))["efficiency"]


@pytest.mark.parametrize(
    ("mechanism", "judge", "problem", "flaw"),
    [
        ("trading-post", TradingPost, BANDWIDTH, "not what its budget buys"),
        ("maxmin", Maxmin, BANDWIDTH, "no full link"),
        ("maxmin", Maxmin, JOBS, "no full link"),
    ],
)
def test_amounts_fail_if_they_are_as_low_as_a_wrong_optimum(monkeypatch, mechanism, judge, problem, flaw):
    plant(monkeypatch, optimum, "optimal_bandwidths", lambda best: {i: 0.98 * x for i, x in best.items()})
    plant_in_results(
        monkeypatch, judge, lambda result: {"allocation": [0.98 * x for x in result["allocation"]]}
    )
    assert flaw in flaws(run(mechanism, environment=problem))["efficiency"]


def test_a_right_market_passes_although_a_slope_is_far_above_the_price():
    # Ben's best amount is about 1e-20. He buys nothing, and there his slope is infinite.
    players = {**MARKET, "ben": lambda d: 0.01 * d**0.9}
    result = run("proportional", utilities=players)
    assert result.passed
    assert math.isclose(result.allocation["ben"][0], 0.0, abs_tol=1e-9)


@pytest.mark.extended("records a run and checks it")
@pytest.mark.parametrize(
    ("mechanism", "problem", "owner", "name", "check"),
    [
        ("proportional", {"utilities": MARKET}, curves.LogCurve, "slope", "nash-message"),
        ("proportional-network", ROUTE, flow_consumer.FlowConsumer, "max_flow", "best-deviation"),
        ("unicast", {"utilities": FLOWS, "environment": LINK}, LogValuation, "value", "efficiency"),
    ],
)
def test_vicinal_check_applies_the_same_conditions(
    monkeypatch, tmp_path, mechanism, problem, owner, name, check
):
    plant(monkeypatch, owner, name)
    assert flaws(run(mechanism, out=tmp_path / "run", **problem))[check]
    assert check in verify_run_directory(tmp_path / "run").failed
