"""Test the settlement, in which agents send their final demands and prices to determine the taxes. With
strong budget balance the taxes must sum to zero, and the allocation must not change.
"""

import itertools
import math
from functools import cache

import numpy as np
import pytest

from tests.harness.network import Network
from tests.mechanisms.network import instances
from tests.mechanisms.network.central_run import compute_final_taxes, run_centrally
from vicinal.mechanisms.network._evaluation import judge, outcome_measures
from vicinal.mechanisms.network._protocol.agent.progress import MAX_UNREFUNDED_FRACTION
from vicinal.mechanisms.network._protocol.agent.protocol import run_network_agent
from vicinal.mechanisms.network._protocol.contracts.contract import AllocationAndTax, group_quotes_by_link
from vicinal.mechanisms.network._protocol.prices import best_response
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

BUNDLED = (
    *("network-corn-5", "network-abilene-18", "network-nsfnet-24"),
    *("network-multicast-9", "network-wireless-8", "network-microgrid-7"),
)


@cache
def loaded(name, *overrides):
    return load_scenario(name, overrides)


@cache
def run_settlement(name, *overrides):
    """Run a scenario. Return the agents' tax rules, their results, and the kind of message sent in each
    round.
    """
    scenario = loaded(name, *overrides)
    parts, kinds = scenario.parts("test"), []
    ended = lockstep.run(
        {i: run_network_agent(p) for i, p in parts.items()},
        {i: p.in_neighbours for i, p in parts.items()},
        lambda round_, says: kinds.append(says[min(says)].kind),
    )
    contracts = judge.build_game_contracts(scenario.game())
    return contracts, ended.results, kinds


def imbalance(results):
    shares = {i: AllocationAndTax(r.allocation, r.tax) for i, r in results.items()}
    return outcome_measures.relative_budget_imbalance(shares, {i: r.price for i, r in results.items()})


@pytest.mark.extended(but=["network-corn-5"])
@pytest.mark.parametrize("name", BUNDLED)
def test_strongly_balanced_taxes_sum_to_zero_up_to_rounding(name):
    _, results, kinds = run_settlement(name)
    assert all(r.satisfied for r in results.values())
    assert imbalance(results) <= 1e-14
    # The run must end with exactly one exchange of final demands and prices (the settlement). One exchange
    # takes ``depth`` rounds.
    depth = next(iter(results.values())).depth
    assert kinds[-depth:] == ["settlement"] * depth
    assert kinds.count("settlement") == depth


@pytest.mark.extended(but=["network-corn-5-stopping.max_rounds=1"])
@pytest.mark.parametrize(
    ("name", "override"),
    [
        ("network-corn-5", "stopping.max_rounds=1"),
        ("network-abilene-18", "stopping.max_rounds=4"),
        ("network-multicast-9", "stopping.max_rounds=3"),
        ("network-wireless-8", "stopping.max_rounds=2"),
        ("network-corn-5", "mechanism.exchange=convergecast"),
        ("network-corn-5", "mechanism.prices=newton"),
        ("network-multicast-9", "mechanism.prices=newton"),
        ("network-microgrid-7", "mechanism.prices=newton"),
        ("network-microgrid-7", "mechanism.prices=padr"),
        ("network-microgrid-7", "stopping.rule=observed"),
    ],
)
def test_taxes_balance_with_other_rules_and_after_an_early_stop(name, override):
    assert imbalance(run_settlement(name, override)[1]) <= 1e-11


@pytest.mark.extended(but=["network-corn-5", "network-wireless-8", "network-microgrid-7"])
@pytest.mark.parametrize("name", BUNDLED)
def test_allocations_and_taxes_follow_from_the_last_quotes(name):
    contracts, results, _ = run_settlement(name)
    tables = group_quotes_by_link({i: r.quotes for i, r in results.items()})
    least = min(best_response.scaling_limits_by_link(contracts, tables).values())
    for i, c in contracts.items():
        share = c.share({n: tables[n] for n in c.channels}, c.factor(least))
        assert c.factor(least) == results[i].factor
        # Allow for rounding: the mean of a group's equal allocations may differ from them in the last bit.
        assert share.allocation == pytest.approx(results[i].allocation, rel=3e-16)
        assert share.tax == results[i].tax


@pytest.mark.parametrize("balance", ["weak", "strong"])
def test_a_settled_guess_is_the_best_answer_to_all_others(balance):
    contracts, results, _ = run_settlement("network-corn-5", f"mechanism.balance={balance}")
    tables = group_quotes_by_link({i: r.quotes for i, r in results.items()})
    factor = next(iter(results.values())).factor
    for i, r in results.items():
        y, p, rho = r.quotes["corn"]
        assert rho == (factor if balance == "strong" else 0.0)
        for other in (0.5 * rho, 1.1 * rho + 0.1):
            changed = {"corn": {**tables["corn"], i: (y, p, other)}}
            tax = contracts[i].share(changed, factor).tax
            assert tax > r.tax if balance == "strong" else tax == r.tax


def test_agent_that_misreports_its_settlement_guess_bears_the_cost():
    scenario = loaded("network-corn-5", "mechanism.zeta=1.0")
    honest = run_settlement("network-corn-5", "mechanism.zeta=1.0")[1]

    def lying(made):
        made.settlement_quotes = lambda quotes: {
            name: (9.0 * y, p, rho + 0.5) for name, (y, p, rho) in quotes.items()
        }
        return made

    configs = scenario.parts("test")
    ended = lockstep.run(
        {i: run_network_agent(p, behave=lying if i == "a2" else None) for i, p in configs.items()},
        {i: p.in_neighbours for i, p in configs.items()},
    )
    lied = ended.results
    assert {i: r.allocation for i, r in lied.items()} == {i: r.allocation for i, r in honest.items()}
    # Agent a2 tried to change its demand in the final exchange of messages. The change must be ignored.
    assert lied["a2"].quotes["corn"][0] == honest["a2"].quotes["corn"][0]
    assert lied["a2"].tax == pytest.approx(honest["a2"].tax + 0.25, abs=1e-9)
    assert all(lied[i].tax < honest[i].tax for i in lied if i != "a2")
    assert imbalance(lied) > 1e-3


def test_settled_demand_meets_linear_constraints_and_changes_no_own_tax():
    contracts, results, _ = run_settlement("network-microgrid-7")
    tables = group_quotes_by_link({i: r.quotes for i, r in results.items()})
    for i, c in contracts.items():
        assert results[i].demand == results[i].allocation
        assert results[i].factor == 1.0
        own = {n: tables[n] for n in c.channels}
        for name, row in c.rows.items():
            if i in row.coefficients:
                changed = {**own[name], i: (2.0 * own[name][i][0], *own[name][i][1:])}
                assert c.back(name, changed) == c.back(name, own[name])


def test_agents_continue_until_their_payments_balance():
    # The tolerance is so loose that the allocation meets it while some capacity is still unused. The agents
    # must not stop at that point. They would pay a penalty for the unused capacity, and this penalty is not
    # refunded.
    contracts, results, _ = run_settlement(
        "network-microgrid-7", "stopping.tolerance=0.1", "mechanism.eta=0.05", "mechanism.start=1.0"
    )
    takers = {i: create_taker(c, PriceDynamics("fast")) for i, c in contracts.items()}
    first = next(iter(results.values()))
    steps = list(itertools.islice(run_centrally(takers, first.moves), first.steps - 1))
    lost = [
        max(c.unsettled({n: step.tables[n] for n in c.channels}, step.factor) for c in contracts.values())
        for step in steps
    ]
    error = 0.1 * max(r.allocation for r in results.values())
    assert all(claim.proves_accuracy(steps[-3].gap, error) for claim in steps[-3].claims.values())
    assert lost[-3] > MAX_UNREFUNDED_FRACTION >= lost[-2]
    assert imbalance(results) <= 1e-10


def test_momentum_may_separate_group_sums_but_not_the_settled_ones():
    contracts = instances.tree()
    takers = {i: create_taker(c, PriceDynamics("fast")) for i, c in contracts.items()}
    worst = 0.0
    for step in itertools.islice(run_centrally(takers), 60):
        for name, table in step.tables.items():
            groups = contracts["a1"].groups[name].values()
            worst = max(worst, float(np.ptp([math.fsum(table[j][1] for j in k) for k in groups])))
        tables, shares = compute_final_taxes(takers, step)
        for name, table in tables.items():
            sums = [math.fsum(table[j][1] for j in k) for k in contracts["a1"].groups[name].values()]
            assert max(sums) - min(sums) <= 1e-13 * max(1.0, *sums)
        total, size = outcome_measures.tax_sums(shares)
        assert abs(total) <= 1e-12 * max(1.0, size)
    assert worst > 1e-3


def test_zero_taxes_of_equal_agents_are_not_compared_with_rounding_error():
    shares = {i: AllocationAndTax(1.0, tax) for i, tax in zip("abc", (1e-16, 1e-16, -3e-16), strict=True)}
    assert (
        outcome_measures.relative_budget_imbalance(shares, dict.fromkeys("abc", 2.0))
        <= outcome_measures.BALANCE_TOLERANCE
    )
    assert outcome_measures.relative_budget_imbalance(shares, dict.fromkeys("abc", 0.0)) == pytest.approx(0.2)
    assert (
        outcome_measures.relative_budget_imbalance(
            dict.fromkeys("abc", AllocationAndTax(0.0, 0.0)), dict.fromkeys("abc", 0.0)
        )
        == 0.0
    )


def test_a_crash_in_the_middle_of_the_settlement_changes_no_bit():
    overrides = ("topology.links=ring", "stopping.max_rounds=2")
    scenario = loaded("network-corn-5", *overrides)
    _, results, kinds = run_settlement("network-corn-5", *overrides)
    first = kinds.index("settlement")
    net = Network(scenario.parts("test"), run_network_agent, seed=3, faults={"loss": 0.1, "seed": 3})
    while net.agents["a3"].round < first + 1:
        net.advance(0.01)
    assert net.agents["a3"].round < len(kinds)
    net.kill("a3", 0.5)
    net.run()
    assert {i: agent.result for i, agent in net.agents.items()} == results
