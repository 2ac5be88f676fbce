"""Compare the CPU time of runs whose utilities are functions with that of the same family by name.

python -m benchmarks.utility_functions [--agents 10 100] [--repeats 3]
"""

import argparse
import math
import random
import tempfile
import time
from typing import Any

import networkx as nx

import vicinal

MECHANISMS = ("private-goods", "public-goods", "summary", "unicast", "multicast", "linear", "proportional")
FAMILIES: dict[str, Any] = {
    "log(1 + x)": ({"family": "log"}, lambda w: lambda x: w * math.log(1 + x)),
    "sqrt(x)": ({"family": "square-root", "s": 0.0}, lambda w: lambda x: w * math.sqrt(x)),
}


def time_run(mechanism: str, entries: list[Any]) -> float:
    """Return the CPU seconds of a whole run in lockstep, which must pass."""
    utilities = {f"a{k}": entry for k, entry in enumerate(entries)}
    source: Any = nx.star_graph(list(utilities))
    capacities = None
    if mechanism == "public-goods":
        utilities["a0"] = {"theta": -0.5, "sigma": 0.0}
    elif mechanism == "proportional":
        source = {"topology": {"links": "hub"}}
        supplier = {"cost": {"form": "quadratic", "slope": 1.0 / len(entries)}, "capacity": len(entries)}
        utilities["a0"] = utilities["a1"] = supplier
    else:
        capacities = [2.0 * len(entries)]
    with tempfile.TemporaryDirectory() as out:
        began = time.process_time()
        result = vicinal.run(
            source,
            utilities=utilities,
            capacities=capacities,
            agent=mechanism,
            lockstep=True,
            plot=False,
            out=f"{out}/run",
        )
        seconds = time.process_time() - began
    if not result.passed:
        raise RuntimeError(f"{mechanism}: {result.verdict}")
    return seconds


def main() -> None:
    """Print the least time by name, and the ratio of the least times, for each mechanism and size."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, nargs="+", default=[10, 100])
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--mechanisms", nargs="+", default=MECHANISMS)
    chosen = parser.parse_args()
    columns = [(family, agents) for family in FAMILIES for agents in chosen.agents]
    print("| mechanism |", *(f"{family}, {agents} agents |" for family, agents in columns))
    print("|---" * (1 + len(columns)) + "|")
    for mechanism in chosen.mechanisms:
        cells = []
        for family, agents in columns:
            table, make_function = FAMILIES[family]
            rng = random.Random(1)
            weights = [rng.uniform(1.0, 5.0) for _ in range(agents)]
            named, written = [], []
            for _ in range(chosen.repeats):
                named.append(time_run(mechanism, [table | {"w": w} for w in weights]))
                written.append(time_run(mechanism, [make_function(w) for w in weights]))
            cells.append(f"{min(written) / min(named):.1f} ({min(named):.2f} s) |")
        print(f"| `{mechanism}` |", *cells, flush=True)


if __name__ == "__main__":
    main()
