"""Test that agents playing best responses in a network mechanism respect all capacities but do not
converge.
"""

import itertools
import math

import pytest

from tests.harness.network import Network
from tests.mechanisms.network import instances
from tests.mechanisms.network.capacity_in_use import CapacityMonitor
from tests.mechanisms.network.central_run import compute_final_taxes, run_centrally
from tests.mechanisms.network.profiles import largest_public_good_mismatch, one_shot_regrets
from tests.mechanisms.network.test_protocol import STORM
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._protocol.agent.protocol import build_local_problem, run_network_agent
from vicinal.mechanisms.network._protocol.contracts.contract import NO_LIMIT
from vicinal.mechanisms.network._protocol.contracts.multicast import Q1
from vicinal.mechanisms.network._protocol.prices import best_response
from vicinal.mechanisms.network._protocol.prices.best_responder import MAX_PRICE
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

STRATEGIC = PriceDynamics("strategic", start=1.2)


def responders(contracts, dynamics=STRATEGIC):
    return {i: create_taker(c, dynamics) for i, c in contracts.items()}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", ["network-corn-5", "network-multicast-9", "network-microgrid-7"])
def test_agents_respond_as_in_sequential_play_bit_for_bit(name):
    chosen = ["mechanism.prices=strategic", "mechanism.start=1.2", "stopping.max_rounds=9"]
    configs = load_scenario(name, chosen).parts("test")
    ended = lockstep.run(
        {i: run_network_agent(p) for i, p in configs.items()},
        {i: p.in_neighbours for i, p in configs.items()},
    )
    contracts = {i: build_local_problem(p).contract for i, p in configs.items()}
    players = responders(contracts)
    *_, step = itertools.islice(run_centrally(players), 8)
    _, shares = compute_final_taxes(players, step)
    assert {r.steps for r in ended.results.values()} == {9}
    for i, result in ended.results.items():
        assert (result.allocation, result.tax) == (step.shares[i].allocation, shares[i].tax)


def without_tail(entry):
    return entry[:-2]


@pytest.mark.parametrize("kind", ["corn", "tree", "local_goods"])
def test_every_message_is_the_best_response_to_the_last_tables(kind):
    contracts = getattr(instances, kind)()
    one, two = itertools.islice(run_centrally(responders(contracts)), 2)
    every = best_response.scaling_limits_by_link(contracts, one.tables)
    for i, c in contracts.items():
        own = {name: one.tables[name] for name in c.channels}
        # Work out what the agent knows about links that it does not use. All demands are scaled by one common
        # factor, and each link sets an upper limit on it. Agents learn only the smallest limit. If that is
        # below the limits of the agent's own links, it must come from another link.
        mine = min(every[name] for name in c.channels if name in every)
        rest = least if (least := min(every.values())) < mine else NO_LIMIT
        best = best_response.search_best_response(c, own, rest, best_response.MAX_DEMAND_MULTIPLE * c.highest)
        assert {n: without_tail(two.tables[n][i]) for n in c.channels} == best.quotes


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("start", [0.3, 1.2, 4.0])
def test_best_responses_stay_away_from_the_optimum_and_regret_does_not_vanish(start):
    contracts = instances.corn()
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    steps = list(
        itertools.islice(run_centrally(responders(contracts, PriceDynamics("strategic", start=start))), 40)
    )
    largest = max(optimum.allocation.values())
    for step in steps[-20:]:
        off = max(abs(step.shares[i].allocation - x) for i, x in optimum.allocation.items())
        assert off > 0.1 * largest
    assert max(one_shot_regrets(contracts, steps[-1].tables).values()) > 1e-2


def distances(contracts, steps):
    """Return each step's allocation error, relative to the largest optimal share. Also assert that every step
    is feasible.
    """
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    found = []
    for step in steps:
        x = {i: share.allocation for i, share in step.shares.items()}
        assert outcome_measures.worst_overload(contracts, x) == 0.0
        assert largest_public_good_mismatch(contracts, x) == 0.0
        off = max(abs(x[i] - best) for i, best in optimum.allocation.items())
        found.append(off / max(optimum.allocation.values()))
    return found


def group_price(step, contracts, name):
    """Return a link's price: the largest total that the receivers of any one multicast group quote for it."""
    members = next(iter(contracts.values())).groups[name].values()
    return max(math.fsum(step.tables[name][j][Q1] for j in group) for group in members)


def test_two_members_of_a_group_close_the_gap_of_its_price_twice():
    # Simultaneous best responses overshoot, because each member of a multicast group corrects the group's
    # whole price error. On link l1, the groups {a1, a2}, {a3, a4} and {a5} quote total prices of 3, 2 and 1.
    # The first group should match the others' mean of 1.5. Both its members lower their quotes by 1.5, so its
    # total falls to 0. In general, G members multiply the error by 1 - G, ignoring the small tax terms for
    # unused capacity.
    contracts = instances.tree(eta=1e-9, xi=1e-9)
    said = {"a1": 1.5, "a2": 1.5, "a3": 1.0, "a4": 1.0, "a5": 1.0}
    tables = {
        name: {i: (0.4, said[i], said[i], 1.0) for i in link.members}
        for name, link in contracts["a1"].links.items()
    }
    own = (
        contracts["a1"].reply(0.4, tables, 0.5)["l1"][Q1] + contracts["a2"].reply(0.4, tables, 0.5)["l1"][Q1]
    )
    assert own - 1.5 == pytest.approx((1 - 2) * (3.0 - 1.5), abs=1e-6)


@pytest.mark.extended("takes over a quarter of a second")
def test_full_best_responses_make_multicast_prices_diverge_and_quarter_steps_leave_them_stuck():
    contracts = instances.tree()
    steps = list(
        itertools.islice(run_centrally(responders(contracts, PriceDynamics("strategic", start=2.0))), 170)
    )
    assert min(distances(contracts, steps)) > 0.1
    assert group_price(steps[-1], contracts, "l2") > 1e34
    every = [q for step in steps for table in step.tables.values() for entry in table.values() for q in entry]
    assert max(every) <= MAX_PRICE  # diverging prices are capped
    damped = PriceDynamics("strategic", start=2.0, kappa=0.25)
    steps = list(itertools.islice(run_centrally(responders(contracts, damped)), 120))
    assert min(distances(contracts, steps)) > 0.1
    assert max(group_price(step, contracts, "l2") for step in steps) < 4.0


def test_linear_prices_that_start_too_low_are_never_raised():
    contracts = instances.five()
    steps = list(
        itertools.islice(run_centrally(responders(contracts, PriceDynamics("strategic", start=1.0))), 40)
    )
    assert {entry[1] for entry in steps[-1].tables["row"].values()} == {1.0}  # the optimal price is 1.599
    assert max(entry[0] for entry in steps[-1].tables["row"].values()) > 1e3 * 4.0
    errors = distances(contracts, steps)
    assert min(errors[5:]) > 0.3
    assert errors[-1] == pytest.approx(errors[10], rel=1e-3)


@pytest.mark.extended("takes over a quarter of a second")
def test_linear_prices_that_start_too_high_creep_down():
    contracts = instances.five()
    steps = list(
        itertools.islice(run_centrally(responders(contracts, PriceDynamics("strategic", start=6.0))), 120)
    )
    prices = [max(entry[1] for entry in step.tables["row"].values()) for step in steps]
    assert all(b <= a for a, b in itertools.pairwise(prices))
    assert 1.599 < prices[-1] < 1.7
    # Convergence is slow, because each decrease of the price is proportional to the square of the unused
    # capacity.
    assert max(distances(contracts, steps)[80:]) > 1e-2


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("start", [0.3, 1.2, 4.0])
def test_with_a_public_good_best_responses_stay_away_from_the_optimum(start):
    contracts = instances.local_goods()
    steps = itertools.islice(
        run_centrally(responders(contracts, PriceDynamics("strategic", start=start))), 30
    )
    assert min(distances(contracts, steps)[10:]) > 0.1


@pytest.mark.extended(but=["corn"])
@pytest.mark.parametrize("kind", ["corn", "line", "tree", "five", "local_goods"])
def test_gap_of_strategic_play_bounds_the_welfare_loss(kind):
    contracts = getattr(instances, kind)()
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    for step in itertools.islice(run_centrally(responders(contracts)), 12):
        welfare = sum(c.valuation.value(step.shares[i].allocation) for i, c in contracts.items())
        assert optimum.welfare - welfare <= step.gap + 1e-12 * max(1.0, step.gap)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("name", ["network-multicast-9", "network-microgrid-7"])
def test_usage_respects_capacities_although_best_responses_do_not_converge(name):
    chosen = ["mechanism.prices=strategic", "mechanism.start=1.2", "stopping.max_rounds=8"]
    parts, made = load_scenario(name, chosen).parts("test"), []
    contracts = {i: build_local_problem(p).contract for i, p in parts.items()}
    ledger = CapacityMonitor(contracts, lambda: made[0].agents if made else {})
    net = Network(parts, ledger.monitored_protocol, seed=2, faults={**STORM, "seed": 2})
    made.append(net)
    net.advance(1.0)
    net.kill(min(parts), 0.4)
    net.run()
    net.assert_equals_lockstep()
    assert ledger.changes > 10 * len(parts)
    assert ledger.over == 0


@pytest.mark.extended(but=["tree"])
@pytest.mark.parametrize("kind", ["line", "tree", "local_goods"])
def test_restored_responder_sends_the_same_message(kind):
    contracts = getattr(instances, kind)()
    players = responders(contracts)
    next(itertools.islice(run_centrally(players), 4, None))
    again = responders(contracts)
    for i, player in players.items():
        again[i].restore(player.state())
        assert again[i].announce(1.0) == player.announce(1.0)
