"""Compare whole vectorised averages with single agents, on seeded graphs and inputs."""

import random

import numpy as np
import pytest

from tests.node.consensus.test_vectorised_forms import format_bits
from tests.node.instances import in_neighbours, random_graph
from tests.node.stepping import join_blocks, trace
from vicinal.interface.registry import block_of
from vicinal.mechanisms.consensus._protocol import vectorised
from vicinal.node.consensus._runs.synchronous_run import run_consensus
from vicinal.node.protocol import AgentConfig, lockstep

RELATIVE = {"tolerance": 1e-4, "relative": True}


def configure(graph, private, **rules):
    rules |= {"mechanism": "consensus"}
    return {
        i: AgentConfig(i, "run", graph[i], graph[i], {"family": "value", **private[i]}, rules) for i in graph
    }


def draw_inputs(rng, graph, size):
    scale, offset = rng.choice([1e-3, 1.0, 1e6]), rng.choice([0.0, 1e9])
    return {i: {"value": [offset + scale * rng.gauss(0, 1) for _ in range(size)]} for i in graph}


def compare_with_single_agents(graph, configs, groups, stride):
    """Compare results, rounds, and the messages and measurements of every ``stride``-th round.

    Return the results and all messages of the single agents.
    """
    assert all(map(vectorised.fits, configs.values()))
    expected, expected_rounds = trace(graph, lambda i: run_consensus(configs[i]))
    blocks = [block_of({i: configs[i] for i in group}) for group in groups]
    measures = {}

    def observe(round_, messages):
        if messages._measure not in (None, dict):
            measures[round_] = messages._measure
        if round_ % stride == 0:
            for i, say in messages.says.items():
                assert format_bits(say) == format_bits(expected_rounds[round_][i]), (round_, i)

    with np.printoptions(floatmode="unique"):
        run = lockstep.run_block(join_blocks(graph, blocks) if len(blocks) > 1 else blocks[0], observe)
    assert (run.results, run.rounds) == (expected, len(expected_rounds))
    for round_, measure in measures.items():  # the recorder may ask after the round has ended
        columns = measure()
        for k, say in enumerate(expected_rounds[round_].values()):
            assert {name: x[k] for name, x in columns.items() if np.isfinite(x[k])} == say.record
    return expected, expected_rounds


@pytest.mark.extended(but=["0", "1"])
@pytest.mark.parametrize("seed", range(40))
def test_metropolis_on_arrays_has_the_bits_of_single_agents(seed):
    rng = random.Random(seed)
    graph = in_neighbours(random_graph(rng.randint(2, 4 + seed // 5), seed, directed=False))
    private = draw_inputs(rng, graph, rng.choice([1, 1, 2, 16]))
    rules = rng.choice([{"accelerate": True}, {"accelerate": True}, {"rho": 0.8}, {}])
    if "accelerate" not in rules or rng.random() < 0.6:
        for k, own in enumerate(private.values()):
            own["weight"] = rng.choice([1e-3, 1.0, 50.0, 0.0] if k else [1.0, 7.0])
    stopping = rng.choice(
        [RELATIVE, RELATIVE, {"tolerance": 1e-2}, RELATIVE | {"max_rounds": rng.randint(1, 9)}]
    )
    configs = configure(graph, private, primitive="metropolis", stopping=stopping, **rules)
    groups = [list(graph)[k::2] for k in range(2)] if seed % 2 else [graph]
    compare_with_single_agents(graph, configs, groups, stride=rng.choice([1, 3, 7]))


@pytest.mark.parametrize("groups", [["abcde"], ["ad", "bce"]], ids=["whole", "split"])
def test_relays_lack_an_estimate_at_first_and_their_placeholders_do_not_widen_the_range(groups):
    graph = {"a": ("b",), "b": ("a", "c"), "c": ("b", "d"), "d": ("c", "e"), "e": ("d",)}
    private = {i: {"value": [-1e12], "weight": 0.0} for i in graph}
    private |= {"a": {"value": [1.0], "weight": 1.0}, "b": {"value": [5.0], "weight": 3.0}}
    configs = configure(graph, private, primitive="metropolis", accelerate=True, stopping=RELATIVE)
    results, rounds = compare_with_single_agents(graph, configs, groups, stride=1)
    assert any(says["e"].kind == "metropolis-arrays" and says["e"].body[1] is None for says in rounds)
    assert results["e"].ignored_relays
    assert results["e"].value == pytest.approx([(1 * 1.0 + 3 * 5.0) / 4], abs=4e-4)


@pytest.mark.extended(but=["0-counters", "0-windows"])
@pytest.mark.parametrize("rule", ["counters", "windows"])
@pytest.mark.parametrize("seed", range(8))
def test_a_whole_graph_catches_up_on_its_stopping_rule_however_rarely_messages_are_read(seed, rule):
    rng = random.Random(seed)
    graph = in_neighbours(random_graph(4 + seed, seed, directed=False))
    stopping = RELATIVE | {"rule": rule, "detect_stall": True}
    primitive = ["ratio", "flow", "metropolis"][seed % 3]
    configs = configure(graph, draw_inputs(rng, graph, 1), primitive=primitive, stopping=stopping)
    compare_with_single_agents(graph, configs, [graph], stride=rng.choice([2, 5, 11]))
