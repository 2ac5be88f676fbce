"""Test the bound that agents compute on the contraction factor of their best responses. It is compared with
reference formulas and with actual best responses.
"""

import networkx as nx
import pytest

from tests.mechanisms.goods.reference import contracts
from tests.mechanisms.goods.reference.model import Net, binary_tree, erdos_renyi, strong_digraph, thesis
from tests.mechanisms.goods.reference.test_table import proof, row_y
from vicinal.mechanisms.goods._protocol.parameters import compute_parameters_centrally
from vicinal.mechanisms.goods._protocol.private_goods import PrivateGoods
from vicinal.mechanisms.goods._protocol.public_goods import PublicGoods
from vicinal.mechanisms.testing import Contraction, check_mechanism, samples
from vicinal.mechanisms.testing.contract_checks import CONTRACT_CHECKS

ETA = 26.0  # a bound on curvature; the function ``thesis`` samples curvatures in [1/25, 25]
GRAPHS = {
    "tree": binary_tree(15),
    "er": erdos_renyi(12, 0.3, 2),
    "one-way ring": nx.DiGraph([(i, (i + 1) % 6) for i in range(6)]),
    "directed": strong_digraph(9, 0.1, 2),
}
MODES = ("tuned", "eta", "proof")


def hears_of(net):
    return {contracts.name(i): tuple(map(contracts.name, net.near[i])) for i in range(net.size)}


def agreed(net, utilities, kind, **rules):
    routes = samples.routes(hears_of(net))
    rules = {"mechanism": f"{kind}-goods", "eta": ETA, "unguaranteed": False, **rules}
    return compute_parameters_centrally([(routes[i], utilities[i]) for i in sorted(routes)], rules)


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("kind", ["private", "public"])
@pytest.mark.parametrize("name", GRAPHS)
def test_the_bound_is_that_of_section_4(name, kind, mode):
    net, v = Net(GRAPHS[name]), thesis(len(GRAPHS[name]), 3)
    utilities = {contracts.name(i): contracts.SingleAgentUtility(v, i) for i in range(net.size)}
    got = agreed(net, utilities, kind, parameters=mode)
    rows = []
    for i in range(net.size):
        h = float(v.curvature[0][i])
        ends = (h, h) if mode == "tuned" else (1 / ETA, ETA)
        rows += [row_y(net, i, kind, got.xi, got.delta, 1 / e if kind == "private" else e) for e in ends]
    # Allow for cancellation error. The reference formula subtracts sums that may differ by only about 1e-5,
    # and each sum has a rounding error of 1e-16 per agent.
    assert got.bound == pytest.approx(max(got.xi, *rows), rel=1e-9)
    assert got.bound < 1


@pytest.mark.parametrize("kind", ["private", "public"])
@pytest.mark.parametrize("name", GRAPHS)
def test_the_procedure_of_the_proof_is_that_of_section_4(name, kind):
    net, v = Net(GRAPHS[name]), thesis(len(GRAPHS[name]), 3)
    utilities = {contracts.name(i): contracts.SingleAgentUtility(v, i) for i in range(net.size)}
    got = agreed(net, utilities, kind, parameters="proof", eta=25.0 * (1 + 1e-9))
    eps, delta = proof(net, kind)
    assert 1 - got.xi == pytest.approx(eps, rel=1e-9)
    assert got.delta == pytest.approx(delta, rel=1e-8)


def build(kind, certificate):
    def make(in_neighbours, utilities):
        routes, goods = samples.routes(in_neighbours), next(iter(utilities.values())).goods
        xi, delta = certificate.xi, certificate.delta
        if kind == "private":
            c = [5.0, -3.0][:goods]
            return {
                i: PrivateGoods(routes[i], in_neighbours[i], u, c, xi, delta) for i, u in utilities.items()
            }
        return {
            i: PublicGoods(routes[i], in_neighbours[i], u, goods, xi, delta) for i, u in utilities.items()
        }

    return make


UTILITIES = {
    "quadratic": lambda in_neighbours: samples.quadratics(in_neighbours, 2, eta=5.0),
    "bent": lambda in_neighbours: samples.sample_log_cosh_utilities(in_neighbours, 2),
    "woven": lambda in_neighbours: samples.sample_coupled_quadratics(in_neighbours, eta=1.4),
}


@pytest.mark.extended(but=["one-way-private-woven", "one-way-public-quadratic"])
@pytest.mark.parametrize("utilities", UTILITIES)
@pytest.mark.parametrize("kind", ["private", "public"])
@pytest.mark.parametrize(
    "in_neighbours", [samples.binary_tree(5), samples.one_way_ring(4)], ids=["tree", "one-way"]
)
def test_play_keeps_the_bound_in_the_norm_that_the_certificate_names(in_neighbours, kind, utilities):
    drawn = UTILITIES[utilities](in_neighbours)
    if utilities == "woven" and len(in_neighbours) < 5:
        # Use utilities with similar curvatures on small networks. With N agents, the contraction bound
        # requires highest curvature / lowest curvature < N - 1.
        drawn = samples.sample_coupled_quadratics(in_neighbours, eta=1.2)
    routes = samples.routes(in_neighbours)
    rules = {"mechanism": f"{kind}-goods", "eta": 6.0, "parameters": "tuned", "unguaranteed": False}
    certificate = compute_parameters_centrally([(routes[i], drawn[i]) for i in sorted(in_neighbours)], rules)
    claim = Contraction(certificate.bound, block=utilities == "woven")
    others = set(CONTRACT_CHECKS) - {"well formed", "contraction"}
    report = check_mechanism(
        build(kind, certificate), in_neighbours, drawn, contraction=claim, without=others
    )
    report.raise_if_broken()
    # The measured contraction factor must equal its bound. The bound here is the damping factor xi, and each
    # agent scales the demands that it forwards by exactly xi.
    assert report["contraction"].number == pytest.approx(certificate.bound, rel=1e-6)
