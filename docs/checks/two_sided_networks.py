"""Measure the convergence and the efficiency of the two-sided network market on random networks.

    python docs/checks/two_sided_networks.py

The networks are directed graphs of 3 to 5 nodes. They have up to 4 consumers with logarithmic valuations, and
2 to 4 suppliers per edge with quadratic or cubic costs. The largest component runs to a tolerance of 1e-7.
"""

from __future__ import annotations

import random
import sys
from dataclasses import asdict
from typing import Any

import networkx as nx

from vicinal.interface.game import FinishedRun, Game
from vicinal.mechanisms.proportional._evaluation.network_judge import judge
from vicinal.mechanisms.proportional._protocol.network_agent import run_network_market_agent
from vicinal.mechanisms.proportional._scenario.network_environment import (
    build_communication_graph,
    find_simple_routes,
)
from vicinal.node.protocol import lockstep
from vicinal.runner._judge.components import Component

SEEDS = range(40)


def drawn(seed: int) -> Game | None:
    """Return a random network game, or None if no consumer has a route."""
    rng = random.Random(seed)
    places = rng.randint(3, 5)
    graph = nx.gnm_random_graph(places, rng.randint(places, 2 * places - 1), seed=seed, directed=True)
    arcs = {f"e{a}{b}": (f"p{a}", f"p{b}") for a, b in graph.edges}
    own: dict[str, Any] = {}
    for k in range(rng.randint(1, 4)):
        source, sink = (f"p{place}" for place in rng.sample(range(places), 2))
        if routes := find_simple_routes(arcs, source, sink):
            value = {"form": "log", "weight": rng.uniform(0.5, 3.0), "scale": rng.uniform(0.5, 2.0)}
            used = {e: list(arcs[e]) for route in routes for e in route}
            ends = {"source": source, "sink": sink, "arcs": used, "routes": routes}
            own[f"q{k}"] = {"role": "consumer", "valuation": value, **ends}
    for e in sorted({e for one in own.values() for e in one["arcs"]}):
        own[e] = {"role": "resource"}
        for k in range(rng.randint(2, 4)):
            cost = {"form": "quadratic", "slope": rng.uniform(0.3, 2.0)}
            if rng.random() < 0.5:
                cost = {"form": "power", "factor": rng.uniform(0.2, 1.0), "exponent": 3.0}
            own[f"{e}-{k}"] = {"role": "supplier", "cost": cost, "edge": e}
    if not own:
        return None
    there = max(
        nx.strongly_connected_components(build_communication_graph(own)),
        key=lambda part: (len(part), min(part)),
    )
    own = {i: one for i, one in own.items() if i in there}
    return Game(
        {"safeguarded": True, "stopping": {"tolerance": 1e-7, "max_rounds": 1000}},
        own,
        build_communication_graph(own),
    )


def say(text: str) -> None:
    """Print a line."""
    sys.stdout.write(f"{text}\n")


def main() -> None:
    """Print one line per network, followed by the extreme values."""
    rounds, ratios, regrets = [], [], []
    for seed in SEEDS:
        if (game := drawn(seed)) is None:
            continue
        parts = game.parts("check")
        hears = {i: part.hears for i, part in parts.items()}
        ended = lockstep.run({i: run_network_market_agent(part) for i, part in parts.items()}, hears)
        results = {i: asdict(result) for i, result in ended.results.items()}
        whole = Component(tuple(parts), (), 0, None, ended.rounds, None)
        found, first = judge(FinishedRun(game, (whole,), results)), next(iter(results.values()))
        edges = sum(own["role"] == "resource" for own in game.own.values())
        satisfied = all(result["satisfied"] for result in results.values())
        say(
            f"seed {seed:2}: {len(parts):2} agents, {edges} edges, closed: {len(found['closed'])}, "
            f"{first['play_rounds']:3} rounds, {'at rest' if satisfied else 'NOT AT REST'}, "
            f"regret {max(found['regrets'].values()):.0e}, ratio {found['ratio']:.4f}"
        )
        rounds.append(first["play_rounds"])
        ratios.append(found["ratio"])
        regrets.append(max(found["regrets"].values()))
    say(
        f"{len(rounds)} networks: {min(rounds)} to {max(rounds)} rounds, largest regret {max(regrets):.0e}, "
        f"ratios {min(ratios):.4f} to {max(ratios):.4f}"
    )


if __name__ == "__main__":
    main()
