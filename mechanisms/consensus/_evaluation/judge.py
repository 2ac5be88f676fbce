"""Compare the results of a consensus run with the centrally computed values."""

from __future__ import annotations

import math
import sys
from typing import TYPE_CHECKING, Any

import networkx as nx
import numpy as np

from vicinal.interface._comparison import relative_error
from vicinal.interface.checks import EFFICIENCY, FEASIBILITY, Check, measured, shown
from vicinal.mechanisms.consensus._protocol.schema import typed_inputs, typed_results, typed_rules
from vicinal.mechanisms.consensus._scenario.mixing import second_eigenvalue
from vicinal.node.consensus._analysis.reference_results import ConsensusProblem
from vicinal.node.consensus._gossip.accuracy import MAX_RECORDED_COORDINATES
from vicinal.node.consensus._runs.synchronous_run import EXACT_ALGORITHMS

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from vicinal.interface.game import FinishedRun
    from vicinal.mechanisms.consensus._protocol.schema import ConsensusInput, ConsensusRules
    from vicinal.runner._judge.result import Result

# At most this many connected components get their own line in the output.
MAX_LISTED_COMPONENTS = 8
# The consensus algorithms whose estimates are convex combinations of the inputs in every round.
CONVEX_ALGORITHMS = ("ratio", "metropolis", "trimmed")
# How far rounding may push an estimate outside the range of the inputs, as a fraction of the largest input.
RANGE_TOLERANCE = 1e-12


def judge(run: FinishedRun) -> dict[str, object]:
    """Compare the agents' values with the exact ones, separately in each connected component.

    Returns:
        primitive: the name of the primitive.
        primitive_rounds: the rounds (or ticks) spent in the primitive itself.
        values: each agent's value; empty if it never had an estimate.
        expected: the exact value for the largest component.
        expected_in: the exact value for each of ``components``; [] for one without a result.
        inputs_in: for trimmed averaging, the smallest and largest input of each component; otherwise [].
        error: the largest absolute error, or for trimmed averaging the distance from the range of the inputs.
            None if an agent has no value.
        spread: the largest difference between two agents of a component in any coordinate. None if an agent
            has no value.
        identical: whether the values are bit-identical within each component.
        exact: whether the primitive guarantees identical values.
        tolerance: the guaranteed bound on ``error``; 0 for exact primitives.
        scaled_error: for averages of vectors, the largest error relative to its own coordinate's tolerance.
        shape: the shape of inputs with several axes; ``values`` are flattened in row-major order.
        second_eigenvalue: of the mixing matrix, if the run has a fixed one.
        bypassed: the silent edges that an asynchronous run did without, if any.
        diameters: the diameters that agents reported, if any of them is wrong.
        beyond: the largest distance of a recorded estimate from the range of the inputs, relative to the
            largest input. None without a record, or if estimates need not be convex combinations.
        rounds_to_tolerance: the rounds of the primitive until all estimates were first within ``tolerance``
            of the mean. None without a complete record, or if the run does not average over all agents.
            Only recorded rounds count, so a thinned record gives a number up to about 2 % too large.
    """
    private = typed_inputs(run.game.private)
    rules, results, parts = typed_rules(run.game.rules), typed_results(run.results), run.finished_components
    primitive = rules["primitive"]
    exact = primitive in EXACT_ALGORITHMS
    errors: list[float] = []
    spreads: list[float] = []
    limits: list[float] = []
    scaled: list[float] = []
    identical, expected, inputs = True, {}, {}
    for part in parts:
        truth = build_reference_solution(private, part.agents)
        found = [list(results[i]["value"]) for i in part.reported]
        expected[part.agents] = list(truth.exact_result(primitive, part.diameter))
        inputs[part.agents] = [truth.minimum[0], truth.maximum[0]]
        errors.extend(truth.max_error(primitive, value, part.diameter) for value in found)
        allowed = error_bounds_per_coordinate(rules, truth)
        limits.append(max(allowed))
        if not exact and len(allowed) > 1 and all(found):
            scaled.append(float((np.abs(np.subtract(found, truth.mean)) / allowed).max()))
        if all(found):
            spreads.extend(max(c) - min(c) for c in zip(*found, strict=True))
        identical = identical and len({tuple(map(float.hex, value)) for value in found}) == 1
    values = {i: list(r["value"]) for i, r in results.items()}
    numbers: dict[str, Any] = {
        "primitive": primitive,
        "primitive_rounds": max(int(r["rounds"]) for r in results.values()),
        "values": values,
        "expected": expected[parts[0].agents],
        "error": max(errors) if all(map(math.isfinite, errors)) else None,
        "spread": max(spreads) if all(values.values()) else None,
        "identical": identical,
        "exact": exact,
        "tolerance": max(limits),
        "rounds_to_tolerance": None,
        "expected_in": [expected.get(part.agents, []) for part in run.components],
        "inputs_in": [inputs.get(part.agents, []) for part in run.components]
        if primitive == "trimmed"
        else [],
    }
    numbers["play_rounds"] = numbers["primitive_rounds"]
    bypassed = sorted({tuple(edge) for r in results.values() for edge in r.get("bypassed", ())})
    whole = len(parts[0].agents) == len(run.game.graph)
    optional = {
        "scaled_error": min(max(scaled), sys.float_info.max) if scaled else None,
        "shape": next(iter(private.values())).get("shape"),
        "second_eigenvalue": second_eigenvalue(rules, run.game.graph) if whole else None,
        "bypassed": [list(edge) for edge in bypassed] or None,
    }
    numbers |= {key: value for key, value in optional.items() if value is not None}
    if run.thorough and "diameter" not in rules:
        told = {int(r["diameter"]) for r in results.values()}
        numbers["diameters"] = (
            sorted(told) if told != {_diameter_without_edges(run.game.graph, bypassed)} else []
        )
    if run.record is not None:
        numbers["rounds_to_tolerance"] = _rounds_to_tolerance(run, numbers)
        numbers["beyond"] = _excess_beyond_input_range(run)
    return numbers


def build_reference_solution(
    private: Mapping[str, ConsensusInput], agents: Iterable[str]
) -> ConsensusProblem:
    """Return an object that computes the exact consensus results from these agents' private inputs."""
    values = {i: private[i]["value"] for i in agents}
    return ConsensusProblem(values, {i: private[i]["weight"] for i in values if "weight" in private[i]})


def _diameter_without_edges(graph: nx.DiGraph, bypassed: Iterable[tuple[str, ...]]) -> int | None:
    """Return the graph's diameter after removing the ``bypassed`` edges, or None if it is then
    disconnected.
    """
    rest = nx.DiGraph(graph.edges) if bypassed else graph
    for a, b in bypassed:
        rest.remove_edges_from([(a, b), (b, a)])
    return int(nx.diameter(rest)) if nx.is_strongly_connected(rest) else None


def error_bounds_per_coordinate(rules: ConsensusRules, truth: ConsensusProblem) -> list[float]:
    """Return the guaranteed bound on the absolute error of each coordinate of the consensus value."""
    return [absolute_error_bound(rules, *bounds) for bounds in zip(truth.minimum, truth.maximum, strict=True)]


def absolute_error_bound(rules: ConsensusRules, low: float, high: float) -> float:
    """Return the guaranteed bound on an estimate's absolute error, for inputs from ``low`` to ``high``."""
    if rules["primitive"] in (*EXACT_ALGORITHMS, "trimmed"):
        return 0.0
    tolerance = float(rules["stopping"]["tolerance"])
    if not rules["stopping"].get("relative"):
        return tolerance
    # Allow for three floating-point rounding errors: one in the agent's estimate and two in the centrally
    # computed mean. Each is proportional to the magnitude of the inputs.
    return tolerance * (high - low) + 2.0 * math.ulp(max(abs(low), abs(high)))


def _excess_beyond_input_range(run: FinishedRun) -> float | None:
    private = typed_inputs(run.game.private)
    rules = typed_rules(run.game.rules)
    if run.record is None or rules["primitive"] not in CONVEX_ALGORITHMS or rules.get("rho") is not None:
        return None
    if "accelerate" in rules or any(len(own["value"]) > 1 for own in private.values()):
        return None
    series = (piece.series("estimate")[1] for piece in run.record._scan())
    extremes = [float(f(values)) for values in series if values.size for f in (np.nanmin, np.nanmax)]
    inputs = [own["value"][0] for own in private.values()]
    if not extremes:
        return None
    off = max(min(inputs) - min(extremes), max(extremes) - max(inputs), 0.0)
    return min(relative_error(off, *inputs), sys.float_info.max)


def _rounds_to_tolerance(run: FinishedRun, found: dict[str, Any]) -> int | None:
    assert run.record is not None
    if (
        found["exact"]
        or found["primitive"] == "trimmed"
        or len(run.components) > 1
        or len(found["expected"]) > 1
    ):
        return None
    if len(run.record.agents) != len(run.results):
        return None
    for piece in run.record._scan():
        rounds, values, _ = piece.series("estimate")
        close = (np.abs(values - found["expected"][0]) <= found["tolerance"]).all(axis=1)
        if close.any():
            break
    else:
        return None
    first = int(rounds[np.argmax(close)])
    # An estimate is recorded in the round that computes it, but sent in the next. Add 1 to get the round in
    # which it was sent.
    before = max(part.rounds or 0 for part in run.finished_components) - int(found["primitive_rounds"])
    return first + 1 - before


def list_checks(found: Result) -> Iterator[Check]:
    """Yield checks that the agents' values are correct and agree with each other, within the algorithm's
    guarantees.
    """
    group, loose = f"{found.primitive} compared with the exact value", bool(found.inputs_in)
    value = "an agent has no value" if found.error is None else f"{found.error:.1e}"
    promised = "must be exact" if not found.tolerance else f"tolerance {found.tolerance:.1e}"
    text = (
        "distance from the range of the inputs, which must be 0; the mean is not guaranteed"
        if loose
        else f"largest error; {promised}"
    )
    flaw = None
    if found.error is None:
        flaw = "an agent has no value"
    elif found.exact and not found.identical:
        flaw = "the agents' values are not identical"
    elif found.numbers.get("diameters"):
        flaw = f"agents found the diameters {found.diameters}, which do not match the graph"
    elif found.error <= found.tolerance and found.numbers.get("scaled_error", 0.0) > 1.0:
        flaw = f"the error of a coordinate is {found.scaled_error:.3g} times the tolerance for its range"
    if found.error is not None and found.error > found.tolerance and not loose:
        due = expected_value_by_agent(found)
        worst = max(found.values, key=lambda i: math.dist(found.values[i], due[i]))
        own = found.values[worst]
        text += (
            f"; agent {worst} reports value = "
            f"{own if len(own) <= MAX_RECORDED_COORDINATES else _format_numbers(own)}"
        )
    yield from _list_component_values(found, group)
    if edges := found.numbers.get("bypassed"):
        names = ", ".join(f"{a} - {b}" for a, b in edges)
        yield shown("bypassed", len(edges), f"silent edges: {names}", value=str(len(edges)), group=group)
    if found.rounds_to_tolerance is not None:
        after = f"{found.rounds_to_tolerance} rounds"
        yield shown(
            "converged", found.rounds_to_tolerance, f"to {found.tolerance:.1e}", value=after, group=group
        )
    number = math.inf if found.error is None else found.error
    yield measured(
        EFFICIENCY,
        number,
        found.tolerance,
        text,
        flaw,
        value=value,
        group=group,
        statement="every agent has the expected value",
    )
    if (beyond := found.numbers.get("beyond")) is not None:
        text = (
            "largest distance of a recorded estimate from the range of the inputs; only rounding is allowed"
        )
        yield measured(
            FEASIBILITY,
            beyond,
            RANGE_TOLERANCE,
            text,
            group=group,
            statement="recorded estimates are in the inputs' range",
        )
    same = "identical at every agent" if found.identical else "largest difference between two agents"
    spread = "-" if found.spread is None else f"{found.spread:.1e}"
    yield shown("spread", found.spread, same, value=spread, group=group)


def _list_component_values(found: Result, group: str) -> Iterator[Check]:
    """Yield output lines that show the computed and the expected value in each connected component."""
    word, wanted = ("inputs from", found.inputs_in) if found.inputs_in else ("expected", found.expected_in)
    parts = [
        (part, own) for part, own in zip(found.components, wanted, strict=False) if own and part.reported
    ]
    if len(parts) < 2:
        values = next(iter(found.values.values()))
        expected = parts[0][1] if parts else found.expected
        yield shown(
            "found",
            None,
            f"{word} {_format_range(expected, word)}",
            value=_format_numbers(values),
            group=group,
        )
        return
    for part, expected in parts[:MAX_LISTED_COMPONENTS]:
        of = (
            f"of {part.size} agents with {part.reported[0]}"
            if part.size > 1
            else f"of {part.reported[0]} alone"
        )
        value = _format_numbers(found.values[part.reported[0]])
        yield shown("found", None, f"{word} {_format_range(expected, word)}, {of}", value=value, group=group)
    if len(parts) > MAX_LISTED_COMPONENTS:
        text = f"in {len(parts) - MAX_LISTED_COMPONENTS} more components; see result.json"
        yield shown("found", None, text, value="...", group=group)


def _format_range(expected: list[float], word: str) -> str:
    return (
        " to ".join(_format_numbers([x]) for x in expected)
        if word == "inputs from"
        else _format_numbers(expected)
    )


def expected_value_by_agent(found: Result) -> dict[str, list[float]]:
    """Return each agent's expected value, which depends on its connected component."""
    if not found.expected_in:
        return dict.fromkeys(found.values, found.expected)
    parts = zip(found.components, found.expected_in, strict=True)
    return {agent: expected for part, expected in parts if expected for agent in part.agents}


def _format_numbers(values: list[float]) -> str:
    if len(values) > MAX_RECORDED_COORDINATES:
        return f"{_format_numbers(values[:2])}, ... ({len(values):,} numbers)"
    return ", ".join(f"{value:.6g}" for value in values)
