"""Test Newton's method for link prices: its quadratic subproblem, its convergence, and the distributed
protocol.
"""

import itertools
import math

import numpy as np
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from tests.harness.network import Network
from tests.mechanisms.network import instances
from tests.mechanisms.network.capacity_in_use import CapacityMonitor
from tests.mechanisms.network.central_run import compute_final_taxes, run_centrally
from tests.mechanisms.network.test_protocol import STORM
from vicinal.mechanisms.network._evaluation import judge, outcome_measures
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program
from vicinal.mechanisms.network._evaluation.optimum import solve_welfare_program as plan
from vicinal.mechanisms.network._protocol.agent.newton_flood import flood_newton_inputs
from vicinal.mechanisms.network._protocol.agent.protocol import build_local_problem, run_network_agent
from vicinal.mechanisms.network._protocol.prices import active_set
from vicinal.mechanisms.network._protocol.prices.active_set import minimise_quadratic_dual, solve_by_cholesky
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.newton import LEAST_PART, LinkNewtonIteration, LinkSummary
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

NEWTON = "mechanism.prices=newton"


def settled(contracts, takers, rounds, tolerance=1e-6):
    optimum = plan(build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()})
    late, largest = 0, max(optimum.allocation.values())
    for k, step in enumerate(itertools.islice(run_centrally(takers), rounds)):
        off = max(abs(step.shares[i].allocation - x) for i, x in optimum.allocation.items())
        late = k + 1 if off >= tolerance * largest else late
        assert (
            outcome_measures.worst_overload(contracts, {i: x.allocation for i, x in step.shares.items()})
            == 0.0
        )
    return late


def positive(seed, n):
    rng = np.random.default_rng(seed)
    half = rng.normal(size=(n, n + 1))
    return rng, half @ half.T + 0.1 * np.eye(n)


@pytest.mark.parametrize("sets", [active_set.MAX_ACTIVE_SET_GUESSES, 0])
@settings(
    deadline=None,
    max_examples=60,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
@given(st.integers(0, 10**6), st.integers(1, 8), st.booleans())
def test_the_model_is_minimised_over_prices_that_are_not_negative(monkeypatch, sets, seed, n, equalities):
    monkeypatch.setattr(active_set, "MAX_ACTIVE_SET_GUESSES", sets)  # 0 forces the Lawson-Hanson method
    rng, hessian = positive(seed, n)
    signed = rng.random(n) < (0.4 if equalities else 0.0)
    start = rng.normal(size=n)
    start = np.where(signed, start, np.maximum(0.0, start))
    excess = rng.normal(size=n) * 2.0
    point, lower = minimise_quadratic_dual(hessian.tolist(), excess.tolist(), start.tolist(), signed.tolist())
    point, d = np.array(point), np.array(point) - start
    slope, tiny = hessian @ d - excess, 1e-8 * (1.0 + abs(excess).max()) * (1.0 + abs(np.array(point)).max())
    assert point[~signed].min(initial=0.0) >= 0.0
    assert slope[~signed].min(initial=0.0) >= -tiny  # raising a price cannot lower the objective
    assert abs(slope[signed]).max(initial=0.0) <= tiny  # the gradient is 0 for unconstrained prices
    assert abs(slope[~signed] @ point[~signed]) <= tiny
    assert lower == pytest.approx(excess @ d - 0.5 * d @ hessian @ d, abs=1e-9)
    assert lower >= -1e-12


@settings(deadline=None, max_examples=30)
@given(st.integers(0, 10**6), st.integers(1, 8))
def test_linear_systems_are_solved(seed, n):
    rng, matrix = positive(seed, n)
    right = rng.normal(size=n)
    assert matrix @ solve_by_cholesky(matrix.tolist(), right.tolist()) == pytest.approx(
        right, rel=1e-8, abs=1e-8
    )


def summary(price, value, excess=1.0):
    return {"l": LinkSummary(price, excess, value, {"l": (1.0, 0.5)})}


def test_point_that_does_not_lower_the_dual_is_rejected():
    path = LinkNewtonIteration()
    first = path.choose_next_prices(summary(1.0, 10.0))["l"]
    assert first == pytest.approx(1.0 + 1.0 / (1.0 + 0.5 * LEAST_PART))
    tried = [path.choose_next_prices(summary(first, 11.0))["l"] for _ in range(6)]
    # After a Newton step is rejected, the next one must be shorter. The solver first achieves this by raising
    # its estimate of how strongly agents react to prices when their demand is at a bound. After further
    # rejections the solver doubles the Hessian, which halves the step.
    assert all(1.0 < b < a for a, b in itertools.pairwise([first, *tried]))
    assert tried[-1] - 1.0 == pytest.approx(0.5 * (tried[-2] - 1.0), rel=1e-6)
    # A price that lowers the dual function is accepted, and the next step starts from it.
    assert path.choose_next_prices(summary(tried[-1], 9.0))["l"] > tried[-1]


def test_restored_path_continues_bit_for_bit():
    one, two = LinkNewtonIteration(), LinkNewtonIteration()
    one.choose_next_prices(summary(1.0, 10.0))
    one.choose_next_prices(summary(1.5, 12.0))
    two.restore(one.state())
    for value in (9.9, 9.8, 9.8):
        assert one.choose_next_prices(summary(1.2, value)) == two.choose_next_prices(summary(1.2, value))


@pytest.mark.extended(but=["1"])
@pytest.mark.parametrize("seed", [1, 2, 3, 4, 7, 8, 11, 12, 14, 16, 17, 18])
def test_random_networks_are_settled_in_twenty_moves(seed):
    contracts = instances.random_unicast(seed)
    assert settled(contracts, instances.newton_takers(contracts), 40) <= 20


# The thesis assumes (A2) that all optimal amounts lie strictly between their bounds. These are the seeds
# below 60 that generate such a problem.
INNER = (4, 6, 11, 12, 16, 19, 21, 22, 23, 24, 38, 41, 42, 47, 48, 49, 51, 56, 57)


@pytest.mark.extended(but=["11"])
@pytest.mark.parametrize("seed", INNER)
def test_random_linear_constraints_with_groups_are_settled_in_twenty_moves(seed):
    contracts = instances.random_linear(seed)
    optimum = plan(build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()})
    assert all(c.lowest < optimum.allocation[i] < c.highest for i, c in contracts.items())
    assert settled(contracts, instances.newton_takers(contracts), 40) <= 20


@pytest.mark.parametrize("kind", ["corn", "line", "five", "local_goods"])
def test_the_dual_of_the_kept_points_falls_and_bounds_the_welfare(kind):
    contracts = getattr(instances, kind)()
    optimum = plan(build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()})
    takers, kept = instances.newton_takers(contracts), []
    # Each agent measures its surplus relative to the utility of its minimum demand (0 in unicast). Add those
    # utilities back, so that the dual value can be compared with the welfare.
    least = math.fsum(c.valuation.value(c.lowest) for c in contracts.values())
    for step in itertools.islice(run_centrally(takers), 15):
        path = takers["a1"]._path
        kept.append(least + path.dual_value(path._kept))
        assert kept[-1] >= optimum.welfare - 1e-12
        welfare = math.fsum(c.valuation.value(step.shares[i].allocation) for i, c in contracts.items())
        # The welfare loss may slightly exceed the duality gap, because agents shrink their allocations by a
        # relative 1e-12 to stay within capacity.
        assert optimum.welfare - welfare <= step.gap + 2e-12 * optimum.welfare
    assert all(b <= a + 1e-13 * abs(a) for a, b in itertools.pairwise(kept))
    assert kept[-1] == pytest.approx(optimum.welfare, rel=1e-9)


@pytest.mark.extended(but=["network-corn-5"])
@pytest.mark.parametrize(
    "name", ["network-corn-5", "network-abilene-18", "network-wireless-8", "network-microgrid-7"]
)
def test_agents_match_sequential_play_bit_for_bit_and_certify_the_result(name):
    scenario = load_scenario(name, [NEWTON, "mechanism.start=1.0"])
    configs = scenario.parts("test")
    ended = lockstep.run(
        {i: run_network_agent(p) for i, p in configs.items()},
        {i: p.in_neighbours for i, p in configs.items()},
    )
    first = next(iter(ended.results.values()))
    contracts = judge.build_game_contracts(scenario.game())
    assert first.satisfied
    assert first.moves == 1
    takers = instances.newton_takers(contracts)
    *_, step, _ = itertools.islice(run_centrally(takers), first.steps - 1)
    _, shares = compute_final_taxes(takers, step)
    optimum = plan(build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()})
    tolerance = scenario.rules["stopping"]["tolerance"] * max(optimum.allocation.values())
    for i, result in ended.results.items():
        assert (result.allocation, result.tax) == (step.shares[i].allocation, shares[i].tax)
        assert abs(result.allocation - optimum.allocation[i]) <= tolerance


@pytest.mark.extended(but=["network-microgrid-7"])
@pytest.mark.parametrize("name", ["network-nsfnet-24", "network-microgrid-7"])
def test_agent_resumed_from_a_snapshot_follows_the_same_path(name):
    chosen = [NEWTON, "stopping.max_rounds=7", "stopping.tolerance=1e-14"]
    configs = load_scenario(name, chosen).parts("test")
    protocols, saved = {i: run_network_agent(p) for i, p in configs.items()}, []

    def observe(round_, says):
        if all(p.gi_yieldfrom is None for p in protocols.values()):
            saved.append({i: s.snapshot for i, s in says.items()})

    in_neighbours = {i: p.in_neighbours for i, p in configs.items()}
    ended = lockstep.run(protocols, in_neighbours, observe)
    resumed = lockstep.run({i: run_network_agent(p, saved[3][i]) for i, p in configs.items()}, in_neighbours)
    assert resumed.results == ended.results


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("name", "victim"), [("network-corn-5", "a2"), ("network-microgrid-7", "bakery")])
def test_newton_path_survives_faults_without_exceeding_a_capacity(name, victim):
    parts, made = load_scenario(name, [NEWTON, "topology.links=ring"]).parts("test"), []
    ledger = CapacityMonitor(
        {i: build_local_problem(p).contract for i, p in parts.items()}, lambda: made[0].agents if made else {}
    )
    net = Network(parts, ledger.monitored_protocol, seed=3, faults={**STORM, "seed": 3})
    made.append(net)
    net.advance(1.5)
    net.kill(victim, 0.4)
    net.run()
    net.assert_equals_lockstep()
    assert ledger.over == 0


GOOD = (1.0, -2.0, 3.0, (("l", 1.0, 0.0), ("m", 0.0, -2.0)), False)


@pytest.mark.parametrize(
    ("body", "good"),
    [
        (((1.0, 2.0), ()), True),
        (((1.0, 2.0), (("l", GOOD),)), True),
        (((1.0,), ()), False),  # a number is missing
        # An int is not accepted in place of a float.
        (((1.0, 2), ()), False),
        # The Hessian entries sent for link "n" must not refer to links whose names sort before "n".
        (((1.0, 2.0), (("n", GOOD),)), False),
        (((1.0, 2.0), (("l", GOOD[:3]),)), False),
        # An inequality constraint must not have a negative price.
        (((1.0, 2.0), (("l", (-1.0, *GOOD[1:])),)), False),
        # An equality constraint may have a negative price.
        (((1.0, 2.0), (("l", (-1.0, *GOOD[1:4], True)),)), True),
        (((1.0, 2.0), (("l", (*GOOD[:4], 0.0)),)), False),
        # A diagonal entry of the Hessian must not be negative.
        (((1.0, 2.0), (("l", (*GOOD[:3], (("l", -1.0, 0.0),), False)),)), False),
        # The Hessian's diagonal entry for link "l" is missing.
        (((1.0, 2.0), (("l", (*GOOD[:3], (("m", 1.0, 0.0),), False)),)), False),
        (((1.0, 2.0), (("", GOOD),)), False),
        ((1.0, 2.0), False),
        (7, False),
    ],
)
def test_malformed_summaries_are_not_accepted(body, good):
    say = next(flood_newton_inputs((1.0, 2.0), {}, 3, LinkSummary.accepts))
    assert say.accepts(body, "b") is good


@pytest.mark.parametrize("kind", ["corn", "five"])
def test_newton_needs_routes(kind):
    with pytest.raises(ValueError, match="agent a1: Newton's prices need the members' routes"):
        create_taker(getattr(instances, kind)()["a1"], PriceDynamics("newton"))
