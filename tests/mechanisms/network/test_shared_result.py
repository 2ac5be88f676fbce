"""The members of a link in one process share its sums and price updates, which changes no bit."""

import gc
import itertools

import numpy as np
import pytest

import vicinal
from tests.mechanisms.network import instances
from tests.mechanisms.network.central_run import run_centrally
from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
from vicinal.mechanisms.network._protocol.prices import receiver_prices, shared_result
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.node.utilities._valuations import LogValuation


def play(contracts, rule, steps=12):
    takers = {i: create_taker(c, PriceDynamics(rule)) for i, c in contracts.items()}
    played = [(step.tables, step.shares, step.gap) for step in itertools.islice(run_centrally(takers), steps)]
    return repr((played, [taker.state() for taker in takers.values()]))


def compute_alone(monkeypatch):
    monkeypatch.setattr(shared_result.SharedResult, "reuse_or_compute", lambda _, inputs, compute: compute())


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("rule", ["fast", "padr", "proved", "adaptive"])
def test_a_shared_multicast_update_equals_a_computed_one(rule, seed, monkeypatch):
    shared = play(instances.random_multicast(seed), rule)
    compute_alone(monkeypatch)
    assert shared == play(instances.random_multicast(seed), rule)


@pytest.mark.parametrize("seed", range(10))
def test_shared_unicast_sums_equal_those_of_the_table(seed):
    rng = np.random.default_rng(seed)
    link = LinkConstraint("l", 3.0, {i: rng.uniform(0.1, 9.0) for i in "abcd"}, corners=bool(seed % 2))
    takers = [create_taker(UnicastContract(i, LogValuation(1.0), [link]), PriceDynamics()) for i in "abcd"]
    table = {}
    for _ in range(4):
        # Half of the numbers are 0. The rest differ so much that a rounded total would lose the small ones.
        for i in link.members:
            table[i] = tuple((10.0 ** rng.uniform(-30, 30, 5) * rng.integers(0, 2, 5)).tolist())
        for taker in takers:
            assert taker.preprocess_tables({"l": table}) == taker.contract.read({"l": table})


def test_a_multicast_link_is_updated_once_for_all_its_members(monkeypatch):
    updates = []
    update = receiver_prices.MulticastLinkPrices.update

    def count_update(*arguments):
        updates.append(arguments)
        return update(*arguments)

    monkeypatch.setattr(receiver_prices.MulticastLinkPrices, "update", count_update)
    contracts = instances.tree()
    takers = [create_taker(c, PriceDynamics()) for c in contracts.values()]
    quotes = {taker.contract.me: taker.announce(1.0) for taker in takers}
    tables = {name: {i: q[name] for i, q in quotes.items() if name in q} for name in ("l1", "l2")}
    for taker in takers:
        taker.update(tables)
    assert len(updates) == len(tables)


@pytest.mark.parametrize("differs", ["rule", "state", "announced", "table"])
def test_a_receiver_with_other_inputs_computes_its_own_update(differs, monkeypatch):
    def update_two_receivers():
        contracts = instances.tree()
        first = create_taker(contracts["a1"], PriceDynamics("padr"))
        second = create_taker(contracts["a2"], PriceDynamics("proved" if differs == "rule" else "padr"))
        tables = {
            name: dict.fromkeys(link.members, (0.9, 1.0, 1.0, 1.0, 2.0, 0.5))
            for name, link in contracts["a1"].links.items()
        }
        first.update(tables)
        if differs == "state":
            second.prices["l1"].prices["a3"] = 7.0
        elif differs == "announced":
            second.prices["l1"].announced["a3"] = 7.0
        elif differs == "table":
            tables["l1"]["a3"] = (2.0, 1.0, 1.0, 1.0, 2.0, 0.5)
        second.update(tables)
        return first.prices["l1"].state(), second.prices["l1"].state()

    first, second = update_two_receivers()
    assert first != second
    compute_alone(monkeypatch)
    assert (first, second) == update_two_receivers()


def test_only_links_with_equal_parameters_share_a_result():
    links = [
        LinkConstraint("l", 1.0, {"a": 1.0, "b": 1.0}),
        LinkConstraint("m", 1.0, {"a": 1.0, "b": 1.0}),
        LinkConstraint("l", 2.0, {"a": 1.0, "b": 1.0}),
        LinkConstraint("l", 1.0, {"a": 1.0, "b": 2.0}),
        LinkConstraint("l", 1.0, {"a": 1.0, "c": 1.0}),
        LinkConstraint("l", 1.0, {"a": 1.0, "b": 1.0}, corners=True),
        LinkConstraint("l", 1.0, {"a": 1.0, "b": 1.0}, {"a": "g", "b": "h"}, corners=True),
        LinkConstraint("l", 1.0, {"a": 1.0, "b": 1.0}, {"a": "g", "b": "g"}, corners=True),
    ]
    results = [shared_result.shared_result_of_link(link) for link in links]
    assert len(set(results)) == len(links)
    assert shared_result.shared_result_of_link(LinkConstraint("l", 1.0, {"b": 1.0, "a": 1.0})) is results[0]


def draw_problem(mechanism, seed):
    """Return the arguments of a run in which five agents with unequal coefficients share two links."""
    rng = np.random.default_rng(seed)
    links = {
        name: {"capacity": rng.uniform(1, 4), "coefficients": {i: rng.uniform(0.5, 2) for i in users}}
        for name, users in (("wide", "abcde"), ("narrow", "bcd"))
    }
    groups = {"g": ["a", "b"], "h": ["c", "e"], "k": ["d"]} if mechanism == "multicast" else {}
    return {
        "source": {"topology": {"links": "hub"}},
        "agent": mechanism,
        "utilities": {i: {"family": "log", "w": 10 ** rng.uniform(-0.5, 0.5)} for i in "abcde"},
        "environment": {"links": links, "groups": groups},
        "plot": False,
    }


@pytest.mark.extended("whole runs", but=["lockstep-multicast"])
@pytest.mark.parametrize("mechanism", ["unicast", "multicast"])
@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_a_run_leaves_no_shared_result(mode, mechanism, monkeypatch, tmp_path):
    results = type(shared_result._results_by_link)()
    sizes = set()
    reuse_or_compute = shared_result.SharedResult.reuse_or_compute

    def note_size(*arguments):
        sizes.add(len(results))
        return reuse_or_compute(*arguments)

    monkeypatch.setattr(shared_result, "_results_by_link", results)
    monkeypatch.setattr(shared_result.SharedResult, "reuse_or_compute", note_size)
    gc.disable()  # the results must go at once, and not with some later collection
    try:
        result = vicinal.run(**draw_problem(mechanism, 0), **{mode: True}, out=tmp_path / "run")
        assert not results
    finally:
        gc.enable()
    assert result.passed
    assert max(sizes) == 2  # one for each link


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.broker
@pytest.mark.parametrize(("mechanism", "seed"), [("unicast", 1), ("multicast", 2), ("linear", 3)])
def test_a_drawn_run_has_the_same_bits_in_lockstep_and_in_processes(mechanism, seed, tmp_path):
    together = vicinal.run(**draw_problem(mechanism, seed), lockstep=True, out=tmp_path / "together")
    apart = vicinal.run(**draw_problem(mechanism, seed), out=tmp_path / "apart")
    assert together.passed
    assert len(together.regrets) > 3
    for fact in ("allocation", "taxes", "prices", "steps", "gap", "rounds", "errors", "regrets", "verdict"):
        assert getattr(apart, fact) == getattr(together, fact), fact
