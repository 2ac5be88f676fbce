"""Test the price rule "adaptive", to which the default rule falls back."""

import itertools
import json
import math
from types import SimpleNamespace

import pytest

import vicinal
from tests.harness.network import Network
from tests.mechanisms.network import instances
from tests.mechanisms.network.capacity_in_use import CapacityMonitor
from tests.mechanisms.network.central_run import run_centrally
from tests.mechanisms.network.test_leaving import in_lockstep
from tests.runner.launch.stage import SLOWLY, strike_in_rounds
from vicinal.interface.strategies import bundled
from vicinal.mechanisms.network._evaluation.game_contracts import build_game_contracts
from vicinal.mechanisms.network._protocol.agent import protocol
from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.fallback import PriceRuleFallback
from vicinal.mechanisms.network._protocol.prices.stiffness import Stiffness
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.mechanisms.network._protocol.strategies import DeviatingTaker
from vicinal.node.utilities._valuations import LogValuation
from vicinal.topologies import load_scenario

ADAPTIVE = PriceDynamics("adaptive", start=0.0)
FROM_THE_START = {"mechanism.prices": "adaptive"}
SCENARIOS = ("network-corn-5", "network-multicast-9", "network-microgrid-7")


def describe_flows(links, weights):
    """Return a scenario with the utilities w log(1 + x)."""
    utilities = {i: {"family": "log", "w": w, "s": 1.0} for i, w in weights.items()}
    return {
        "topology": {"links": "hub"},
        "mechanism": {"name": "unicast"},
        "record": {"every": 0},
        "environment": {"kind": "network", "links": links, "valuations": {"agents": utilities}},
    }


# One link is in kbit/s, and the other in Gbit/s.
TWO_UNITS = describe_flows(
    {
        "access": {"capacity": 9e5, "coefficients": {"backup": 1e6, "call": 1e6}},
        "core": {"capacity": 1.0, "agents": ["backup", "video"]},
    },
    {"backup": 3.0, "call": 1.0, "video": 1.0},
)
# Both links are full, so 3 / (1 + x) = 1 / (1.9 - x) + 1 / (2 - x), which is 5 x^2 - 13.6 x + 7.5 = 0.
BACKUP = (13.6 - math.sqrt(13.6**2 - 150.0)) / 10.0
TWO_UNITS_OPTIMUM = {"backup": BACKUP, "call": 0.9 - BACKUP, "video": 1.0 - BACKUP}


def run(scenario, overrides=()):
    return vicinal.run(scenario, overrides=overrides, lockstep=True, out=False)


def list_allocation(result):
    return {i: x for i, (x,) in result.allocation.items()}


def create_takers(contracts):
    return {i: create_taker(contract, ADAPTIVE) for i, contract in contracts.items()}


def list_amounts(takers, moves):
    steps = itertools.islice(run_centrally(takers), moves)
    return [{i: share.allocation for i, share in step.shares.items()} for step in steps]


def share_two_links(unit, capacity):
    first = LinkConstraint("A", unit, {"big": unit, "a": unit}, corners=True)
    second = LinkConstraint("B", capacity, {"big": 1.0, "b": 1.0}, corners=True)
    flows = {"big": (10.0, [first, second]), "a": (1.0, [first]), "b": (2.0, [second])}
    return create_takers({i: UnicastContract(i, LogValuation(w), links) for i, (w, links) in flows.items()})


# -- Convergence --


def test_the_unit_of_a_link_changes_nothing():
    assert list_amounts(share_two_links(2.0**20, 1.5), 60) == list_amounts(share_two_links(1.0, 1.5), 60)


def test_a_flow_that_fills_a_link_does_not_hold_the_prices_back():
    # At 1, the large flow's marginal value of 5 exceeds the others' 1 + 2, so they get only what is left.
    amounts = list_amounts(share_two_links(1.0, 1.0 + 1e-7), 150)[-1]
    assert amounts == pytest.approx({"big": 1.0, "a": 0.0, "b": 1e-7}, abs=1e-11)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("mechanism", ["unicast", "multicast", "linear"])
def test_links_in_two_units_converge_by_default_and_sooner_from_the_start(mechanism):
    default = run(TWO_UNITS, {"mechanism.name": mechanism})
    adaptive = run(TWO_UNITS, {"mechanism.name": mechanism, **FROM_THE_START})
    for result in (default, adaptive):
        assert result.passed
        assert list_allocation(result) == pytest.approx(TWO_UNITS_OPTIMUM, abs=1e-6)
    assert adaptive.steps * adaptive.moves < default.steps * default.moves < 400


@pytest.mark.extended("takes over a quarter of a second")
def test_a_group_with_a_negative_coefficient_reaches_its_optimum():
    links = {"fuse": {"capacity": 4.0, "coefficients": {"anna": 1.5, "ben": -0.5, "workshop": 1.0}}}
    scenario = describe_flows(links, {"anna": 3.0, "ben": 1.0, "workshop": 2.0})
    group = {"mechanism.name": "linear", "environment.groups": {"heater": ["anna", "ben"]}}
    result = run(scenario, FROM_THE_START | group)
    assert result.passed
    # The group has the weight 4 and the coefficient 1, so 4 / (1 + x) = 2 / (5 - x).
    assert list_allocation(result) == pytest.approx({"anna": 3.0, "ben": 3.0, "workshop": 1.0}, abs=3e-6)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    "settings",
    [
        {"mechanism.exchange": "convergecast"},
        {"mechanism.payments": "vcg"},
    ],
)
def test_it_works_with_other_settings(settings):
    result = run(TWO_UNITS, FROM_THE_START | settings)
    assert result.passed
    assert list_allocation(result) == pytest.approx(TWO_UNITS_OPTIMUM, abs=1e-6)


# -- Rounding --


def test_a_stiffness_does_not_decay_once_its_price_is_stuck_in_the_last_digit():
    stiffness, contract = Stiffness(), SimpleNamespace(highest=2.0, money=1.0)
    for _ in range(300):
        stiffness.observe_move(contract, {"link": 6.0}, 1.0, 1.0)
    # Both changes are then their rounding errors, whose ratio is that of the charge to the highest amount.
    assert stiffness.total == pytest.approx(0.7 * 6.0 / 2.0)


@pytest.mark.extended("takes over a quarter of a second")
def test_very_large_price_steps_leave_multicast_taxes_balanced():
    # The film's best rate is almost 0, so its receivers' demands hardly move, and their steps grow.
    utilities = {
        "anna": lambda x: 0.5 * math.log(1 + 80 * x),
        "ben": lambda x: x**0.92,
        "carl": lambda x: 2 * math.log(x),
        "dora": lambda x: 3 * math.log(x),
    }
    environment = {
        "links": {
            "A": {"capacity": 0.08, "agents": ["anna", "ben", "carl"]},
            "B": {"capacity": 0.04, "agents": ["anna", "ben", "dora"]},
        },
        "groups": {"film": ["anna", "ben"], "news": ["carl"], "sport": ["dora"]},
    }
    problem = {"utilities": utilities, "environment": environment, "lockstep": True, "out": False}
    complete = {"topology": {"links": "complete"}}
    result = vicinal.run(complete, {"name": "multicast", "prices": "adaptive"}, **problem)
    assert result.passed
    assert abs(math.fsum(result.taxes.values())) < 1e-12 * math.fsum(map(abs, result.taxes.values()))


# -- Crashes, departures and deviations --


@pytest.mark.parametrize("kind", ["line", "tree", "local_goods"])
def test_a_snapshot_restores_the_step_sizes(kind):
    contracts = getattr(instances, kind)()
    takers, restored = create_takers(contracts), create_takers(contracts)
    list_amounts(takers, 13)
    for i, taker in takers.items():
        restored[i].restore(taker.state())
    assert list_amounts(restored, 20) == list_amounts(takers, 20)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", SCENARIOS)
def test_crashes_after_the_fallback_change_no_bit_and_exceed_no_capacity(monkeypatch, name):
    monkeypatch.setattr(protocol, "PriceRuleFallback", lambda: PriceRuleFallback(patience=1))
    scenario = load_scenario(name, ["stopping.max_rounds=20", "stopping.tolerance=1e-14"])
    configs = scenario.parts("test")
    restored = []
    restore = Stiffness.restore
    monkeypatch.setattr(Stiffness, "restore", lambda *given: restored.append(restore(*given)))
    networks = []
    monitor = CapacityMonitor(
        build_game_contracts(scenario.game()), lambda: networks[0].agents if networks else {}
    )
    network = Network(configs, monitor.monitored_protocol, faults={"loss": 0.05}, snapshot_every=5)
    networks.append(network)
    rounds = in_lockstep(configs).rounds
    for victim, share in ((min(configs), 0.7), (max(configs), 0.85)):
        network.run_until(lambda victim=victim, share=share: network.agents[victim].round > share * rounds)
        network.kill(victim, 0.2)
    network.run()
    assert len(restored) == 2
    assert monitor.over == 0
    network.assert_equals_lockstep()


@pytest.mark.extended("takes over a quarter of a second")
def test_the_others_reach_their_optimum_after_a_departure():
    leave = {"faults.event": [{"at": 0.3, "kind": "leave", "agents": ["video"]}]}
    result = vicinal.run(TWO_UNITS, overrides=FROM_THE_START | leave, virtual=True, out=False)
    assert result.passed
    # At 0.9, the backup's marginal value of 3 / 1.9 exceeds the call's 1 at 0.
    assert list_allocation(result) == pytest.approx({"backup": 0.9, "call": 0.0}, abs=1e-6)


def share_one_link(weights):
    link = LinkConstraint("A", 2.0, dict.fromkeys(weights, 1.0), corners=True)
    return create_takers({i: UnicastContract(i, LogValuation(w), [link]) for i, w in weights.items()})


def test_a_false_utility_leads_to_the_optimum_for_that_utility():
    takers = share_one_link({"liar": 1.0, "other": 2.0})
    takers["liar"] = DeviatingTaker(takers["liar"], bundled.Scale(3.0))
    # 3 / (1 + x) = 2 / (3 - x)
    assert list_amounts(takers, 100)[-1] == pytest.approx({"liar": 1.4, "other": 0.6}, abs=1e-9)


@pytest.mark.extended("takes over a quarter of a second")
def test_an_agent_that_overloads_a_link_at_any_price_causes_no_overflow():
    takers = share_one_link({"liar": 1.0, "other": 2.0})
    takers["liar"] = DeviatingTaker(takers["liar"], bundled.Constant(5.0))
    # A stiffness that kept growing fourfold in five moves would pass 1e308 within 2,600.
    last = next(itertools.islice(run_centrally(takers), 3000, None))
    assert all(math.isfinite(share.tax) for share in last.shares.values())
    assert last.shares["liar"].allocation <= 2.0


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.broker
def test_processes_with_a_crash_give_the_bits_of_lockstep(monkeypatch, tmp_path):
    strike_in_rounds(monkeypatch)
    path = tmp_path / "flows.json"
    path.write_text(json.dumps(TWO_UNITS))
    overrides = ["mechanism.prices=adaptive", "recovery={restart=true, durable='snapshot'}"]
    crash = 'faults.event=[{at=60, kind="crash", agents=["backup"], down=0.2}]'
    expected = run(path, overrides)
    found = vicinal.run(path, overrides=[*overrides, SLOWLY, crash], out=tmp_path / "run", plot=False)
    assert found.passed
    assert found.restarts == 1
    for name in ("allocation", "taxes", "prices", "steps", "gap"):
        assert getattr(found, name) == getattr(expected, name), name


# -- Advice --


@pytest.mark.extended(only=["adaptive-False"])
@pytest.mark.parametrize(("prices", "is_named"), [("fast", True), ("adaptive", False)])
def test_a_run_that_reaches_its_limit_under_the_default_names_the_rule(prices, is_named):
    result = run(TWO_UNITS, {"mechanism.prices": prices, "stopping.max_rounds": 3})
    assert not result.passed
    named = [notice for notice in result.notices if 'mechanism.prices = "adaptive"' in notice]
    assert [notice.name for notice in named] == ["round-limit"] * is_named


@pytest.mark.extended("takes over a quarter of a second")
def test_a_run_that_converges_within_its_limit_gets_no_advice():
    result = run("network-corn-5", {"stopping.max_rounds": 1000})
    assert result.passed
    assert "round-limit" not in [notice.name for notice in result.notices]


@pytest.mark.extended("takes over a quarter of a second")
def test_a_run_that_stalls_names_the_rule():
    result = run(TWO_UNITS, {"mechanism.prices": "proved"})
    assert 'mechanism.prices = "adaptive"' in result.stalled
