"""Test that APEX voting charges what an independent solver computes, does not depend on the communication
graph, and correctly bounds the gain from misreporting.
"""

import itertools
from dataclasses import replace

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal.mechanisms.apex._evaluation.voting_replay import VotingReplay
from vicinal.mechanisms.apex._protocol import voting_lottery
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT, normalise_scores
from vicinal.mechanisms.apex._protocol.pipelined_aggregation import BiddingTimetable
from vicinal.mechanisms.apex._protocol.voting import derive_voting_parameters, voting
from vicinal.node.protocol import Heard, lockstep
from vicinal.node.protocol.agent_config import AgentConfig

RULES = {
    "mechanism": "apex-voting",
    "rounds": 60,
    "budget": 1.0,
    "cap": 200.0,
    "rule": "add",
    "lag": 1,
    "draw": 0,
    "stopping": {"tolerance": 1e-6},
}
SCORES = np.random.default_rng(5).random((5, 3)).tolist()


def parts_of(graph, scores, **rules):
    names = [f"a{k:02d}" for k in range(len(graph))]
    near = {names[i]: tuple(sorted(names[j] for j in graph[i])) for i in graph}
    return {
        i: AgentConfig(i, "run", near[i], near[i], {"scores": row}, {**RULES, **rules})
        for i, row in zip(names, scores, strict=True)
    }


def vote(parts, life=voting):
    return lockstep.run(
        {i: life(p) for i, p in parts.items()}, {i: p.in_neighbours for i, p in parts.items()}
    ).results


def test_a_charge_is_what_the_others_lose():
    """Test that a voter's charge equals the welfare that it costs the others (VCG), as computed
    with SciPy.
    """
    from scipy.optimize import minimize

    rng, beta = np.random.default_rng(2), 3.0
    utilities, bids = rng.random((4, 3)), rng.uniform(0.5, 9.0, 4)

    def best(weights):
        def loss(z):
            x = np.exp(z - z.max())
            x /= x.sum()
            return -(weights @ x - beta * (x * np.log(x)).sum())

        return -minimize(loss, np.zeros(3), tol=1e-14, options={"gtol": 1e-10}).fun

    total = bids @ utilities
    units = tuple(round(s * UNIT * UNIT) for s in total)
    lottery = voting_lottery.compute_lottery(units, beta)
    for u, bid in zip(utilities, bids, strict=True):
        rest = total - bid * u
        entropy = -beta * sum(x * np.log(x) for x in lottery)
        expected = best(rest) - (rest @ lottery + entropy)
        found = voting_lottery.compute_vcg_charge(
            units, tuple(round(w * UNIT * UNIT) for w in bid * u), beta, lottery
        )
        assert found == pytest.approx(expected, abs=1e-8)
        assert 0.0 <= found <= voting_lottery.charge_upper_bound(bid, beta)


@settings(max_examples=50)
@given(st.floats(1e-3, 200.0), st.floats(0.2, 30.0), st.integers(0, 999))
def test_utility_and_charge_grow_with_the_bid_and_no_bid_costs_more_than_its_ceiling(bid, beta, seed):
    rng = np.random.default_rng(seed)
    row = np.array(normalise_scores(rng.random(4))) / UNIT
    menu = voting_lottery.VotingMenu(rng.uniform(0, 100, (3, 4)) * float(UNIT) ** 2, np.zeros((3, 4)), beta)
    (low, cheap), (high, dear) = (
        menu.lotteries_and_charges(row, bid),
        menu.lotteries_and_charges(row, 1.3 * bid),
    )
    assert (high @ row >= low @ row - 1e-12).all()
    assert (dear >= cheap - 1e-9).all()
    assert (cheap <= voting_lottery.charge_upper_bound(bid, beta) + 1e-9).all()
    assert (cheap >= -1e-9).all()
    assert voting_lottery.charge_upper_bound(
        voting_lottery.largest_safe_bid(2.0, beta), beta
    ) == pytest.approx(2.0)


@pytest.mark.extended("takes over a quarter of a second")
def test_outcome_depends_on_the_bids_and_not_on_the_graph():
    graphs = [nx.cycle_graph(5), nx.star_graph(4), nx.complete_graph(5), nx.path_graph(5)]
    for lag in (1, 3, 50):
        found = [vote(parts_of(graph, SCORES, lag=lag)) for graph in graphs]
        assert len({r.mark for results in found for r in results.values()}) == 1
        for agent in found[0]:
            alike = {(r[agent].allocation, r[agent].spent, r[agent].bids, r[agent].drawn) for r in found}
            assert len(alike) == 1


@pytest.mark.extended("tries many random examples")
@given(st.integers(1, 300), st.integers(1, 40), st.integers(1, 12), st.integers(0, 20), st.integers(0, 30))
def test_every_tree_aggregation_starts_in_its_own_step_and_on_time(rounds, lag, depth, patient, passed):
    schedule, back = BiddingTimetable(rounds, lag, depth, patient), 2 * depth
    patient = min(patient, rounds - 1)
    starts = [schedule.start_step(t) for t in range(rounds)]
    assert all(a < b for a, b in itertools.pairwise(starts))
    for t in range(1, rounds):
        if (counts := t - 1 if t <= patient else max(patient - 1, t - lag)) >= 0:
            assert starts[t] >= starts[counts] + back
    for step in range(schedule.total_steps):
        known = [t for t, start in enumerate(starts) if start + back <= step]
        assert schedule.latest_settled_round(step) == max(known, default=-1)
        assert schedule.round_started_before(step, passed) == (
            starts.index(step - passed) if step - passed in starts else None
        )


def test_pipelined_voters_decide_in_every_message_round():
    """Test that successive votes overlap, so that 1,000 votes take fewer than 1,500 communication rounds.

    Without overlap, each vote among 1,000 voters on a binary tree would take 18 rounds.
    """
    terms, _ = derive_voting_parameters({**RULES, "rounds": 1000, "lag": None}, 1000)
    assert BiddingTimetable(terms.rounds, terms.lag, 9, terms.warm_up_rounds).total_steps < 1500
    assert derive_voting_parameters({**RULES, "lag": None}, 100)[0].lag == 1


def test_voter_resumed_from_a_snapshot_sends_the_same_messages():
    configs = parts_of(nx.path_graph(4), SCORES[:4], rounds=40)
    seen = []

    def observe(round_, says):
        seen.append(says)

    lives = {i: voting(p) for i, p in configs.items()}
    in_neighbours = {i: p.in_neighbours for i, p in configs.items()}
    whole = lockstep.run(lives, in_neighbours, observe)
    at = [k for k, says in enumerate(seen) if says["a01"].kind == "apex" and says["a01"].snapshot]
    assert len(at) >= 3
    begin = at[2]
    again = {i: voting(p, seen[begin][i].snapshot) for i, p in configs.items()}
    later = []
    rest = lockstep.run(again, in_neighbours, lambda round_, says: later.append(says))
    assert rest.results == whole.results
    for before, after in zip(seen[begin:], later, strict=True):
        for i in configs:
            one, other = before[i], after[i]
            assert (one.body, one.to, one.kind, one.record) == (
                other.body,
                other.to,
                other.kind,
                other.record,
            )


@pytest.mark.extended("takes over a quarter of a second")
def test_no_false_report_beats_the_certificate_and_the_best_ones_reach_it():
    results = vote(parts_of(nx.cycle_graph(5), SCORES, rounds=150, rule="root"))
    own = {i: {"scores": row} for i, row in zip(results, SCORES, strict=True)}
    bids = {i: r.bids for i, r in results.items()}
    votes = VotingReplay({**RULES, "rounds": 150, "rule": "root"}, own, bids)
    for agent, result in results.items():
        assert votes.expected_hash() == result.mark
        assert votes.total_charge(agent) == pytest.approx(result.spent, abs=1e-9)
        certificate = votes.bound_deviation_gain(agent)
        assert certificate.bound == pytest.approx(result.bound, abs=1e-12)
        assert 0.0 <= certificate.regret <= certificate.bound + 1e-9
        gain = votes.best_misreport_gain(agent, 60, 0)
        assert gain <= certificate.bound + 1e-9
        assert gain >= certificate.bound - 1e-3


def test_the_compromise_wins():
    """Test that a compromise wins the vote. The voters are evenly split between two favourites, but all rate
    the compromise almost as highly.
    """
    scores = [[1.0, 0.8, 0.0]] * 2 + [[0.0, 0.8, 1.0]] * 2
    results = vote(parts_of(nx.cycle_graph(4), scores, beta=1.0, rounds=400))
    assert results["a00"].allocation[1] > 0.99


def test_indifferent_voter_pays_nothing_and_has_no_influence():
    with_one = vote(parts_of(nx.complete_graph(5), [*SCORES[:4], [2.0, 2.0, 2.0]], beta=2.0))
    without = vote(parts_of(nx.complete_graph(4), SCORES[:4], beta=2.0))
    assert with_one["a04"].spent == 0.0
    assert with_one["a04"].bound == 0.0
    assert with_one["a00"].allocation == without["a00"].allocation


def sum_altering_voter(config, steps):
    """Run a cheating voter that broadcasts altered vote totals but uses the correct totals itself."""
    inner = voting(config)
    say = next(inner)
    for step in itertools.count():
        body = say.body
        if say.kind == "apex" and body[0] is not None and step in steps:
            say = replace(say, body=((body[0][0] + 1, *body[0][1:]), *body[1:]))
        heard = yield say
        try:
            say = inner.send(heard)
        except StopIteration as stop:
            return stop.value


@pytest.mark.extended(but=["graph2"])
@pytest.mark.parametrize("graph", [nx.cycle_graph(5), nx.path_graph(5), nx.star_graph(4)])
def test_agent_that_alters_a_broadcast_sum_is_named_by_everybody(graph):
    configs = parts_of(graph, SCORES)

    def life(config):
        return sum_altering_voter(config, range(60, 80)) if config.agent == "a01" else voting(config)

    results = vote(configs, life)
    alarms = {result.alarm for result in results.values()}
    assert len(alarms) == 1
    round_, kind, who, witness = alarms.pop()
    assert (kind, who, witness) == (0, "a01", "a00")
    assert round_ > 0
    assert not any(result.satisfied for result in results.values())


def equivocating_voter(config, steps, trusting):
    """Run a cheating voter that sends altered vote totals to one neighbour and correct ones to the others."""
    inner = voting(config)
    say = next(inner)
    for step in itertools.count():
        body = say.body
        if say.kind == "apex" and body[0] is not None and step in steps:
            bent = ((body[0][0] + 1, *body[0][1:]), *body[1:])
            say = replace(say, to={**say.to, "": (trusting, bent)})
        heard = yield say
        try:
            say = inner.send(heard)
        except StopIteration as stop:
            return stop.value


def test_equivocating_agent_is_named_although_it_accuses_another():
    """Test that all agents identify a cheater even if it accuses an honest agent.

    On a ring of five, a01 sends different vote totals to a02 and a00. It then accuses a02 of altering them.
    """
    configs = parts_of(nx.cycle_graph(5), SCORES)
    lives = {
        i: voting(p) if i != "a01" else equivocating_voter(p, range(60, 80), "a02")
        for i, p in configs.items()
    }
    says, results = {i: next(life) for i, life in lives.items()}, {}
    while not results:
        later = {}
        for i, life in lives.items():
            said, direct = {}, {}
            for j in configs[i].in_neighbours:
                to = dict(says[j].to)
                victim, bent = to.pop("", (None, None))
                said[j] = bent if victim == i else says[j].body
                if i in to:
                    direct[j] = to[i]
            try:
                later[i] = life.send(Heard(said, direct))
            except StopIteration as stop:
                results[i] = stop.value
        says = later
    (alarm,) = {result.alarm for result in results.values()}
    assert alarm[1:] == (0, "a01", "a02")
    assert not any(result.satisfied for result in results.values())
