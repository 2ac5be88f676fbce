"""Compute the results that users of a release rely on.

``134be277/results.json`` holds the output of this script under that release. Never write it again with a
later version: a difference means that a user's scenario, seed or failing test now gives another result.
"""

import asyncio
import contextlib
import io
import json
import random
import sys
import tempfile
from pathlib import Path

import networkx as nx

import vicinal
from vicinal._cli.entry_point import main
from vicinal.agents import Simulation
from vicinal.topologies import load_scenario
from vicinal.topologies.catalog import bundled

MAX_PINNED_AGENTS = 8
SEEDS = range(1, 5)

# The arguments of `vicinal decide`, for the files of ``write_preferences``.
DECISIONS = {
    "vote": "vote people.csv --set mechanism.rounds=200",
    "vote-default": "vote lunch.csv",
    "vote-total": "vote tie.csv --rule total",
    "assign": "assign people.csv --capacity 3 --set mechanism.rounds=60",
    "assign-spare": "assign people.csv --capacity 4 --capacity item0=1 --set mechanism.rounds=60",
    "assign-short": "assign people.csv --capacity 2 --set mechanism.rounds=60",
    "assign-total": "assign people.csv --capacity 3 --rule total",
    "assign-total-ties": "assign ties.csv --capacity 4 --rule total",
    "match": "match left.csv right.csv --set mechanism.rounds=60",
    "match-total": "match left.csv right.csv --rule total",
}

FAULTS = {
    "none": {},
    "rates": {"loss": 0.2, "duplicate": 0.2, "reorder": 0.2},
    "storm": {"loss": 0.05, "storm": {"between": [0, 2], "crash": 3, "partition": 1, "pause": 2, "cut": 2}},
}


def compute_outcome(scenario, notices=None):
    """Return the outcome table of a bundled scenario, for at most eight evenly spaced agents. Add the run's
    notices to the list ``notices``.
    """
    spec = load_scenario(scenario).spec
    mode = "lockstep" if spec.faults is None and spec.synchrony.mode == "rounds" else "virtual"
    with tempfile.TemporaryDirectory() as folder:
        result = vicinal.run(
            scenario, **{mode: True}, plot=False, out=Path(folder, "run"), warn=lambda text: None
        )
        rows = result.to_frame("pyarrow").to_pylist()
    if notices is not None:
        notices += result.notices
    return {"passed": result.passed, "rows": rows[:: -(-len(rows) // MAX_PINNED_AGENTS)]}


def write_preferences():
    """Write the input files of ``DECISIONS`` to the working directory."""
    generator = random.Random(0)

    def write(name, rows, columns, highest):
        lines = [",".join(["Name", *columns])]
        lines += [",".join([row, *(str(generator.randint(0, highest)) for _ in columns)]) for row in rows]
        Path(name).write_text("\n".join(lines) + "\n")

    people, items = [f"p{i}" for i in range(12)], [f"item{i}" for i in range(4)]
    write("people.csv", people, items, 10)
    write("ties.csv", people, items, 2)
    write("left.csv", "abcd", "wxyz", 10)
    write("right.csv", "wxyz", "abcd", 10)
    Path("lunch.csv").write_text(
        "Name,Pizza,Sushi,Soup\nAda,5,3,1\nBen,1,5,2\nCem,4,2,5\nDot,5,4,0\nEve,0,2,4\n"
    )
    Path("tie.csv").write_text("Name,Pizza,Sushi,Soup\nAda,5,0,4\nBen,0,5,1\n")


def compute_decision(name, seed):
    """Return what each person gets in one of ``DECISIONS``."""
    arguments = (
        f"decide {DECISIONS[name]} --cells scores --seed {seed} --set record.plot=false --json".split()
    )
    output = io.StringIO()
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.chdir(folder),
        contextlib.redirect_stdout(output),
    ):
        write_preferences()
        code = main(arguments)
    return {"code": code, "drawn": json.loads(output.getvalue())["drawn_names"]}


async def spread_largest(node):
    """Spread the largest random number with timers, timeouts, tasks and the store."""

    async def talk():
        while True:
            node.broadcast({"largest": node.store["largest"], "at": node.time(), "path": (node.id, b"\0")})
            await asyncio.sleep(node.random.uniform(0.05, 0.3))

    node.store["largest"] = node.store.get("largest", node.random.random())
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(talk())
        while True:
            try:
                async with asyncio.timeout(0.2):
                    _, body = await node.receive()
            except TimeoutError:
                node.send(node.random.choice(node.neighbours), {"largest": 0.0})
                continue
            node.state["largest"] = node.store["largest"] = max(node.store["largest"], body["largest"])
            node.record(largest=node.state["largest"])


def compute_digest(faults, seed):
    return (
        Simulation(nx.cycle_graph(5), spread_largest, seed=seed, faults=FAULTS[faults], duration=3)
        .run()
        .digest
    )


def write_pinned_results(path, pinned):
    """Write sections of results as JSON, with one line for each result."""
    sections = [
        f'"{key}": {{\n'
        + ",\n".join(f"  {json.dumps(name)}: {json.dumps(value)}" for name, value in entries.items())
        + "\n}"
        for key, entries in pinned.items()
    ]
    path.write_text("{" + ",\n".join(sections) + "}\n")


if __name__ == "__main__":
    pinned = {
        "outcomes": {name: compute_outcome(name) for name, _, _ in bundled()},
        "decisions": {name: [compute_decision(name, seed) for seed in SEEDS] for name in DECISIONS},
        "digests": {name: [compute_digest(name, seed) for seed in SEEDS] for name in FAULTS},
    }
    write_pinned_results(Path(sys.argv[1]), pinned)
