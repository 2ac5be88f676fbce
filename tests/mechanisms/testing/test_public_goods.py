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
    "quadratic": lambda hears: samples.quadratics(hears, eta=5.0),
    "bent": lambda hears: samples.sample_log_cosh_utilities(hears, 2),
    "woven": lambda hears: samples.sample_coupled_quadratics(hears),
}


def public(hears, utilities):
    """Build each agent's allocation and tax rule for the public-goods mechanism.

    The parameter delta is 1.02 h / (2 N), for N agents whose largest curvature is h.
    """
    routes = samples.routes(hears)
    delta = 1.02 * max(float(u.curvature[1].max()) for u in utilities.values()) / (2 * len(hears))
    return {i: PublicGoods(routes[i], hears[i], u, u.goods, 0.95, delta) for i, u in utilities.items()}


def private(hears, utilities):
    routes = samples.routes(hears)
    a = max(float(1 / u.curvature[0].min()) for u in utilities.values())
    delta, c = 1.02 * len(hears) * a / 2, [5.0, -3.0]
    return {i: PrivateGoods(routes[i], hears[i], u, c[: u.goods], 0.95, delta) for i, u in utilities.items()}


@pytest.mark.extended(but=["one-way-quadratic"])
@pytest.mark.parametrize("utilities", UTILITIES)
@pytest.mark.parametrize("graph", GRAPHS)
def test_public_goods_pass_all_checks(graph, utilities):
    hears = GRAPHS[graph]
    drawn = UTILITIES[utilities](hears)
    goods = next(iter(drawn.values())).goods
    check_mechanism(public, hears, drawn, Common(goods)).raise_if_broken()


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("utilities", ["bent", "woven"])
@pytest.mark.parametrize("graph", ["tree", "one-way"])
def test_private_goods_pass_all_checks_for_any_utilities(graph, utilities):
    hears = GRAPHS[graph]
    drawn = UTILITIES[utilities](hears)
    check_mechanism(private, hears, drawn, Shares([5.0, -3.0])).raise_if_broken()


def test_the_fifth_term_is_what_anchors_the_public_response():
    """Test that the checks detect a public-goods tax that lacks its quadratic penalty on the agent's demand
    (the fifth term). The payoff stays concave, but ``best_response`` no longer maximises it.
    """

    class WithoutFifthTerm(PublicGoods):
        def outcome(self, message, view):
            got = super().outcome(message, view)
            term = self.delta / 2 * float(((self.xi * view.own - self.xi * message[0]) ** 2).sum())
            return type(got)(got.allocation, got.price, got.tax - term)

    def build(hears, utilities):
        honest = public(hears, utilities)
        routes = samples.routes(hears)
        return {
            i: WithoutFifthTerm(routes[i], hears[i], utilities[i], 1, 0.95, honest[i].delta) for i in hears
        }

    hears = GRAPHS["tree"]
    report = check_mechanism(build, hears, UTILITIES["quadratic"](hears), Common(1))
    assert report.broken == ("best response is best",)
