"""The draws of ``links`` have their stated distributions, and are independent of each other."""

import networkx as nx
import numpy as np
import pytest

import vicinal

stats = pytest.importorskip("scipy.stats")

AGENTS = 8
ROUNDS = 400  # several blocks of draws
LOSS = 0.3
UP = 0.6
DELAYS = range(2, 6)
# The seeds are fixed, so no test fails by chance. Right draws would miss one of the limits for 1 seed in 300.
LEAST_P_VALUE = 1e-4
SENDERS, RECEIVERS = np.nonzero(1 - np.eye(AGENTS))
IS_FORWARD = SENDERS < RECEIVERS


def log_arrivals(config):
    arrivals = []
    for now in range(ROUNDS + DELAYS[-1]):
        heard = yield vicinal.Say(now if now < ROUNDS else None)
        arrivals += [(sent, sender, age) for sender, sent, age in heard.arrivals]
    return np.array(arrivals)


def observe_ages(links, seed=0):
    """Return each message's age on arrival, or -1, by round of sending, sender and receiver."""
    graph = nx.complete_graph(AGENTS)
    result = vicinal.run(graph, log_arrivals, links=links, seed=seed, lockstep=True, out=False)
    ages = np.full((ROUNDS, AGENTS, AGENTS), -1)
    for receiver, arrivals in result.values.items():
        sent, senders, age = arrivals.T
        ages[sent, senders, receiver] = age
    return ages


@pytest.fixture(scope="module")
def draws():
    """The outcomes of each key by round, sender and receiver. A key's draws do not depend on the others."""
    return {
        "loss": observe_ages({"loss": LOSS}) < 0,
        "up": observe_ages({"up": UP}) == 0,
        "delay": observe_ages({"delay": [DELAYS[0], DELAYS[-1]]}),
    }


def by_link(outcomes):
    return outcomes[:, SENDERS, RECEIVERS]


def by_edge(outcomes):
    return by_link(outcomes)[:, IS_FORWARD]


def assert_independent(one, other):
    table = stats.contingency.crosstab(one.ravel(), other.ravel()).count
    assert stats.chi2_contingency(table).pvalue > LEAST_P_VALUE


@pytest.mark.parametrize(("key", "select", "chance"), [("loss", by_link, LOSS), ("up", by_edge, UP)])
def test_the_counts_of_each_link_and_each_round_are_binomial(draws, key, select, chance):
    outcomes = select(draws[key])
    assert stats.binomtest(int(outcomes.sum()), outcomes.size, chance).pvalue > LEAST_P_VALUE
    for axis, trials in enumerate(outcomes.shape):
        counts = outcomes.sum(axis)
        squares = ((counts - trials * chance) ** 2).sum() / (trials * chance * (1 - chance))
        # Counts that are too even are as wrong as those that scatter too much.
        assert LEAST_P_VALUE < stats.chi2.cdf(squares, len(counts)) < 1 - LEAST_P_VALUE


def test_delays_are_uniform_and_include_both_ends_of_their_range(draws):
    delays, counts = np.unique(by_link(draws["delay"]), return_counts=True)
    assert delays.tolist() == list(DELAYS)
    assert stats.chisquare(counts).pvalue > LEAST_P_VALUE


@pytest.mark.parametrize("key", ["loss", "up", "delay"])
def test_rounds_and_links_are_independent(draws, key):
    outcomes = by_edge(draws[key])
    for lag in 1, 2, 64:
        assert_independent(outcomes[lag:], outcomes[:-lag])
    assert_independent(outcomes[:, 1:], outcomes[:, :-1])


def test_the_directions_of_an_edge_share_only_whether_it_is_up(draws):
    backward = {key: outcomes.transpose(0, 2, 1) for key, outcomes in draws.items()}
    assert (draws["up"] == backward["up"]).all()
    for key in "loss", "delay":
        assert_independent(by_edge(draws[key]), by_edge(backward[key]))


def test_keys_and_seeds_are_independent(draws):
    losses, switches, delays = map(by_edge, draws.values())
    assert_independent(losses, switches)
    assert_independent(losses, delays)
    assert_independent(switches, delays)
    assert_independent(losses, by_edge(observe_ages({"loss": LOSS}, seed=1) < 0))
