"""Test that each agent's allocation and tax rule (its contract) can be rebuilt centrally from a scenario.
Also test the numerical search for profitable deviations.
"""

import numpy as np
import pytest

from vicinal.mechanisms.goods._evaluation.checking.deviation_search import (
    DeviationSearch,
    find_best_deviation,
)
from vicinal.mechanisms.goods._evaluation.checking.rebuilt_contracts import rebuild_contracts
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem
from vicinal.topologies import load_scenario

CASES = {
    "private": ("ring-12", ()),
    "directed": ("directed-8", ()),
    "goods that interact": ("bundles-12", ()),
    "public": ("public-tree-31", ("topology.agents=7",)),
    "anchored": ("summary-tree-31", ("topology.agents=7",)),
    "plain": ("summary-tree-31", ("topology.agents=7", "mechanism.variant=plain")),
    "public summary": ("summary-public-63", ("topology.agents=9",)),
}


@pytest.fixture(params=CASES)
def case(request):
    name, overrides = CASES[request.param]
    loaded = load_scenario(name, list(overrides))
    rebuilt = rebuild_contracts(loaded.game())
    optimum = build_welfare_problem(loaded.rules, loaded.private).optimum()
    return rebuilt, rebuilt.nash(optimum), optimum


def test_the_nash_message_is_everybodys_best_response_and_gives_the_optimum(case):
    rebuilt, nash, optimum = case
    for agent, contract in rebuilt.contracts.items():
        view = rebuilt.view(agent, nash)
        assert np.abs(contract.best_response(view) - nash[agent]).max() <= 1e-9 * rebuilt.size(nash)
        outcome = contract.outcome(nash[agent], view)
        assert outcome.allocation == pytest.approx(optimum.allocation[agent], abs=1e-8)
        assert outcome.price == pytest.approx(optimum.prices[agent], abs=1e-8)


@pytest.mark.extended(but=["anchored", "plain"])
def test_the_search_alone_comes_near_to_the_best_response(case):
    """Test that the numerical search for an agent's best response nearly reaches the optimal payoff. The
    search starts from a demand that is not optimal, and it does not use the closed-form solution.
    """
    rebuilt, nash, _ = case
    agent = sorted(nash)[1]
    contract, view = rebuilt.contracts[agent], rebuilt.view(agent, nash)
    looking = DeviationSearch(contract, view, [1])
    wrong = nash[agent].copy()
    wrong[0] += 0.5
    best, start = looking.payoff(nash[agent]), looking.payoff(wrong)
    reached, _ = looking.improve_by_line_searches(wrong)
    assert start < best
    assert best - reached <= 0.02 * (best - start)
    assert reached <= best + 1e-9 * max(1.0, abs(best))


@pytest.mark.extended(but=["anchored", "plain"])
def test_search_gain_is_at_least_the_best_response_and_zero_at_the_nash_message(case):
    rebuilt, nash, _ = case
    agent = sorted(nash)[0]
    contract, view = rebuilt.contracts[agent], rebuilt.view(agent, nash)
    near = [nash[j] for j in rebuilt.in_neighbours[agent]]
    found = find_best_deviation(contract, view, nash[agent], near, [0], search=True)
    has = DeviationSearch(contract, view, [0]).payoff(nash[agent])
    assert -1e-12 <= (found.payoff - has) / found.scale <= 1e-9
    assert found.tried > 50
