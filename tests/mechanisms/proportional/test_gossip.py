"""Test the market in which no single agent collects the bids, and players sum them among themselves."""

import pytest

from tests.mechanisms.proportional.markets import play, solve_with_cvxpy
from vicinal.mechanisms.proportional._protocol.gossip import run_gossip_player
from vicinal.node.protocol import lockstep
from vicinal.topologies import ScenarioError, load_scenario

GOSSIP = "two-sided-gossip-12"


@pytest.mark.extended(but=["tree"])
@pytest.mark.parametrize("sums", ["gossip", "tree"])
def test_players_alone_find_the_equilibrium_of_a_convex_program(sums):
    found = play(GOSSIP, [f"mechanism.sums={sums}"], seed=3)
    amounts, price = solve_with_cvxpy(load_scenario(GOSSIP, seed=3), strategic=True)
    assert found.passed
    assert found.price[0] == pytest.approx(price, rel=1e-6)
    assert max(abs(found.allocation[i][0] - x) for i, x in amounts.items()) < 1e-6


@pytest.mark.extended(but=["tree"])
@pytest.mark.parametrize("sums", ["gossip", "tree"])
def test_everybody_holds_the_same_bits_of_the_price(sums):
    configs = load_scenario(GOSSIP, [f"mechanism.sums={sums}", "stopping.tolerance=1e-3"]).parts("test")
    ended = lockstep.run(
        {i: run_gossip_player(config) for i, config in configs.items()},
        {i: p.in_neighbours for i, p in configs.items()},
    )
    assert len({result.total.hex() for result in ended.results.values()}) == 1


def test_best_responses_find_the_equilibrium_without_posted_prices():
    changes = ["mechanism.sums=tree", "mechanism.dynamics=damped", "stopping.tolerance=1e-4"]
    assert play(GOSSIP, changes).passed


def test_players_need_their_own_graph():
    with pytest.raises(ScenarioError, match=r'the resource agent "market" .*; expected players only'):
        load_scenario(GOSSIP, ['topology={links="hub"}'])
    with pytest.raises(
        ScenarioError, match=r"8 consumers and 4 suppliers; expected as many as .* players, 14"
    ):
        load_scenario(GOSSIP, ["topology.agents=14"])
    with pytest.raises(ScenarioError, match='expected links = "hub"'):
        load_scenario(GOSSIP, ['mechanism={name="proportional"}'])
