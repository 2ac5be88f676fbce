"""Tests of ratio consensus, Metropolis averaging and flow updating: invariants, faults and restarts."""

import math

import pytest

from benchmarks.consensus_rounds import inputs, network, second_eigenvalue
from benchmarks.lossy import Lossy
from vicinal.node.consensus.average import NO_ESTIMATE
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio
from vicinal.node.protocol import Heard


def mean_of(x):
    return math.fsum(x.values()) / len(x)


def worst(net, x):
    return max(abs(say.report - mean_of(x)) for say in net.says.values())


# Tests of ratio consensus


def check_mass(net, x):
    """Assert that no agent in ratio consensus creates or loses any of the values being averaged.

    An agent's numerator, plus all that it sent, minus all that it received, must equal its input. The same
    balance for its denominator must equal 1.
    """
    for i, say in net.says.items():
        y, z, *_, links = say.snapshot
        # Rounding errors accumulate: an agent keeps four running sums per link, and each may gain one error
        # per step. The tolerance therefore grows with the number of steps.
        largest = 1.0 + max((abs(v) for _, *sums in links for v in sums), default=0.0)
        rounding = 2.0**-52 * largest * (1 + net.ticks)
        assert abs(y + math.fsum(s - rs for _, s, _, rs, _ in links) - x[i]) <= rounding
        assert abs(z + math.fsum(t - rt for _, _, t, _, rt in links) - 1.0) <= rounding


@pytest.mark.extended(but=["0.0-0-0.0-tree"])
@pytest.mark.parametrize("graph", ["tree", "er"])
@pytest.mark.parametrize(("loss", "delay", "twice"), [(0.0, 0, 0.0), (0.3, 10, 0.2), (0.5, 3, 0.0)])
def test_ratio_keeps_every_agents_mass_after_every_step(graph, loss, delay, twice):
    in_neighbours = network(graph)
    x = inputs(in_neighbours, 1)
    net = Lossy(
        {i: ratio(x[i], in_neighbours[i]) for i in in_neighbours}, in_neighbours, loss, 1, delay, twice
    )
    for _ in range(80):
        net.step()
        check_mass(net, x)


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("primitive", [ratio, flow_updating])
@pytest.mark.parametrize("seed", range(3))
def test_loss_delay_order_and_duplicates_do_not_change_the_mean(primitive, seed):
    in_neighbours = network("er")
    x = inputs(in_neighbours, seed)
    net = Lossy(
        {i: primitive(x[i], in_neighbours[i]) for i in in_neighbours},
        in_neighbours,
        0.3,
        seed,
        delay=10,
        twice=0.2,
    )
    for _ in range(1500):
        net.step()
        if worst(net, x) < 1e-12:
            break
    assert worst(net, x) < 1e-12


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("primitive", [ratio, flow_updating])
@pytest.mark.parametrize("crashed", [1, 5, 15])
@pytest.mark.parametrize("memory", ["none", "old", "fresh"])
def test_restarts_without_and_with_old_snapshots_leave_the_mean_as_it_was(primitive, crashed, memory):
    in_neighbours = network("er")
    x = inputs(in_neighbours, 3)
    victims = sorted(in_neighbours)[: 2 * crashed : 2]
    net = Lossy({i: primitive(x[i], in_neighbours[i]) for i in in_neighbours}, in_neighbours, 0.3, 3)
    kept = {}
    for k in range(300):
        if k in (8, 13):
            kept |= {i: net.says[i].snapshot for i in victims if k == 8 or memory == "fresh"}
        if k == 13:
            for i in victims:
                net.crash(i)
        if k == 33:
            for i in victims:
                resume = None if memory == "none" else kept[i]
                net.restart(i, primitive(x[i], in_neighbours[i], resume=resume))
        net.step()
        if primitive is ratio and k > 33:
            check_mass(net, x)
    assert worst(net, x) < 1e-9


@pytest.mark.extended("takes over a quarter of a second")
def test_two_neighbours_that_crash_together_twice_leave_the_mean_as_it_was():
    in_neighbours = network("er")
    x = inputs(in_neighbours, 4)
    pair = [next(iter(in_neighbours)), in_neighbours[next(iter(in_neighbours))][0]]
    for primitive in (ratio, flow_updating):
        net = Lossy(
            {i: primitive(x[i], in_neighbours[i]) for i in in_neighbours},
            in_neighbours,
            0.2,
            4,
            delay=5,
            twice=0.2,
        )
        for k in range(700):
            for i in pair:
                if k in (15, 60):
                    net.crash(i)
                if k in (30, 62):
                    net.restart(i, primitive(x[i], in_neighbours[i]))
            net.step()
        assert worst(net, x) < 1e-11


@pytest.mark.extended("takes over a quarter of a second")
def test_resetting_the_receivers_sums_would_be_detected():
    """Test that ratio consensus gives a wrong mean if an agent restarts with only part of its state. This
    shows that the other tests can fail.

    The agent keeps the numerator y of its estimate, but forgets the totals that it has sent.
    """
    in_neighbours = network("er")
    x = inputs(in_neighbours, 3)
    net = Lossy({i: ratio(x[i], in_neighbours[i]) for i in in_neighbours}, in_neighbours)
    for _ in range(10):
        net.step()
    victim = min(in_neighbours)
    y, z, *rest, links = net.says[victim].snapshot
    torn = (y, z, *rest, tuple((j, 0.0, 0.0, rs, rt) for j, _, _, rs, rt in links))
    net.restart(victim, ratio(x[victim], in_neighbours[victim], resume=torn))
    for _ in range(400):
        net.step()
    assert worst(net, x) > 1e-4


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("primitive", [ratio, flow_updating])
def test_permanently_lost_neighbour_is_unwound_and_the_rest_find_their_mean(primitive):
    in_neighbours = network("er")
    x = inputs(in_neighbours, 5)
    net = Lossy({i: primitive(x[i], in_neighbours[i]) for i in in_neighbours}, in_neighbours, 0.3, 5)
    for _ in range(20):
        net.step()
    for i in (min(in_neighbours), max(in_neighbours)):
        net.remove(i)
        del x[i]
    for _ in range(400):
        net.step()
    assert worst(net, x) < 1e-11


def test_late_link_starts_from_zero_and_uses_direct_messages():
    in_neighbours = {"a": ["b"], "b": ["a", "c"], "c": ["b"]}
    x = {"a": 0.1, "b": 0.5, "c": 0.9}
    net = Lossy({i: ratio(x[i], in_neighbours[i]) for i in in_neighbours}, in_neighbours)
    for _ in range(5):
        net.step()
    assert all(not say.to for say in net.says.values())
    net.in_neighbours["a"].append("d")
    net.in_neighbours["d"], x["d"] = ["a"], 2.5
    net._newest["d"], net._gone["d"], net._lives["d"] = {}, [], 0
    net.protocols["d"] = ratio(x["d"], ["a"])
    net.says["d"] = next(net.protocols["d"])
    # The new agent "d" receives nothing in its first step, because "a" does not know of their link yet.
    net.in_neighbours["d"] = []
    net.step()
    net.in_neighbours["d"] = ["a"]
    for _ in range(400):
        net.step()
    assert set(net.says["a"].to) == {"b", "d"}
    assert worst(net, x) < 1e-12


@pytest.mark.extended("takes over a quarter of a second")
def test_ratio_gives_the_sum_where_one_agent_has_all_the_weight():
    in_neighbours = network("er")
    x = inputs(in_neighbours, 6)
    first = min(in_neighbours)
    net = Lossy(
        {i: ratio(x[i], in_neighbours[i], weight=float(i == first)) for i in in_neighbours},
        in_neighbours,
        0.3,
        6,
    )
    vetoes = 0
    for _ in range(400):
        vetoes += sum(say.report == NO_ESTIMATE for say in net.says.values())
        net.step()
    assert vetoes > 0
    assert max(abs(say.report - math.fsum(x.values())) for say in net.says.values()) < 1e-10


def test_an_estimate_whose_weight_is_not_positive_is_vetoed():
    g = ratio(1.0, ["b"])
    next(g)
    # Simulate a restarted neighbour b that takes back the amounts that it sent earlier. The agent's estimate
    # is a ratio of two sums, and b's message makes the denominator negative.
    say = g.send(Heard({"b": (-3.0, -2.0)}))
    assert say.report == NO_ESTIMATE
    assert say.record["estimate"] == 1.0  # the previous estimate is kept


@pytest.mark.parametrize("told", ["x", (1.0,), (1, 2), 3.0, ("a", 1.0)])
def test_malformed_direct_message_counts_as_lost(told):
    one, other = ratio(1.0, ["b"]), ratio(1.0, ["b"])
    next(one), next(other)
    assert one.send(Heard({"b": None}, {"b": told})).body == other.send(Heard({})).body
    if type(told) is not float:
        one, other = flow_updating(1.0, ["b"]), flow_updating(1.0, ["b"])
        next(one), next(other)
        assert one.send(Heard({"b": (0, 2.0)}, {"b": told})).to == other.send(Heard({"b": (0, 2.0)})).to


# Tests of flow updating


def test_flows_are_antisymmetric_whenever_no_message_is_in_flight():
    """Test that, in flow updating, the flow from agent i to j is the negative of the flow from j to i.

    This requires that no message is in flight, so agents step one at a time and receive all earlier messages.
    """
    in_neighbours = network("er")
    x = inputs(in_neighbours, 7)
    protocols = {i: flow_updating(x[i], in_neighbours[i]) for i in in_neighbours}
    says = {i: next(g) for i, g in protocols.items()}
    last: dict[tuple[str, str], float] = {}
    order = sorted(in_neighbours) * 60
    for i in order:
        said = {j: says[j].body for j in in_neighbours[i]}
        direct = {j: says[j].to[i] for j in in_neighbours[i] if i in says[j].to}
        says[i] = protocols[i].send(Heard(said, direct))
        for j, flow, *_ in says[i].snapshot[3]:
            if j in direct and last.get((i, j)) == direct[j]:
                assert flow != -direct[j]  # a duplicate message must not reset the flow
            elif j in direct:
                assert flow == -direct[j]
            last[i, j] = direct.get(j)
    own = {i: x[i] - math.fsum(says[i].to.values()) for i in in_neighbours}
    assert math.fsum(own.values()) == pytest.approx(math.fsum(x.values()), abs=1e-6)
    assert max(abs(v - mean_of(x)) for v in own.values()) < 1e-6


def test_restarted_agent_adopts_its_neighbours_copy_of_the_flow():
    g = flow_updating(1.0, ["b", "c"])
    assert not next(g).to
    say = g.send(Heard({"b": (40, 0.5)}, {"b": 0.25}))
    assert set(say.to) == {"b"}
    assert say.report == NO_ESTIMATE  # the agent must not stop before it has heard from c
    assert say.snapshot[3][0][:2] == ("b", -0.25)


# Tests of Metropolis averaging


@pytest.mark.parametrize("accelerated", [False, True])
def test_metropolis_conserves_the_sum(accelerated):
    in_neighbours = network("er")
    x = inputs(in_neighbours, 8)
    rho = second_eigenvalue(in_neighbours) if accelerated else None
    net = Lossy({i: metropolis(x[i], in_neighbours[i], rho) for i in in_neighbours}, in_neighbours)
    for _ in range(60):
        net.step()
        total = math.fsum(say.report for say in net.says.values())
        assert total == pytest.approx(math.fsum(x.values()), abs=1e-12)


@pytest.mark.parametrize("rho", [-0.1, 1.0, math.nan])
def test_metropolis_refuses_an_invalid_rho(rho):
    with pytest.raises(ValueError, match="rho"):
        next(metropolis(1.0, ["b"], rho))


def test_metropolis_does_not_go_on_without_a_neighbour():
    g = metropolis(1.0, ["b", "c"])
    next(g)
    with pytest.raises(RuntimeError, match=r"\['c'\]"):
        g.send(Heard({"b": 1}, gone=("c",)))


@pytest.mark.parametrize("primitive", [ratio, flow_updating, metropolis])
@pytest.mark.parametrize("x", [math.nan, math.inf])
def test_inputs_that_are_not_finite_are_refused(primitive, x):
    with pytest.raises(ValueError, match="finite"):
        next(primitive(x, ["b"]))
