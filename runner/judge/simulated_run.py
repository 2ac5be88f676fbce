"""What every simulated run promises, checked by one who knows everything: never early, never wrong.

Given are all parts, all results, and what every agent recorded in every round of the run in lockstep; the
other runs must equal that one bit for bit, so what holds for it holds for them.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict
from typing import Any

import networkx as nx

from vicinal.interface import plugins
from vicinal.interface.game import FinishedRun, Game
from vicinal.node.protocol.part import AgentConfig, AgentId
from vicinal.runner.judge._completion import complete_results
from vicinal.runner.judge.components import Component
from vicinal.runner.judge.result import Result, _evaluate

Records = Sequence[Mapping[AgentId, Mapping[str, float]]]
Check = Callable[[Mapping[AgentId, AgentConfig], Mapping[AgentId, Any], Records], Iterator[str]]


def lawful(
    parts: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any], records: Records
) -> Iterator[str]:
    """N and D are those of the graph, and the laws of the family hold."""
    first, size = next(iter(results.values())), (len(parts), diameter(parts))
    reported = getattr(first, "agents", None), getattr(first, "diameter", None)
    if any(value not in (None, actual) for value, actual in zip(reported, size, strict=True)):
        yield f"N = {reported[0]} and D = {reported[1]}, expected {size[0]} and {size[1]}"
    yield from kept(parts, results, records)


def kept(
    parts: Mapping[AgentId, AgentConfig], results: Mapping[AgentId, Any], records: Records
) -> Iterator[str]:
    """The laws of the family, if all agents were satisfied."""
    rules = dict(next(iter(parts.values())).contract)
    family, graph = plugins.family(rules["mechanism"]), graph_of(parts)
    plain = complete_results(family, {i: asdict(results[i]) for i in sorted(results)}, graph, len(records))
    first = next(iter(plain.values()))
    if not all(result["satisfied"] for result in plain.values()):
        return
    whole = Component(tuple(sorted(parts)), (), 0, first["diameter"], len(records), None)
    game = Game(rules, {i: dict(part.utility) for i, part in parts.items()}, graph)
    free = any(part.free for part in parts.values())
    environment = plugins.environment(family.environments[0]) if len(family.environments) == 1 else None
    numbers = _evaluate(family, FinishedRun(game, (whole,), plain, free, environment=environment))
    found = Result.of_play(family.name, whole, first, numbers)
    for law in family.checks(found):
        if law.verdict == "fail":
            yield f"{law.name}: {law.text}, promised {law.tolerance:.3g}{f'; {law.flaw}' if law.flaw else ''}"


def settles(taxes: Sequence[float]) -> Iterator[str]:
    """The sum of all taxes is the same number, bit for bit, whoever adds it up and in which order."""
    rng, order = random.Random(0), list(taxes)
    sums = {math.fsum(order)}
    for _ in range(5):
        rng.shuffle(order)
        sums.add(math.fsum(order))
    if len(sums) != 1 or not all(map(math.isfinite, sums)):
        yield f"the taxes add up to {sorted(sums)}, depending on the order"


def diameter(parts: Mapping[AgentId, AgentConfig]) -> int:
    """The largest distance between two agents."""
    graph = graph_of(parts)
    return int(nx.diameter(graph))


def graph_of(parts: Mapping[AgentId, AgentConfig]) -> nx.DiGraph:
    """Who hears whom."""
    graph: nx.DiGraph = nx.DiGraph([(i, j) for i, part in parts.items() for j in part.hears])
    graph.add_nodes_from(parts)  # somebody may be all alone
    return graph
