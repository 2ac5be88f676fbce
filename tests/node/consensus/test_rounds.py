"""Test that the consensus protocols, and NumPy models of them, converge in the expected number of rounds."""

import random
import statistics

import numpy as np
import pytest

from benchmarks.consensus_rounds import SEEDS, SPEC, inputs, interval, network, rounds_by_numpy, rounds_of
from tests.node.instances import in_neighbours, random_graph

CELLS = [
    (primitive, graph, percent, expected)
    for primitive, graphs in SPEC.items()
    for graph, losses in graphs.items()
    for percent, expected in losses.items()
]
BY_NUMPY = ("minimum", "ratio", "flow")


def is_slow(graph, percent, expected):
    """Return whether a case takes a median over many long runs with message loss. Every algorithm keeps its
    cases on the random graph, where it converges fastest.
    """
    return percent > 0 and graph != "er" and expected > 50


def cells(*, lossless: bool, primitives: tuple[str, ...], within: float):
    """Return the test cases that are cheap to simulate, for the consensus algorithms in ``primitives``.

    A case is cheap if its expected number of rounds, times a factor for the graph's size, is at most
    ``within``.
    """
    sizes = {"ring": 3, "grid": 33}
    return [
        pytest.param(
            *cell, id="-".join(map(str, cell[:3])), marks=[pytest.mark.slow] if is_slow(*cell[1:]) else []
        )
        for cell in CELLS
        if cell[0] in primitives and (cell[2] == 0) == lossless and cell[3] * sizes.get(cell[1], 1) <= within
    ]


@pytest.mark.extended(but=["minimum-tree-0"])
@pytest.mark.parametrize(
    ("primitive", "graph", "percent", "expected"), cells(lossless=True, primitives=BY_NUMPY, within=2000)
)
def test_median_rounds_without_loss_match_the_spec_exactly(primitive, graph, percent, expected):
    found = [
        rounds_by_numpy(primitive, network(graph), inputs(network(graph), seed), 0.0, 1, None)[0]
        for seed in range(SEEDS[graph])
    ]
    # Allow half a round, because the expected medians were rounded up or down to whole numbers.
    assert abs(statistics.median(found) - expected) <= 0.5, found


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize(
    ("primitive", "graph", "percent", "expected"),
    cells(
        lossless=True,
        primitives=("metropolis", *(name for name in SPEC if name.startswith("chebyshev"))),
        within=500,
    ),
)
def test_metropolis_rounds_match_the_spec_exactly(primitive, graph, percent, expected):
    listens = network(graph)
    found = [rounds_of(primitive, listens, inputs(listens, seed), 0.0, seed) for seed in range(SEEDS[graph])]
    assert abs(statistics.median(found) - expected) <= 0.5, found


@pytest.mark.extended(but=["minimum-tree-30"])
@pytest.mark.parametrize(
    ("primitive", "graph", "percent", "expected"), cells(lossless=False, primitives=BY_NUMPY, within=1600)
)
def test_where_messages_are_lost_the_median_over_draws_is_within_five_per_cent(
    primitive, graph, percent, expected
):
    # Draw the most samples for minimum consensus, whose round count varies most and is cheapest to simulate.
    draws = 400 if primitive == "minimum" else 50 if expected < 200 else 10
    mean, low, high = interval(primitive, graph, percent / 100, draws)
    # The mean number of rounds must be within 5 % of the expected one. For short runs that is less than one
    # round, so also accept an expected value inside the samples' 95 % interval.
    assert abs(mean / expected - 1) <= 0.05 or low <= expected <= high, (mean, low, high)


@pytest.mark.extended(but=["minimum-0.0-tree"])
@pytest.mark.parametrize("graph", ["tree", "er", "path", "random"])
@pytest.mark.parametrize("loss", [0.0, 0.6])
@pytest.mark.parametrize("primitive", BY_NUMPY)
def test_both_implementations_agree_under_the_same_message_losses(primitive, graph, loss):
    if (primitive, graph) == ("ratio", "path"):
        pytest.skip("takes thousands of rounds")
    listens = in_neighbours(random_graph(9, 4, directed=False)) if graph == "random" else network(graph)
    x = inputs(listens, 3)
    rng = random.Random(7)
    by_numpy = rounds_by_numpy(
        primitive, listens, x, loss, 1, lambda count: np.array([[rng.random() for _ in range(count)]])
    )
    by_generators = rounds_of(primitive, listens, x, loss, 7)
    # Flow updating may differ by one round, because the protocol sums flows exactly and the NumPy model sums
    # them sequentially.
    assert abs(by_numpy[0] - by_generators) <= (primitive == "flow")
