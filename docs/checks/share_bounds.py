"""Measure rounds to convergence and the final error when shares have floors and ceilings.

    python docs/checks/share_bounds.py [SEEDS]

Each mechanism runs on SEEDS (default 40) random trees of 3 to 15 agents, with one or two goods and quadratic
or log-cosh utilities. Shares are >= 0, and half of the problems have a common ceiling. The exit code is 1 if
an error exceeds the tolerance of 1e-6.
"""

from __future__ import annotations

import json
import sys
import tempfile
from pathlib import Path

import networkx as nx
import numpy as np

sys.path.insert(0, str(Path(__file__).parents[2]))

from vicinal.mechanisms.game.outcome import allocation_error_scale
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem, count_interior_shares
from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.mechanisms.summary._protocol.agent import run_summary_agent
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

LIMIT = 5000
PLAY = {"summary": run_summary_agent, "private-goods": allocate}


def drawn(seed: int, mechanism: str) -> dict:
    """Return a random scenario with bounded shares."""
    rng = np.random.default_rng(seed)
    n = int(rng.integers(3, 16))
    capacities = rng.uniform(0.5, n, int(rng.integers(1, 3))).tolist()
    tree = nx.random_labeled_tree(n, seed=seed)
    ceiling = {"ceiling": max(capacities) / n * float(rng.uniform(1.2, 6.0))} if rng.random() < 0.5 else {}
    return {
        "topology": {
            "nodes": [f"a{i:02}" for i in range(n)],
            "edges": [[f"a{i:02}", f"a{j:02}"] for i, j in tree.edges],
        },
        "environment": {"capacities": capacities, "floor": 0.0, **ceiling},
        "mechanism": {"name": mechanism, "solver": "best-response"},
        "utilities": {"family": ("quadratic", "log-cosh")[int(rng.integers(2))]},
        "stopping": {"max_rounds": LIMIT},
        "seed": seed,
    }


def played(seed: int, mechanism: str) -> tuple[int, float, int]:
    """Run a scenario, and return its number of rounds, its relative error and a count of agents. For each
    good, count the agents whose optimal share lies strictly between their floor and ceiling; the smallest
    count is returned.
    """
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "drawn.json"
        path.write_text(json.dumps(drawn(seed, mechanism)))
        loaded = load_scenario(path)
    parts, own = loaded.parts("check"), loaded.game().own
    best = build_welfare_problem(loaded.contract(), own).optimum().allocation
    hears = {i: part.hears for i, part in parts.items()}
    ended = lockstep.run({i: PLAY[mechanism](part) for i, part in parts.items()}, hears).results
    off = max(float(np.abs(np.array(a.allocation) - best[i]).max()) for i, a in ended.items())
    rounds = next(iter(ended.values())).play_rounds
    return (
        rounds,
        off / allocation_error_scale(loaded.contract(), len(own)),
        min(count_interior_shares(own, best)),
    )


def main() -> int:
    """Print the round counts and the largest error of each mechanism."""
    seeds = int(sys.argv[1]) if len(sys.argv) > 1 else 40
    farthest = 0.0
    for mechanism in PLAY:
        found = [played(seed, mechanism) for seed in range(seeds)]
        rounds = sorted(r for r, _, _ in found)
        worst = max((off for r, off, _ in found if r < LIMIT), default=0.0)
        farthest = max(farthest, worst)
        sys.stdout.write(
            f"{mechanism}, {seeds} trees: {rounds[seeds // 2]} rounds in the median, "
            f"{rounds[int(0.9 * seeds)]} in nine of ten, {rounds[-1]} at most; shares within {worst:.1e}; "
            f"{sum(r == LIMIT for r in rounds)} open\n"
        )
        sys.stdout.flush()
    return int(farthest > 1e-6)


if __name__ == "__main__":
    sys.exit(main())
