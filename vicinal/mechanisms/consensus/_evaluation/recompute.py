"""Recompute every agent's result of a consensus run from the scenario."""

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

import networkx as nx

from vicinal.mechanisms._result_fields import ExpectedField, compare_result_fields
from vicinal.mechanisms.consensus._protocol.schema import typed_inputs, typed_results, typed_rules
from vicinal.node.consensus._gossip.accuracy import COORDINATES_PER_BLOCK
from vicinal.node.consensus._primitives.catalogue import EXACT_ALGORITHMS, SCALAR_AVERAGES
from vicinal.node.consensus._runs.array_average import needs_array_averaging
from vicinal.node.consensus._runs.relative_tolerance import needs_input_range

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.interface.checks import Check
    from vicinal.interface.game import FinishedRun, Game
    from vicinal.mechanisms.consensus._protocol.schema import ConsensusInput, ConsensusRules


def compare_outcome(run: FinishedRun, numbers: Mapping[str, object]) -> Check:
    """Compare the values of trimmed averaging with a central replay. The judge compares all other values."""
    return compare_result_fields(run.results, _recompute_trimmed_values(run.game))


def recompute_result_fields(recorded_run: RecordedRun) -> Iterator[ExpectedField]:
    """Yield the expected result fields for the scenario's graph and values.

    The computed value is included only for trimmed averaging. The ``efficiency`` check covers the others.
    """
    game = recorded_run.loaded.game()
    rules, private = typed_rules(game.rules), typed_inputs(game.private)
    primitive = rules["primitive"]
    tree = _build_breadth_first_tree(game.graph) if primitive == "tree" else {}
    for i, result in typed_results(recorded_run.results).items():
        expected = {"primitive": primitive, "exact": primitive in EXACT_ALGORITHMS}
        expected |= tree.get(i, dict.fromkeys(("root", "parent", "height")))
        if not recorded_run.free:
            diameter, total = result["diameter"], recorded_run.accounts[i]["rounds"]
            rounds = total - _count_setup_rounds(rules, private[i], diameter)
            # Agents that were set up by version 0.15 or earlier did not flood the range in this case.
            is_uncentred = "centred" in private[i] and result["rounds"] == rounds + diameter
            expected["rounds"] = rounds + diameter if is_uncentred else rounds
        for name, value in expected.items():
            yield ExpectedField(i, name, value)
    yield from _recompute_trimmed_values(game)


def _recompute_trimmed_values(game: Game) -> Iterator[ExpectedField]:
    """Yield each agent's value if the primitive is trimmed averaging, and otherwise nothing."""
    if typed_rules(game.rules)["primitive"] != "trimmed":
        return
    size = max(abs(private_input["value"][0]) for private_input in typed_inputs(game.private).values())
    for i, value in _replay_trimmed_averaging(game).items():
        yield ExpectedField(i, "value", [value], size)


def _count_setup_rounds(rules: ConsensusRules, private: ConsensusInput, diameter: int) -> int:
    """Return the number of rounds that agents spend on setup, such as finding the graph's diameter, before
    the consensus algorithm begins.
    """
    if rules["primitive"] == "diameter":
        return 0
    rounds = diameter + 1 if "diameter" in rules else 2 * diameter + 2
    if needs_array_averaging(rules, private):
        # Agents find the smallest and largest input by flooding. A long vector is split into pieces of
        # ``COORDINATES_PER_BLOCK`` entries, which are flooded one after another.
        return rounds + diameter * math.ceil(len(private["value"]) / COORDINATES_PER_BLOCK)
    if rules["primitive"] == "trimmed" or needs_input_range(rules, private):
        # Add the rounds of one more flood, which takes as many as the graph's diameter. In trimmed averaging,
        # this flood finds the smallest node degree. In other algorithms it finds the range of the inputs.
        rounds += diameter
    if rules["primitive"] in SCALAR_AVERAGES:
        rounds += SCALAR_AVERAGES[rules["primitive"]].setup_rounds
    return rounds


def _build_breadth_first_tree(graph: nx.DiGraph) -> dict[str, dict[str, Any]]:
    """Return each agent's position in the breadth-first tree, with ties broken by the smallest id."""
    root = min(graph)
    hops = nx.single_source_shortest_path_length(graph, root)
    positions: dict[str, dict[str, Any]] = {i: {"root": root, "parent": None, "height": 0} for i in graph}
    for i in sorted(hops.keys() - {root}, key=hops.__getitem__, reverse=True):
        parent = positions[i]["parent"] = min(j for j in graph.successors(i) if hops[j] < hops[i])
        positions[parent]["height"] = max(positions[parent]["height"], positions[i]["height"] + 1)
    return positions


def _replay_trimmed_averaging(game: Game) -> dict[str, float]:
    """Return the estimates of trimmed averaging after its fixed number of rounds."""
    rules = typed_rules(game.rules)
    estimates = {
        i: float(private_input["value"][0]) for i, private_input in typed_inputs(game.private).items()
    }
    for _ in range(rules["stopping"]["max_rounds"]):
        kept = {
            i: _list_kept_values(x, [estimates[j] for j in game.graph[i]], rules["f"])
            for i, x in estimates.items()
        }
        estimates = {i: math.fsum(values) / len(values) for i, values in kept.items()}
    return estimates


def _list_kept_values(own: float, heard: list[float], f: int) -> list[float]:
    """Return the values that an agent averages: all but the f largest above its own and f smallest below.

    The agents' function for this is not used, so that a fault in it shows.
    """
    below = sorted(x for x in heard if x < own)
    above = sorted((x for x in heard if x > own), reverse=True)
    return [own] * (1 + heard.count(own)) + below[f:] + above[f:]
