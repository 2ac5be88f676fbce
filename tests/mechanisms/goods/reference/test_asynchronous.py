"""Tests that asynchronous play reaches the same equilibrium despite delays, loss, and slow or
paused agents.
"""

import networkx as nx
import numpy as np
import pytest

from tests.mechanisms.goods.reference import game
from tests.mechanisms.goods.reference.asynchronous import FaultModel, ticks
from tests.mechanisms.goods.reference.literal_summary import (
    AnchoredPrivate,
    AnchoredPublic,
    Summary,
)
from tests.mechanisms.goods.reference.literal_table import Private, Public
from tests.mechanisms.goods.reference.model import (
    Net,
    Tree,
    private_optimum,
    public_optimum,
    random_tree,
    strong_digraph,
    thesis,
)

C = np.array([5.0])
STORM = FaultModel(acts=0.5, delay=20, loss=0.3)
WORSE = FaultModel(delay=20, loss=0.3, slow=3, down=(5, 20, 220))


def table(kind: str):
    net, v = Net(strong_digraph(8, 0.1, 0)), thesis(8, 0)
    if kind == "private":
        mechanism = Private(net, v, 0.999, 1.02 * 8 * float((1 / v.curvature[0]).max()) / 2, c=C)
        return mechanism, mechanism.nash(*private_optimum(v, C))
    public = Public(net, v, 0.999, 1.02 * float(v.curvature[1].max()) / 16)
    return public, public.nash(*public_optimum(v))


def summary(kind: str):
    tree, v = Tree(random_tree(40, 0)), thesis(40, 0)
    a = 1 / v.curvature[0]
    if kind == "plain":
        # Use only 12 agents, because the "plain" variant converges slowly on larger networks. Its rounds grow
        # with the number of agents times their largest inverse curvature.
        tree, v = Tree(random_tree(12, 0)), thesis(12, 0)
        mechanism = Summary(tree, v, 1.02 * 12 * float((1 / v.curvature[0]).max()) / 2, C)
    elif kind == "anchored private":
        mechanism = AnchoredPrivate(tree, v, float(a.sum()), C, a / a.sum())
    else:
        h = v.curvature[0]
        public = AnchoredPublic(tree, v, float(h.sum()), 0 * C, h / h.sum())
        return public, public.nash(*public_optimum(v))
    return mechanism, mechanism.nash(*private_optimum(v, C))


CASES = {
    "private": lambda: table("private"),
    "public": lambda: table("public"),
    **{kind: (lambda kind=kind: summary(kind)) for kind in ("plain", "anchored private", "anchored public")},
}


@pytest.mark.extended(but=["anchored public-storm"])
@pytest.mark.parametrize("weather", [STORM, WORSE], ids=["storm", "slow and absent agents"])
@pytest.mark.parametrize("name", CASES)
def test_asynchronous_play_ends_at_the_nash_message(name, weather):
    mechanism, nash = CASES[name]()
    ticks(mechanism, nash, 1e-6, weather, seed=1)  # raises unless play converges


@pytest.mark.parametrize("name", CASES)
def test_without_delay_and_loss_a_tick_is_a_round(name):
    mechanism, nash = CASES[name]()
    sync = game.rounds(mechanism, nash, 1e-6 * game.distance(nash, mechanism.zero()), 2000)
    assert ticks(mechanism, nash, 1e-6, FaultModel(), seed=0) == sync


@pytest.mark.extended(but=["anchored public"])
@pytest.mark.parametrize("name", ["private", "public", "anchored private", "anchored public"])
def test_heavy_faults_cost_about_ten_ticks_per_round(name):
    """Test that asynchronous best responses under faults converge in about ten times as many time steps
    (ticks) as synchronous best responses need rounds.

    A message is about 15 ticks old when replaced: agents idle in half the ticks, the mean delay is 10.5
    ticks, and 30 % of messages are lost.

    Reference values: 462-509 ticks for 53 rounds, 239-275 for 28, and 168-176 for 17.
    """
    mechanism, nash = CASES[name]()
    sync = game.rounds(mechanism, nash, 1e-6 * game.distance(nash, mechanism.zero()), 2000)
    taken = ticks(mechanism, nash, 1e-6, STORM, seed=2)
    assert 7 * sync < taken < 13 * sync


def test_a_path_survives_an_agent_in_the_middle_that_is_away():
    v = thesis(7, 2)
    a = 1 / v.curvature[0]
    mechanism = AnchoredPrivate(Tree(nx.path_graph(7)), v, float(a.sum()), C, a / a.sum())
    away = FaultModel(delay=3, down=(3, 2, 300))
    assert ticks(mechanism, mechanism.nash(*private_optimum(v, C)), 1e-9, away, seed=0) > 300
