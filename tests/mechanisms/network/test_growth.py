"""Test the optimisations that reduce computation and traffic for links with many users, and the safeguard
against oscillating prices.
"""

from functools import partial

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal.interface.registry import block_of, protocol_of
from vicinal.mechanisms.network._protocol.contracts.link_sums import link_sums_from_table, link_total_terms
from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint
from vicinal.mechanisms.network._protocol.contracts.summed_table import SummedTable, table_with_quote
from vicinal.mechanisms.network._protocol.prices.constraint_price import ConstraintPrice, PriceDynamics
from vicinal.node.protocol import lockstep
from vicinal.topologies._python_api import from_python
from vicinal.topologies.scenario import load_scenario


@pytest.mark.parametrize("seed", range(10))
def test_stored_totals_equal_a_fresh_sum_after_quotes_are_replaced(seed):
    rng = np.random.default_rng(seed)

    def quote():
        size = rng.choice([3, 5])
        return tuple((10.0 ** rng.uniform(-30, 30, size) * rng.integers(0, 2, size)).tolist())

    link = LinkConstraint("l", 3.0, {i: rng.uniform(0.1, 9.0) for i in "abcd"}, corners=bool(seed % 2))
    plain = {i: quote() for i in link.members}
    summed = SummedTable.wrap(partial(link_total_terms, link), plain)
    for agent in "abacd":
        plain = {**plain, agent: quote()}
        summed = table_with_quote(summed, agent, plain[agent])
        assert dict(summed) == plain
        assert [link_sums_from_table(link, i, summed) for i in plain] == [
            link_sums_from_table(link, i, plain) for i in plain
        ]


def without_skipping(protocol):
    heard = None
    while True:
        try:
            say = protocol.send(heard)
        except StopIteration as stop:
            return stop.value
        say.steady = 0
        heard = yield say


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("flows", "overrides", "sums"),
    [
        (33, {}, True),
        (32, {}, False),
        (33, {"mechanism.exchange": "flood"}, False),
    ],
)
def test_crowded_links_exchange_sums_by_default(tmp_path, flows, overrides, sums):
    graph = nx.full_rary_tree(6, flows)
    result = vicinal.run(
        graph,
        utilities={i: {"family": "log", "w": 1.0 + i / flows} for i in graph},
        capacities=[float(flows)],
        agent="unicast",
        overrides={"record.every": 0, **overrides},
        lockstep=True,
        plot=False,
        out=tmp_path / "run",
    )
    assert result.passed
    configs, kinds = load_scenario(tmp_path / "run" / "resolved.json").parts("test"), set()
    stepped = lockstep.run(
        {i: without_skipping(protocol_of(config)) for i, config in configs.items()},
        {i: config.in_neighbours for i, config in configs.items()},
        lambda _, says: kinds.update(say.kind for say in says.values()),
    )
    assert ("plant" in kinds) == sums
    assert stepped.rounds == result.rounds
    assert sorted(r.allocation for r in stepped.results.values()) == sorted(
        x for (x,) in result.allocation.values()
    )


def test_a_price_converges_although_demand_is_steeper_than_reported():
    price = ConstraintPrice(PriceDynamics(start=0.0), 4.0)
    # The price changes direction in every second update, and converges only after its step size has been
    # halved twice.
    for _ in range(400):
        price.update(max(0.0, 10.0 - 3.0 * price.announce()), 1.0, 1.0)
    assert price.price == pytest.approx(2.0, rel=1e-9)


def test_a_constant_excess_does_not_shorten_the_step():
    price = ConstraintPrice(PriceDynamics(start=0.0), 4.0)
    for _ in range(200):
        announced = price.announce()
        price.update(5.0, 1.0, 1.0)
        assert price.price == announced + 1.0


@pytest.mark.extended("takes over a quarter of a second")
def test_a_crowded_link_stops_when_only_rounding_error_is_left():
    # The run must stop although rounding leaves some capacity unused. This link has so many users that even
    # two ulps (units in the last place) of its capacity are worth more than 16 times the rounding error of
    # any one agent.
    weights = np.random.default_rng(1).uniform(1, 2, 200)
    utilities = {i: {"family": "log", "w": w} for i, w in enumerate(weights.tolist())}
    loaded = from_python.scenario_from_arguments(
        nx.star_graph(199), utilities=utilities, capacities=[200.0], agent="linear"
    )

    def observe(round_, messages):
        assert round_ < 200

    results = lockstep.run_block(block_of(loaded.parts("test")), observe).results
    expected = weights * 400.0 / weights.sum() - 1.0  # the optimum of sum w log(1 + x)
    assert [results[str(i)].allocation for i in range(200)] == pytest.approx(expected.tolist(), abs=1e-9)
