"""Compare three price update rules (PADR, FAST-PADR and Newton) on 45 random unicast networks.

    python docs/checks/network_random.py [SEED]

There are 15 networks for each of three route models: shortest paths in a random graph, paths to the root of a
random tree, and random sets of links. They have 8 to 39 agents, 3 to 19 links, and logarithmic, exponential
and square-root utilities. Networks without two agents with x* > 0 on every link (A4) are skipped, because the
published mechanism misses their optimum.

The script counts price moves from price 1 until max |x - x*| / max x* stays below 1e-2, 1e-4 and 1e-6. The
reference figures also use 45 such networks, but their sampling method is unknown.
"""

from __future__ import annotations

import random
import sys
from itertools import pairwise
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING

import networkx as nx

sys.path.insert(0, str(Path(__file__).parents[2]))

from network_variants import rounds

from vicinal.mechanisms.network._evaluation.optimum import (
    WelfareProgramNotSolved,
    build_welfare_program,
    solve_welfare_program,
)
from vicinal.mechanisms.network._protocol.contracts.links import LinkConstraint
from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract
from vicinal.mechanisms.network._protocol.contracts.valuations import (
    ExponentialValuation,
    LogValuation,
    SquareRootValuation,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

EACH, LIMIT = 15, 900
AGENTS, LINKS = (8, 39), (3, 19)
POSITIVE = 1e-6  # a share counts as positive above this fraction of the largest share
VARIANTS = {"PADR": "padr", "FAST-PADR": "fast", "Newton": "whole H"}


def shortest_paths(rng: random.Random, agents: int) -> list[list[str]]:
    """Return routes that are shortest paths between random nodes of a random connected graph."""
    nodes = rng.randint(4, 10)
    edges = min(rng.randint(nodes, 18), nodes * (nodes - 1) // 2)
    graph = nx.gnm_random_graph(nodes, edges, rng)
    for a, b in zip(range(nodes), range(1, nodes), strict=False):
        if not nx.has_path(graph, a, b):
            graph.add_edge(a, b)
    pairs = [rng.sample(range(nodes), 2) for _ in range(agents)]
    paths = [nx.shortest_path(graph, a, b) for a, b in pairs]
    return [["-".join(map(str, sorted(hop))) for hop in pairwise(path)] for path in paths]


def to_the_root(rng: random.Random, agents: int) -> list[list[str]]:
    """Return routes from random nodes of a random tree to its root."""
    links = rng.randint(*LINKS)
    parent = {k: rng.randrange(k) for k in range(1, links + 1)}

    def way(k: int) -> list[str]:
        return [] if k == 0 else [str(k), *way(parent[k])]

    return [way(rng.randint(1, links)) for _ in range(agents)]


def any_few(rng: random.Random, agents: int) -> list[list[str]]:
    """Return routes that consist of one to four random links."""
    links = [str(k) for k in range(rng.randint(*LINKS))]
    return [rng.sample(links, rng.randint(1, min(4, len(links)))) for _ in range(agents)]


MODELS: tuple[Callable[[random.Random, int], list[list[str]]], ...] = (shortest_paths, to_the_root, any_few)


def network(rng: random.Random, model: Callable[[random.Random, int], list[list[str]]]) -> dict | None:
    """Sample a network and return its agents' contracts. Return None if it has the wrong size, or if some
    link has fewer than two agents with a positive optimal share (assumption A4).
    """
    routes = model(rng, rng.randint(*AGENTS))
    users: dict[str, list[int]] = {}
    for i, route in enumerate(routes):
        for name in route:
            users.setdefault(name, []).append(i)
    if not LINKS[0] <= len(users) <= LINKS[1] or min(map(len, users.values())) < 2:
        return None
    names = [f"a{i:02}" for i in range(len(routes))]
    links = {
        name: LinkConstraint(name, rng.uniform(2.0, 10.0), {names[i]: rng.uniform(0.5, 2.0) for i in who})
        for name, who in users.items()
    }
    contracts = {}
    for name, route in zip(names, routes, strict=True):
        family, w, s = (
            rng.choice((LogValuation, ExponentialValuation, SquareRootValuation)),
            rng.uniform(2.0, 12.0),
            rng.uniform(0.5, 2.0),
        )
        contracts[name] = UnicastContract(name, family(w, s), [links[link] for link in route])
    try:
        best = solve_welfare_program(
            build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
        ).allocation
    except WelfareProgramNotSolved:
        # The central solver is not accurate enough if the links' constraints are linearly dependent.
        return None
    least = POSITIVE * max(best.values())
    enough = all(sum(best[i] > least for i in link.coefficients) >= 2 for link in links.values())
    return contracts if enough else None


def networks(seed: int) -> Iterator[dict]:
    """Yield ``EACH`` random networks for each way of generating routes in ``MODELS``."""
    for model in MODELS:
        rng, found = random.Random(f"{seed} {model.__name__}"), 0
        while found < EACH:
            if (contracts := network(rng, model)) is not None:
                found += 1
                yield contracts


def main() -> None:
    """Print the tables."""
    seed = int(sys.argv[1]) if len(sys.argv) > 1 else 0
    found = [{name: rounds(c, v, LIMIT) for name, v in VARIANTS.items()} for c in networks(seed)]
    sys.stdout.write("| prices | median to 1e-2/1e-4/1e-6 | at most |\n|---|---|---|\n")
    for name in VARIANTS:
        columns = list(zip(*(each[name] for each in found), strict=True))
        ends = "/".join(str(max(c)) if max(c) < LIMIT else "-" for c in columns)
        sys.stdout.write(f"| {name} | {'/'.join(f'{median(c):g}' for c in columns)} | {ends} |\n")
    sys.stdout.write("\n| times faster than PADR | median | least |\n|---|---|---|\n")
    for name in [name for name in VARIANTS if name != "PADR"]:
        ratios = [
            [p / max(1, q) for p, q in zip(each["PADR"], each[name], strict=True)]
            for each in found
            if each["PADR"][2] < LIMIT
        ]
        columns = list(zip(*ratios, strict=True))
        shown = ("/".join(f"{f(c):.1f}" for c in columns) for f in (median, min))
        sys.stdout.write(f"| {name} ({len(ratios)} networks) | {' | '.join(shown)} |\n")


if __name__ == "__main__":
    main()
