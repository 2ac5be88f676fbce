"""Test two-sided markets. The tests compare outcomes with a convex solver's, check that bids are best
responses, and send malformed messages.
"""

import json

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.mechanisms.proportional.markets import near_worst_case_players, play, scenario, solve_with_cvxpy
from vicinal.interface.game import Game
from vicinal.interface.reproduction import ReproduceOptions
from vicinal.mechanisms.proportional._evaluation.equilibrium import MarketPlayers
from vicinal.mechanisms.proportional._evaluation.welfare_guarantee import worst_welfare_ratio
from vicinal.mechanisms.proportional._protocol.agent import market_protocol
from vicinal.mechanisms.proportional._protocol.bidding import MarketReply
from vicinal.mechanisms.proportional._protocol.market import payoff_of_bid, regret_of_bid
from vicinal.mechanisms.proportional._protocol.roots import find_decreasing_root
from vicinal.node.protocol import Heard, lockstep
from vicinal.runner._virtual.virtual_time import run_virtual
from vicinal.topologies import ScenarioError, load_scenario

LOG = "two-sided-log-15"
# The tolerance for comparing traded amounts with those of a convex solver. The solver's objective value is
# accurate to about 1e-9.
SOLVED = 1e-6


@pytest.mark.extended(but=["3-strategic"])
@pytest.mark.parametrize("answers", ["strategic", "price-taking"])
@pytest.mark.parametrize("seed", [3, 4, 6])
def test_prices_and_amounts_are_those_of_a_convex_program(answers, seed):
    found = play(LOG, [f"mechanism.answers={answers}"], seed=seed)
    amounts, price = solve_with_cvxpy(load_scenario(LOG, seed=seed), strategic=answers == "strategic")
    assert found.passed
    assert found.price[0] == pytest.approx(price, rel=SOLVED)
    assert max(abs(found.allocation[i][0] - x) for i, x in amounts.items()) < SOLVED


@pytest.mark.parametrize("dynamics", ["posting", "sequential", "damped"])
def test_all_dynamics_end_in_the_same_equilibrium(dynamics):
    changes = [f"mechanism.dynamics={dynamics}", "environment.consumers=3", "environment.suppliers=3"]
    found = play(LOG, changes, seed=3)
    assert found.passed
    assert found.allocation_error < 1e-6


def test_the_tight_instance_comes_near_the_worst_ratio(tmp_path):
    found = play(scenario(tmp_path, near_worst_case_players(3, 5)))
    assert found.passed
    assert found.ratio == pytest.approx(0.634730421, abs=1e-8)
    assert found.least_ratio == pytest.approx(0.617476626839, abs=1e-12)


def test_the_worst_ratio_is_that_of_the_program_on_a_grid():
    for suppliers, expected in ((2, 0.588727372051), (10, 0.637767398137), (10**9, 0.64)):
        assert worst_welfare_ratio(suppliers) == pytest.approx(expected, abs=1e-9)
    k, s = 1.0, np.linspace(0.01, 1, 700)[:, None]
    p = np.linspace(0, 0.99, 700)[None, :]
    sigma = s * (1 + s / k)
    o = np.minimum(sigma / np.maximum(p, 1e-12), 1.0)
    grid = ((1 - p) ** 2 + p * s - p * s / (2 * (1 + s / k))) / (o - p * o**2 / (2 * sigma))
    assert worst_welfare_ratio(2) <= grid.min() < worst_welfare_ratio(2) + 1e-5


@pytest.mark.extended("tries many random examples")
@settings(max_examples=60)
@given(
    st.lists(st.tuples(st.floats(0.5, 3), st.floats(0.5, 2)), min_size=1, max_size=6),
    st.lists(st.tuples(st.floats(0.2, 2), st.floats(1.0, 4.0)), min_size=2, max_size=6),
    st.sampled_from([1.0, 1.3, 2.0]),
)
def test_in_equilibrium_no_bid_of_anybody_pays_more(consumers, suppliers, power):
    players = _players(consumers, suppliers, power)
    nash = players.nash_equilibrium()
    total = players.market.total_bid_at(nash.price)
    for i, side in players.sides.items():
        bid = side.bid(nash.amounts[i], total)
        others = total - bid
        assert regret_of_bid(side, bid, others) <= 1e-9 * nash.price
        honest = payoff_of_bid(side, bid, others)
        # Also try a grid of bids, so that the test does not rely on the best-response formula.
        for other in np.linspace(0.0, 3.0 * total, 61):
            assert payoff_of_bid(side, float(other), others) <= honest + 1e-9 * nash.price


@pytest.mark.extended("tries many random examples")
@settings(max_examples=60)
@given(
    st.lists(st.tuples(st.floats(0.5, 3), st.floats(0.5, 2)), min_size=1, max_size=6),
    st.lists(st.tuples(st.floats(0.2, 2), st.floats(2.0, 4.0)), min_size=2, max_size=6),
)
def test_no_equilibrium_is_worse_than_the_proved_bound(consumers, suppliers):
    players = _players(consumers, suppliers, 1.0)
    assert (
        players.nash_equilibrium().welfare
        >= (worst_welfare_ratio(len(suppliers)) - 1e-9) * players.optimum().welfare
    )


def _players(consumers, suppliers, power):
    own = {
        f"c{k}": {"role": "consumer", "valuation": {"form": "log", "weight": a, "scale": b}}
        for k, (a, b) in enumerate(consumers)
    }
    own |= {
        f"s{k}": {"role": "supplier", "cost": {"form": "power", "factor": a, "exponent": e}}
        for k, (a, e) in enumerate(suppliers)
    }
    return MarketPlayers.from_game(Game({"power": power}, own, None))


@pytest.mark.extended("tries many random examples")
@settings(max_examples=200)
@given(st.floats(1e-12, 1.0), st.floats(0.2, 5.0))
def test_roots_are_exact_to_the_last_bits(x, power):
    assert find_decreasing_root(lambda y: x**power - y**power, 0.0, 1.0) == pytest.approx(
        x, rel=1e-13 * max(1, 5 / power)
    )


def test_negative_bids_and_prices_from_non_market_agents_are_rejected():
    configs = load_scenario(LOG).parts("test")
    resource, player = market_protocol(configs["market"]), market_protocol(configs["c0"])
    opening = next(resource)
    assert opening.accepts((("consumer", 2.0), (0, 2**62)), "c0")
    assert not opening.accepts((("consumer", -2.0), (0, 2**62)), "c0")
    assert not opening.accepts((("resource", 2.0), (0, 2**62)), "c0")
    introduced = {
        i: (("consumer" if i[0] == "c" else "supplier", 2.0 * (i[0] == "c")), (0, 2**62)) for i in configs
    }
    del introduced["market"]
    answer = resource.send(Heard(introduced))
    bids = resource.send(Heard(dict.fromkeys(introduced, (None, (0, 2**62)))))
    for bid, good in ((0.5, True), (0.0, True), (-0.5, False), (1, False), ("0.5", False), (2.0**81, False)):
        assert bids.accepts((bid, (0, 2**62)), "c0") is good
    next(player)
    listening = player.send(Heard({"market": (None, (0, 2**62))}))
    assert listening.accepts(answer.body, "market")
    assert not listening.accepts(answer.body, "c1")
    assert not listening.accepts((tuple(MarketReply(1.0, 10, 5, -1.0, "")), (0, 2**62)), "market")


def test_agent_cut_off_from_the_market_reports_it():
    configs = load_scenario(LOG, ["environment.suppliers=2"]).parts("test")
    del configs["s0"]
    in_neighbours = {
        i: tuple(j for j in config.in_neighbours if j in configs) for i, config in configs.items()
    }
    with pytest.raises(Exception, match="one supplier; the market needs 2"):
        lockstep.run({i: market_protocol(config) for i, config in configs.items()}, in_neighbours)


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        (["environment.suppliers=1"], r"environment.suppliers: got 1 .*; expected a whole number >= 2"),
        (["environment.consumers=0"], r"environment.consumers: got 0"),
        (["topology.links=ring"], r'topology.links: got "ring" .*; expected "hub"'),
        (["mechanism.power=0.5"], r"mechanism.power: got 0.5"),
        (["environment.resource=c0"], r'environment.resource: got "c0"'),
        (["stopping.tolerance=1e-15"], r"stopping.tolerance: got 1e-15 .*; expected at least 1e-12"),
        (
            ["mechanism.answers=price-taking", "mechanism.dynamics=damped"],
            r'mechanism.dynamics: got "damped"',
        ),
        (['environment.costs=[{form="log", weight=1, scale=1}]'], r'costs\[0\].form: got "log"'),
        (['environment.costs=[{form="power", factor=1}]'], r"costs\[0\].exponent: missing"),
        (['environment.costs=[{form="power", factor=1, exponent=0.5}]'], r"exponent: got 0.5 .* not convex"),
        (['environment.valuations=[{form="linear", slope=-1}]'], r"valuations\[0\].slope: got -1.0"),
        (['environment.valuations=[{form="linear", slope=1, scale=2}]'], r"valuations\[0\].scale: given"),
    ],
)
def test_a_mistake_is_named_by_its_key(changes, said):
    with pytest.raises(ScenarioError, match=said):
        load_scenario(LOG, changes)


def test_a_claim_that_is_not_proved_is_refused():
    from vicinal.errors import UserError

    steep = ["mechanism.guarantee=true", 'environment.costs=[{form="linear", slope=0.2}]']
    with pytest.raises(UserError, match="the cost of supplier s0 has the positive slope"):
        play(LOG, steep)
    hollow = ["mechanism.guarantee=true", 'environment.costs=[{form="power", factor=1, exponent=1.5}]']
    with pytest.raises(UserError, match="has a concave slope"):
        play(LOG, hollow)


OWN = """
class Cost:
    def __init__(self, **more): self.more = more
    def value(self, s): return {value}
    def slope(self, s): return {slope}
"""


@pytest.mark.parametrize(
    ("value", "slope", "said"),
    [
        ("s*s", "2*s", None),
        ("1 + s*s", "2*s", None),
        ("s**0.5", "0.5/(s+1e-9)**0.5", "expected a convex curve"),
        ("-s", "-1.0", "expected a strictly increasing curve"),
        ("s*s", "3*s", "expected slope.x. to be the derivative"),
        ("s*s", "2*s if s < 0.5 else float('nan')", r"slope\(0.5\) is nan; expected a finite number"),
        ("1/s", "1.0", "ZeroDivisionError"),
    ],
)
def test_custom_curve_is_validated(tmp_path, value, slope, said):
    name = f"own{abs(hash((value, slope)))}"
    (tmp_path / f"{name}.py").write_text(OWN.format(value=value, slope=slope))
    players = near_worst_case_players(2, 3)
    players["s0"] = players["s1"] = {
        "capacity": 1.0,
        "cost": {"form": f"{name}:Cost", "arguments": {"size": 1.0}},
    }
    path = scenario(tmp_path, players)
    if said is None:
        assert play(path).passed
        assert load_scenario(path).own_modules == (tmp_path / f"{name}.py",)
    else:
        with pytest.raises(ScenarioError, match=said):
            load_scenario(path)


def test_no_trade_is_an_equilibrium_where_nobody_gains_by_one(tmp_path):
    players = {"c": {"valuation": {"form": "linear", "slope": 1.0}}}
    players |= {f"s{k}": {"capacity": 1.0, "cost": {"form": "linear", "slope": 2.0}} for k in range(2)}
    found = play(scenario(tmp_path, players))
    assert found.passed
    assert [found.allocation[i] for i in players] == [[0.0]] * 3
    assert found.ratio is None


def test_resolved_scenario_round_trips(tmp_path):
    loaded = load_scenario(LOG)
    path = tmp_path / "resolved.json"
    path.write_text(json.dumps(loaded.resolved()))
    assert load_scenario(path).hash == loaded.hash


def test_market_result_is_unchanged_by_network_faults():
    loaded = load_scenario(LOG, ["faults.loss=0.2", "faults.delay=[0.0, 0.1]"])
    reports, _ = run_virtual(loaded.parts("test"), 0, faults=loaded.spec.faults)
    calm = play(LOG)
    assert {
        i: list(r["result"]["allocation"]) for i, r in reports.items() if i != "market"
    } == calm.allocation


def test_published_figures_come_from_recorded_runs(tmp_path, monkeypatch):
    from vicinal.mechanisms.proportional._experiments.reproduction import instances, reproduction

    few = [
        instances.MarketCase("worst", f"R = {r}", q, instances.worst_case_market(r, q))
        for r in (2, 10)
        for q in (10, 30)
    ]
    alone = instances.monopsony_market(5, 0.72)
    for how, rounds in (("posting", 7), ("sequential", 4), ("damped", 32)):
        few.append(instances.MarketCase("rounds", "monopsony, R=5", 0.0, alone, dynamics=how, target=rounds))
    monkeypatch.setattr(reproduction, "generate_market_cases", lambda quick: few)
    wish = ReproduceOptions(tmp_path, None, quick=False, over=None, jobs=1, quiet=True, told=print)
    found = reproduction.MarketReproduction()
    found.play(wish)
    claims, figures = found.report(tmp_path, print)
    said = {claim.claim: claim for claim in claims}
    assert said["worst ratio"].ours.startswith("0.588")
    assert said["damped"].ours == "32"
    assert {c.verdict for c in claims if c.where in ("Rounds", "Section 3", "Theorem 2")} == {"same"}
    assert [path.name for path in figures] == ["figure-competition.png"]
    assert figures[0].stat().st_size > 10_000


def test_without_gains_from_trade_every_price_between_is_an_equilibrium():
    from vicinal.mechanisms.proportional._protocol.curves import LinearCurve
    from vicinal.mechanisms.proportional._protocol.market import Consumer, MarketParameters, Supplier

    market = MarketParameters(2)
    buyer, seller = Consumer(market, LinearCurve(1.0)), Supplier(market, LinearCurve(2.0))
    for price, least in ((1.0, 0.0), (1.5, 0.0), (2.0, 0.0), (0.8, 1e-3), (2.5, 1e-3)):
        most = max(regret_of_bid(buyer, 0.0, 2 * price), regret_of_bid(seller, price, price))
        assert most == 0.0 if not least else most > least


def test_largest_deviating_bids_do_not_overflow():
    from vicinal.mechanisms.proportional._protocol.market import MAX_MONEY, MarketParameters

    assert MarketParameters(2, 10.0).price(65_536 * MAX_MONEY) < float("inf")
    assert MarketParameters(2, 10.0).price(2.0**1000) < float("inf")
    with pytest.raises(ScenarioError, match="the slope at 0 is 1e\\+30"):
        load_scenario(LOG, ['environment.valuations=[{form="log", weight=1.0, scale=1e-30}]'])
