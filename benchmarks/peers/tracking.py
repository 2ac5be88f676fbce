"""Compare gradient tracking in vicinal and disropt, with a process per agent on the same ring and data.

    python -m benchmarks.peers.tracking PEER_ENVIRONMENT

The environment needs disropt and mpi4py, and Open MPI 4 must be installed.
Each agent times its own iterations, without start-up.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import numpy as np

AGENTS, SAMPLES, FEATURES = 8, 20, 5
ROUNDS, STEP, RIDGE = 600, 0.02, 1.0
EXAMPLE = Path(__file__).parents[2] / "docs/examples/tracking/tracking.py"


def draw_data() -> tuple[Any, Any]:
    """Return the features and labels of all agents."""
    rng = np.random.default_rng(0)
    features = rng.normal(size=(AGENTS, SAMPLES, FEATURES))
    return features, np.sign(features.sum(axis=2) + rng.logistic(size=(AGENTS, SAMPLES)))


def timed(config: Any) -> Any:
    """Run one agent of the gradient tracking example from the docs. Return its fitted coefficients, followed
    by the seconds that it took.
    """
    import runpy

    from vicinal.mechanisms import Say

    track = runpy.run_path(str(EXAMPLE))["track"]
    for _ in range(AGENTS):  # wait until all agents have started
        yield Say(kind="barrier")
    start = time.perf_counter()
    model = yield from track(config)
    return [*model.tolist(), time.perf_counter() - start]


def run_rank() -> None:
    """Run one disropt agent in this MPI process. It uses the same NumPy gradient as the vicinal example,
    because disropt's automatic gradient is slower.
    """
    from importlib import import_module

    agents, algorithms, functions, problems = (
        import_module(f"disropt.{name}") for name in ("agents", "algorithms", "functions", "problems")
    )
    world = import_module("mpi4py.MPI").COMM_WORLD
    me, (features, labels) = world.Get_rank(), draw_data()
    signed, x = features[me] * labels[me][:, None], functions.Variable(FEATURES)
    loss = 0.5 * RIDGE * functions.SquaredNorm(x)
    for row in signed:
        loss += functions.Logistic(-row[:, None] @ x)
    loss.subgradient = lambda x: RIDGE * x - signed.T @ (0.5 * (1.0 - np.tanh(0.5 * (signed @ x))))
    near = [(me - 1) % AGENTS, (me + 1) % AGENTS]
    weights = [1 / 3 if j in (me, *near) else 0.0 for j in range(AGENTS)]
    agent = agents.Agent(in_neighbors=near, out_neighbors=near, in_weights=weights)
    agent.set_problem(problems.Problem(loss))
    algorithm = algorithms.GradientTracking(agent, np.zeros((FEATURES, 1)))
    world.Barrier()
    start = time.perf_counter()
    algorithm.run(iterations=ROUNDS, stepsize=STEP)
    rows = world.gather([*algorithm.get_result().ravel().tolist(), time.perf_counter() - start])
    if me == 0:
        print(json.dumps(rows))


def compare(peer: Path) -> None:
    """Print the rounds per second of vicinal and disropt, and how far their fitted models are from a
    centrally computed one.
    """
    import networkx as nx
    from scipy.optimize import root

    import vicinal

    features, labels = draw_data()
    signed = (features * labels[..., None]).reshape(-1, FEATURES)
    fit = root(
        lambda x: AGENTS * RIDGE * x - 1 / (1 + np.exp(signed @ x)) @ signed, np.zeros(FEATURES), tol=1e-13
    ).x

    def report(name: str, rows: Any) -> None:
        table = np.array(rows)
        speed, error = ROUNDS / table[:, -1].max(), np.abs(table[:, :-1] - fit).max()
        print(f"| {name} | {speed:.0f} | {error:.1e} |", flush=True)

    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(
            nx.cycle_graph(AGENTS),
            protocol="benchmarks.peers.tracking:timed",
            private={i: {"features": features[i], "labels": labels[i]} for i in range(AGENTS)},
            rules={"rounds": ROUNDS, "step": STEP, "ridge": RIDGE},
            plot=False,
            out=Path(folder, "run"),
        )
    report("vicinal", list(result.values.values()))
    mpirun = ["mpirun", "--allow-run-as-root", "--oversubscribe", "-n", str(AGENTS)]
    mpirun += ["--mca", "pml", "ob1", "--mca", "btl", "self,vader", "--mca", "oob_tcp_if_include", "lo"]
    command = [*mpirun, str(peer / "bin/python"), __file__, "--rank"]
    report("disropt", json.loads(subprocess.check_output(command, timeout=600)))


if __name__ == "__main__":
    if sys.argv[1] == "--rank":
        run_rank()
    else:
        compare(Path(sys.argv[1]))
