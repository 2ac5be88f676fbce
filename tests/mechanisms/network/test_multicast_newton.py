"""Test Newton's method for multicast prices: its quadratic subproblem, its convergence, and the distributed
protocol.
"""

import itertools
import math

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.harness.network import Network
from tests.mechanisms.network import instances
from tests.mechanisms.network.capacity_in_use import CapacityMonitor
from tests.mechanisms.network.central_run import compute_final_taxes, run_centrally
from tests.mechanisms.network.test_protocol import STORM
from vicinal.mechanisms.network._evaluation import judge, outcome_measures
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._protocol.agent.newton_flood import flood_newton_inputs
from vicinal.mechanisms.network._protocol.agent.protocol import build_local_problem, run_network_agent
from vicinal.mechanisms.network._protocol.prices import multicast_newton
from vicinal.mechanisms.network._protocol.prices.active_set import solve_by_full_pivoting
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.interior_point import ValueCurvature
from vicinal.mechanisms.network._protocol.prices.multicast_model import MulticastLink, minimise_multicast_dual
from vicinal.mechanisms.network._protocol.prices.multicast_newton import MulticastLinkReport
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

NEWTON = "mechanism.prices=newton"


def model(seed):
    """Sample the quadratic subproblem of a Newton step. The receivers' price sensitivities span five orders
    of magnitude, and each link has at least two multicast groups.
    """
    rng = np.random.default_rng(seed)
    n, m = int(rng.integers(3, 9)), int(rng.integers(1, 5))
    names = [f"m{k}" for k in range(n)]
    bends = {
        i: ValueCurvature(
            float(rng.uniform(0, 4)),
            float(rng.choice([0.0, rng.uniform(0, 3)])),
            float(10 ** rng.uniform(-3, 2)),
        )
        for i in names
    }
    links = {}
    for q in range(m):
        on = [i for i in names if q == 0 or rng.random() < 0.6] or names
        groups = {}
        for k, i in enumerate(on if len(on) > 1 else names):
            groups.setdefault(f"g{k % 3}", {})[i] = float(rng.uniform(0.5, 2.0))
        links[f"l{q}"] = MulticastLink(float(rng.uniform(0.5, 5.0)), groups)
    return bends, links


@pytest.fixture
def once(monkeypatch):
    """Speed up a test by caching the solver of Newton's quadratic subproblem. All agents solve the same
    subproblem.
    """
    known = {}

    def minimised(bends, links):
        key = repr((bends, links))
        if key not in known:
            known[key] = minimise_multicast_dual(bends, links)
        return known[key]

    monkeypatch.setattr(multicast_newton, "minimise_multicast_dual", minimised)


@pytest.mark.extended("tries many random examples")
@settings(deadline=None, max_examples=60)
@given(st.integers(0, 10**6))
def test_the_model_is_minimised_over_prices_whose_groups_have_one_sum(seed):
    bends, links = model(seed)
    mu = minimise_multicast_dual(bends, links)
    amounts = {}
    for i, b in bends.items():
        paid = sum(
            members[i] * mu[n][i] for n, c in links.items() for members in c.groups.values() if i in members
        )
        amounts[i] = b.demand - b.spread * (paid - b.price)
    # The demands at these prices must satisfy the KKT conditions of the primal problem.
    for name, link in links.items():
        tops = {k: max(a * amounts[i] for i, a in members.items()) for k, members in link.groups.items()}
        tiny = 1e-6 * (1.0 + max(abs(x) for x in amounts.values()))
        sums = [sum(mu[name][i] for i in members) for members in link.groups.values()]
        assert min(mu[name].values()) >= 0.0
        assert max(sums) - min(sums) <= 1e-12 * max(1.0, *sums)
        assert sum(tops.values()) <= link.amount + tiny
        if max(sums) > 1e-6:
            assert sum(tops.values()) >= link.amount - tiny
        for k, members in link.groups.items():
            assert all(a * amounts[i] >= tops[k] - tiny for i, a in members.items() if mu[name][i] > 1e-6)


@settings(deadline=None, max_examples=40)
@given(st.integers(0, 10**6), st.integers(1, 9))
def test_linearly_dependent_equations_are_solved(seed, n):
    rng = np.random.default_rng(seed)
    rank = int(rng.integers(1, n + 1))
    matrix = rng.normal(size=(n, rank)) @ rng.normal(size=(rank, n))
    right = matrix @ rng.normal(size=n)
    x = solve_by_full_pivoting(matrix.tolist(), right.tolist())
    assert matrix @ x == pytest.approx(right, abs=1e-6)


# The thesis assumes (A4) that at least two multicast groups use every link at the optimum. These are the
# seeds below 30 that generate such a network.
USED = (0, 3, 7, 12, 15, 20, 26, 29)


@pytest.mark.extended(but=["20"])
@pytest.mark.parametrize("seed", USED)
def test_random_multicast_networks_are_settled_in_fifteen_moves(once, seed):
    contracts = instances.random_multicast(seed)
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    assert outcome_measures.uncontested_links(contracts, optimum.allocation, 1e-7) == []
    takers = {i: create_taker(c, PriceDynamics("newton")) for i, c in contracts.items()}
    *_, step = itertools.islice(run_centrally(takers), 16)
    shares = {i: share.allocation for i, share in step.shares.items()}
    off = max(abs(shares[i] - x) for i, x in optimum.allocation.items())
    assert off <= 1e-6 * max(optimum.allocation.values())
    assert outcome_measures.worst_overload(contracts, shares) == 0.0


def test_dual_at_accepted_points_falls_to_the_welfare_and_gaps_bound_the_loss():
    contracts = instances.tree()
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    takers, kept = {i: create_taker(c, PriceDynamics("newton")) for i, c in contracts.items()}, []
    for step in itertools.islice(run_centrally(takers), 12):
        path = takers["a1"]._path
        kept.append(path.dual_value(path._kept))
        assert kept[-1] >= optimum.welfare - 1e-12
        welfare = math.fsum(c.valuation.value(step.shares[i].allocation) for i, c in contracts.items())
        assert optimum.welfare - welfare <= step.gap + 2e-12 * optimum.welfare
        for name, groups in contracts["a1"].groups.items():
            sums = [math.fsum(step.tables[name][i][1] for i in members) for members in groups.values()]
            assert max(sums) - min(sums) <= 1e-13 * max(1.0, *sums)
    assert all(b <= a + 1e-13 * abs(a) for a, b in itertools.pairwise(kept))
    assert kept[-1] == pytest.approx(optimum.welfare, rel=1e-12)
    assert step.residual <= 1e-9


@pytest.mark.extended("takes over a quarter of a second")
def test_agents_match_sequential_play_bit_for_bit_and_certify_the_result():
    scenario = load_scenario("network-multicast-9", [NEWTON, "mechanism.start=1.0"])
    configs = scenario.parts("test")
    ended = lockstep.run(
        {i: run_network_agent(p) for i, p in configs.items()},
        {i: p.in_neighbours for i, p in configs.items()},
    )
    contracts = judge.build_game_contracts(scenario.game())
    first = next(iter(ended.results.values()))
    assert first.satisfied
    assert first.steps <= 12
    takers = {i: create_taker(c, PriceDynamics("newton")) for i, c in contracts.items()}
    *_, step, _ = itertools.islice(run_centrally(takers), first.steps - 1)
    _, shares = compute_final_taxes(takers, step)
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    tolerance = scenario.rules["stopping"]["tolerance"] * max(optimum.allocation.values())
    for i, result in ended.results.items():
        assert (result.allocation, result.tax) == (step.shares[i].allocation, shares[i].tax)
        assert abs(result.allocation - optimum.allocation[i]) <= tolerance


def test_restored_receiver_continues_bit_for_bit():
    contracts = instances.tree()
    takers = {i: create_taker(c, PriceDynamics("newton")) for i, c in contracts.items()}
    next(itertools.islice(run_centrally(takers), 3, None))
    again = {i: create_taker(c, PriceDynamics("newton")) for i, c in contracts.items()}
    for i, player in takers.items():
        again[i].restore(player.state())
    for one, two in itertools.islice(zip(run_centrally(takers), run_centrally(again), strict=True), 3):
        assert one.tables == two.tables


@pytest.mark.extended("takes over a quarter of a second")
def test_newton_path_survives_faults_without_exceeding_a_capacity(once):
    chosen = [NEWTON, "topology.links=ring", "stopping.max_rounds=6"]
    parts, made = load_scenario("network-multicast-9", chosen).parts("test"), []
    ledger = CapacityMonitor(
        {i: build_local_problem(p).contract for i, p in parts.items()}, lambda: made[0].agents if made else {}
    )
    net = Network(parts, ledger.monitored_protocol, seed=3, faults={**STORM, "seed": 3})
    made.append(net)
    net.advance(1.5)
    net.kill("film-1", 0.4)
    net.run()
    net.assert_equals_lockstep()
    assert ledger.over == 0


ONE, TWO = ("g", 1.0, 0.5, 2.0, 0.0, 1.0, 3.0), ("h", 1.0, 0.5, 2.0, 1.0, 1.0, 0.0)
GOOD = (4.0, (("a", ONE), ("b", TWO)))


@pytest.mark.parametrize(
    ("report", "good"),
    [
        (GOOD, True),
        ((0.0, GOOD[1]), False),  # no capacity
        ((math.inf, GOOD[1]), False),
        ((4, GOOD[1]), False),  # an int instead of a float
        ((4.0, GOOD[1][:1]), False),  # one group alone
        ((4.0, (("a", ONE), ("a", TWO))), False),  # one receiver twice
        ((4.0, (("a", ONE), (7, TWO))), False),
        ((4.0, (("a", ONE), ("b", TWO[:6]))), False),
        ((4.0, (("a", ONE), ("b", (*TWO[:5], 0.0, TWO[6])))), False),  # an inverse curvature of 0
        # The flag for a demand at its bound must be 0 or 1.
        ((4.0, (("a", ONE), ("b", (*TWO[:4], 0.5, *TWO[5:])))), False),
        ((4.0, (("a", ONE), ("b", (TWO[0], 0.0, *TWO[2:])))), False),  # a coefficient of 0
        ((4.0, (("a", ONE), ("b", (*TWO[:2], -0.5, *TWO[3:])))), False),  # a negative price
        ((4.0, (("a", ONE), ("b", (*TWO[:6], math.nan)))), False),
        (GOOD[:1], False),
        (7, False),
    ],
)
def test_malformed_reports_are_not_accepted(report, good):
    say = next(flood_newton_inputs((1.0,), {}, 3, MulticastLinkReport.accepts))
    assert say.accepts(((1.0,), (("l", report),)), "b") is good
