"""Tests of asynchronous play: the stopping guarantee under adversarial schedules, and complete runs."""

import random
from dataclasses import replace

import networkx as nx
import numpy as np
import pytest

from benchmarks.lossy import Lossy
from tests.harness.network import Network
from tests.node.instances import (
    erdos_renyi,
    in_neighbours,
    named,
    one_way_ring,
    parts,
    random_graph,
    thesis,
    tree,
)
from tests.twins import assert_goes_on_from_snapshots
from vicinal.interface.contract import Outcome
from vicinal.mechanisms.game.play import ConvergenceTest, PlayResult
from vicinal.mechanisms.goods._protocol.agent import LocalGame
from vicinal.mechanisms.goods._protocol.asynchronous import allocate_freely, play_asynchronously
from vicinal.node.consensus.counters import counters
from vicinal.node.protocol import Heard, Say, together
from vicinal.node.protocol.errors import Diverged
from vicinal.node.protocol.in_rounds import in_rounds, throughout

THRESHOLD = 1e-2
TICK = 0.2


class Affine:
    """A stub game for one agent whose messages are single numbers. Its best response is ``shift`` plus a
    weighted sum of its neighbours' messages.
    """

    def __init__(self, shift, weights):
        self.shift, self.weights = shift, weights

    def opening(self):
        return np.zeros((1, 1))

    def accepts(self, body, src):
        return type(body) is np.ndarray and body.shape == (1, 1)

    def view(self, messages):
        return sum(self.weights[j] * float(messages[j][0, 0]) for j in self.weights)

    def best_response(self, view):
        return np.array([[self.shift + view]])

    def outcome(self, message, view):
        return Outcome(message[0], np.zeros(1), 0.0)

    def residual(self, reply, message, view):
        return self.size(reply - message)

    def size(self, message):
        return float(np.abs(message).max())


class Affines:
    """A game on a graph in which every agent has an affine best response. The joint best response contracts
    by ``factor`` in the maximum norm.

    With ``aligned``, weights are equal and shifts are 1. No errors cancel, so convergence is slowest.
    """

    def __init__(self, graph, seed, factor, aligned=False):
        rng = random.Random(seed)
        self.in_neighbours, self.factor = in_neighbours(graph), factor
        self.contracts = {}
        for i, neighbours in self.in_neighbours.items():
            raw = {j: 1.0 if aligned else rng.uniform(-1.0, 1.0) for j in neighbours}
            size = sum(map(abs, raw.values())) or 1.0
            weights = {j: factor * w / size for j, w in raw.items()}
            self.contracts[i] = Affine(1.0 if aligned else rng.uniform(-1.0, 1.0), weights)

    def equilibrium(self):
        names = sorted(self.contracts)
        system = np.eye(len(names))
        for k, i in enumerate(names):
            for j, w in self.contracts[i].weights.items():
                system[k, names.index(j)] -= w
        return dict(
            zip(names, np.linalg.solve(system, [self.contracts[i].shift for i in names]), strict=True)
        )

    def play(self, i, extra, make):
        game = LocalGame(self.contracts[i], ConvergenceTest(THRESHOLD), {})
        return together(
            lambda r: make(game, len(self.in_neighbours[i]), None, r),
            lambda r: in_rounds(lambda q: counters(extra, q), self.in_neighbours[i], throughout, r),
        )


def largest_final_distance(affines, seed, extra, slow, make=play_asynchronously):
    """Play over a lossy network until all agents stop. Return the largest distance from the equilibrium, and
    the rounds of the stopping rule in which the agents stopped.
    """
    protocols = {i: affines.play(i, extra, make) for i in affines.in_neighbours}
    net = Lossy(protocols, affines.in_neighbours, 0.3, seed, delay=6, twice=0.2)
    rng = random.Random(seed)
    sluggish = set(rng.sample(sorted(affines.in_neighbours), max(1, len(affines.in_neighbours) // 3)))
    tags = {}
    while len(net.results) < len(affines.in_neighbours):
        net.down = {i for i in sluggish if rng.random() < slow} - set(net.results)
        for i, say in net.says.items():
            if i not in net.results:
                tags[i] = say.body[1][0]
        net.step()
        assert net.ticks < 60_000
    exact = affines.equilibrium()
    off = max(abs(float(r.outcome.allocation[0]) - exact[i]) for i, r in net.results.items())
    return off, set(tags.values())


def without_anchor(game, neighbours, max_ticks=None, resume=None):
    """Play asynchronously with an unsound test that treats one small step as convergence."""
    message, quiet = game.contract.opening(), False
    while True:
        heard = yield Say(message, kind="play", report=quiet, snapshot=())
        if len(heard.messages) == neighbours:
            if heard.decision is not None:
                return PlayResult(Outcome(message[0], np.zeros(1), 0.0), 0, 0.0, True)
            reply = game.contract.best_response(game.contract.view(heard.messages))
            quiet = float(np.abs(reply - message).max()) <= game.rest.threshold
            message = reply


def diameter(graph):
    return nx.diameter(nx.Graph(graph))


COMPLETE = named(nx.complete_graph(10))


@pytest.mark.extended(but=["0-0.5"])
@pytest.mark.parametrize("factor", [0.5, 0.9, 0.97])
@pytest.mark.parametrize("seed", range(4))
def test_final_messages_are_within_the_tolerance_of_the_threshold(seed, factor):
    graph = random_graph(5 + seed, seed, directed=False) if seed else named(nx.complete_graph(6))
    affines = Affines(graph, seed, factor, aligned=seed % 2 == 0)
    off, tags = largest_final_distance(affines, seed, diameter(graph) + 1, 0.5)
    assert off <= THRESHOLD / (1.0 - factor)
    assert len(tags) == 1


@pytest.mark.extended("takes over a quarter of a second")
def test_play_without_an_anchor_violates_the_tolerance():
    """Test that treating one small step as convergence violates the accuracy guarantee. When updates arrive
    one at a time, a small step does not imply a small error.
    """
    affines = Affines(COMPLETE, 0, 0.99, aligned=True)
    off, _ = largest_final_distance(affines, 0, diameter(COMPLETE) + 1, 0.0, without_anchor)
    assert off > THRESHOLD / (1.0 - 0.99)


def test_agent_waits_for_all_neighbours_and_converges_only_near_its_anchor():
    g = play_asynchronously(
        LocalGame(Affine(1.0, {"a": 0.5, "b": 0.0}), ConvergenceTest(0.2), {"fact": 1.0}), 2
    )
    said = next(g)
    assert (float(said.body[0, 0]), said.report, said.record) == (0.0, False, {"fact": 1.0})

    def hear(**bodies):
        say = g.send(Heard({j: np.array([[x]]) for j, x in bodies.items()}))
        return round(float(say.body[0, 0]), 6), say.report

    assert hear() == (0.0, False)
    assert hear(a=1.0) == (0.0, False)
    # The agent keeps its best response 1.0 as a reference value. It counts as converged only while later
    # responses stay near that value.
    assert hear(a=0.0, b=9.0) == (1.0, False)
    assert hear(a=0.1, b=9.0) == (1.05, True)
    assert hear(a=0.19, b=9.0) == (1.095, True)
    # Small steps add up. This response moved only about 0.05, but is now 0.15 from the reference value 1.0,
    # so the agent no longer counts as converged.
    assert hear(a=0.3, b=9.0) == (1.15, False)
    assert hear(a=0.2, b=9.0) == (1.1, True)


def test_divergence_is_reported():
    g = play_asynchronously(LocalGame(Affine(0.0, {"a": 1e60}), ConvergenceTest(0.2), {}), 1)
    next(g)
    with pytest.raises(Diverged, match="the next message has size 1e\\+120"):
        g.send(Heard({"a": np.array([[1e60]])}))


# -- whole runs -----------------------------------------------------------------------------------------


def rules(n, tolerance=1e-6):
    stopping = {"rule": "counters", "tolerance": tolerance, "scale": None}
    return {
        "mechanism": "private-goods",
        "capacities": [float(n)],
        "eta": 25.0,
        "parameters": "tuned",
        "learning": "cournot",
        "stopping": stopping,
    }


GRAPHS = {"tree": tree(7), "er": erdos_renyi(8, 0.4, seed=3), "directed": one_way_ring(5, ((0, 2),))}


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(("name", "seed"), [("tree", 0), ("er", 1), ("directed", 0)])
def test_allocation_meets_the_tolerance_and_all_stop_in_the_same_pulse(name, seed):
    graph = GRAPHS[name]
    utilities = thesis(graph, seed)
    given = parts(graph, utilities, rules(len(graph)))
    slow = sorted(graph)[seed]
    ticking = {i: replace(part, tick=10 * TICK if i == slow else TICK) for i, part in given.items()}
    net = Network(ticking, allocate_freely, seed, durable=False, fate=lossy(0.3, 20 * TICK))
    results = net.run()
    x, _ = utilities.optimum([float(len(graph))])
    off = max(abs(results[i].allocation[0] - x[k, 0]) for k, i in enumerate(sorted(graph)))
    assert off <= 1e-6
    assert len({r.stopped for r in results.values()}) == 1
    assert all(r.satisfied and r.agents == len(graph) for r in results.values())
    assert set(net.rejected) <= {"duplicate", "overtaken"}


def lossy(loss, longest):
    def fate(rng, src, dst, topic, now):
        return () if rng.random() < loss else (rng.uniform(0.0, longest),)

    return fate


@pytest.mark.extended("takes over a quarter of a second")
def test_resuming_a_whole_run_from_a_snapshot_repeats_its_messages():
    graph = GRAPHS["tree"]
    given = parts(graph, thesis(graph, 1), rules(len(graph), 1e-2))
    listens = in_neighbours(graph)

    def fresh():
        return Lossy({i: allocate_freely(p) for i, p in given.items()}, listens, 0.2, 5, delay=2)

    def again(i, snapshot):
        return allocate_freely(given[i], snapshot)

    assert assert_goes_on_from_snapshots(fresh, again, every=40) > 10
