"""Run random trees of 3 to 15 agents whose shares have floors and ceilings."""

import json
import tempfile
from pathlib import Path

import networkx as nx
import numpy as np

from vicinal.mechanisms.game.outcome import allocation_error_scale
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem, count_interior_shares
from vicinal.mechanisms.goods._protocol.agent import allocate
from vicinal.mechanisms.summary._protocol.agent import run_summary_agent
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

MAX_ROUNDS = 5000
PROTOCOLS = {"summary": run_summary_agent, "private-goods": allocate}


def draw_scenario(seed: int, mechanism: str) -> dict:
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
        "utilities": {"family": ("quadratic", "log-cosh")[int(rng.integers(2))], "seed": seed},
        "stopping": {"max_rounds": MAX_ROUNDS},
        "seed": seed,
    }


def play(seed: int, mechanism: str) -> tuple[int, float, int]:
    """Run a scenario, and return its number of rounds, its relative error and a count of agents. For each
    good, count the agents whose optimal share lies strictly between their floor and ceiling; the smallest
    count is returned.
    """
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "drawn.json"
        path.write_text(json.dumps(draw_scenario(seed, mechanism)))
        loaded = load_scenario(path)
    configs, own = loaded.parts("check"), loaded.game().private
    best = build_welfare_problem(loaded.rules, own).optimum().allocation
    in_neighbours = {i: config.in_neighbours for i, config in configs.items()}
    ended = lockstep.run(
        {i: PROTOCOLS[mechanism](config) for i, config in configs.items()}, in_neighbours
    ).results
    off = max(float(np.abs(np.array(a.allocation) - best[i]).max()) for i, a in ended.items())
    rounds = next(iter(ended.values())).play_rounds
    return (
        rounds,
        off / allocation_error_scale(loaded.rules, len(own)),
        min(count_interior_shares(own, best)),
    )
