"""Test that the public-goods and private-goods mechanisms pass the conformance checks with several kinds of
utilities.
"""

import pytest

from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods
from vicinal.mechanisms.testing import Common, Shares, check_mechanism, samples

GRAPHS = {
    "tree": samples.binary_tree(5),
    "star": samples.star(4),
    "one-way": samples.one_way_ring(4),
}
UTILITIES = {
    "quadratic": lambda in_neighbours: samples.quadratics(in_neighbours, eta=5.0),
    "bent": lambda in_neighbours: samples.sample_log_cosh_utilities(in_neighbours, 2),
    "woven": lambda in_neighbours: samples.sample_coupled_quadratics(in_neighbours),
}


def public(in_neighbours, utilities):
    """Build each agent's allocation and tax rule for the public-goods mechanism.

    The parameter delta is 1.02 h / (2 N), for N agents whose largest curvature is h.
    """
    routes = samples.routes(in_neighbours)
    delta = 1.02 * max(float(u.curvature[1].max()) for u in utilities.values()) / (2 * len(in_neighbours))
    return {
        i: PublicGoods(routes[i], in_neighbours[i], u, u.goods, 0.95, delta) for i, u in utilities.items()
    }


def private(in_neighbours, utilities):
    routes = samples.routes(in_neighbours)
    a = max(float(1 / u.curvature[0].min()) for u in utilities.values())
    delta, c = 1.02 * len(in_neighbours) * a / 2, [5.0, -3.0]
    return {
        i: PrivateGoods(routes[i], in_neighbours[i], u, c[: u.goods], 0.95, delta)
        for i, u in utilities.items()
    }


@pytest.mark.extended(but=["one-way-quadratic"])
@pytest.mark.parametrize("utilities", UTILITIES)
@pytest.mark.parametrize("graph", GRAPHS)
def test_public_goods_pass_all_checks(graph, utilities):
    in_neighbours = GRAPHS[graph]
    drawn = UTILITIES[utilities](in_neighbours)
    goods = next(iter(drawn.values())).goods
    check_mechanism(public, in_neighbours, drawn, Common(goods)).raise_if_broken()


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("utilities", ["bent", "woven"])
@pytest.mark.parametrize("graph", ["tree", "one-way"])
def test_private_goods_pass_all_checks_for_any_utilities(graph, utilities):
    in_neighbours = GRAPHS[graph]
    drawn = UTILITIES[utilities](in_neighbours)
    check_mechanism(private, in_neighbours, drawn, Shares([5.0, -3.0])).raise_if_broken()


def test_the_fifth_term_is_what_anchors_the_public_response():
    """Test that the checks detect a public-goods tax that lacks its quadratic penalty on the agent's demand
    (the fifth term). The payoff stays concave, but ``best_response`` no longer maximises it.
    """

    class WithoutFifthTerm(PublicGoods):
        def outcome(self, message, view):
            got = super().outcome(message, view)
            term = self.delta / 2 * float(((self.xi * view.own - self.xi * message[0]) ** 2).sum())
            return type(got)(got.allocation, got.price, got.tax - term)

    def build(in_neighbours, utilities):
        honest = public(in_neighbours, utilities)
        routes = samples.routes(in_neighbours)
        return {
            i: WithoutFifthTerm(routes[i], in_neighbours[i], utilities[i], 1, 0.95, honest[i].delta)
            for i in in_neighbours
        }

    in_neighbours = GRAPHS["tree"]
    report = check_mechanism(build, in_neighbours, UTILITIES["quadratic"](in_neighbours), Common(1))
    assert report.broken == ("best response is best",)
