"""Count the bidding rounds that the trading-post mechanism needs to bring all allocations near the optimum.

    python -m benchmarks.trading                          # small networks, a minute or two
    python -m benchmarks.trading rand30x20 --rho 0        # one network
    python -m benchmarks.trading rand30x20 --rho 0 --only momentum,curvature
    python -m benchmarks.trading --scale 250 500 1000     # processor time by size instead

Runs use lockstep and random opening bids with seed 7. A dash means that --rounds was not enough.
"""

from __future__ import annotations

import argparse
import json
import resource
import time
from typing import TYPE_CHECKING, Any

from vicinal.interface.registry import block_of, protocol_of
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import Say
    from vicinal.topologies import LoadedScenario

LINE = {"a1": ["l1", "l2", "l3"], "a2": ["l1"], "a3": ["l2"], "a4": ["l3"]}
NETWORKS: dict[str, dict[str, Any]] = {
    "line3": {"links": {"l1": 1, "l2": 1, "l3": 1}, "needs": LINE},
    "slack3": {
        "links": {"l1": 1, "l2": 1, "l3": 5},
        "needs": {"a1": ["l1", "l2", "l3"], "a2": ["l1", "l3"], "a3": ["l2"], "a4": ["l2", "l3"]},
    },
    "wide3": {"links": {"l1": 1, "l2": 1, "l3": 5}, "needs": LINE},
    "plaut5x7": {
        "links": {"l1": 1, "l2": 1, "l3": 1, "l4": 1, "l5": 1, "l6": 1, "l7": 2},
        "needs": {
            "a1": ["l1", "l2", "l7"],
            "a2": ["l3", "l4", "l7"],
            "a3": ["l5", "l6", "l7"],
            "a4": ["l1", "l3", "l5"],
            "a5": ["l2", "l4", "l6"],
        },
    },
    "private": {"links": {"l1": 1, "l2": 10}, "needs": {"a1": ["l1", "l2"], "a2": ["l2"]}},
    "rand10x8": {"draw": {"agents": 10, "links": 8}, "seed": 1},
    "rand30x20": {"draw": {"agents": 30, "links": 20}, "seed": 2},
}
SMALL = [name for name in NETWORKS if name != "rand30x20"]
RHOS = (-10.0, -1.0, -0.5, 0.0, 0.5, 0.9)
HOW = {
    "price": {"response": "price"},
    "price^1.5": {"response": "price", "relaxation": 1.5},
    "price^1.9": {"response": "price", "relaxation": 1.9},
    "best": {"response": "best"},
    "curvature": {"response": "curvature"},
    "momentum": {"response": "momentum"},
}


def loaded(network: str, rho: float, how: Mapping[str, Any], rounds: int) -> LoadedScenario:
    """Load a trading-post scenario for the named network. Its stopping tolerance is so tight that agents do
    not stop before reaching the accuracy that the benchmark measures.
    """
    environment = {"kind": "bandwidth", "opening": 7, **NETWORKS[network]}
    mechanism = {"name": "trading-post", "rho": rho, **how}
    return load_scenario(
        "trading-links-10",
        [
            f"environment={_toml(environment)}",
            f"mechanism={_toml(mechanism)}",
            "stopping.tolerance=1e-12",
            f"stopping.max_rounds={rounds}",
        ],
    )


def _toml(value: Any) -> str:
    """Format a value as inline TOML, for use in a ``key=value`` scenario setting."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key} = {_toml(inner)}" for key, inner in value.items()) + "}"
    return json.dumps(value)


class Near(Exception):
    """Raised to end a run once every agent's allocation is close enough to the optimum."""


def rounds_to(scenario: LoadedScenario, accuracy: float) -> int | None:
    """Return the first bidding round in which every allocation is within a relative ``accuracy`` of the
    optimum, or None if there is none. Opening bids are round 0.
    """
    best = scenario.environment.optimum(scenario.game())
    assert best is not None
    count = -1

    def observe(round_: int, says: Mapping[str, Say]) -> None:
        nonlocal count
        row = {i: say.record["allocation"] for i, say in says.items() if "allocation" in (say.record or {})}
        if row:
            count += 1
            if max(abs(row[i] / x[0] - 1.0) for i, x in best.items()) < accuracy:
                raise Near

    parts = scenario.parts("benchmark")
    protocols = {i: protocol_of(part) for i, part in parts.items()}
    try:
        lockstep.run(protocols, {i: part.hears for i, part in parts.items()}, observe)
    except Near:
        return count
    return None


def scale(agents: int) -> str:
    """Run a random network with ``0.3 * agents`` links until it reaches an accuracy of 1e-4. Return a
    table row with the number of rounds, the CPU time and the memory use.
    """
    drawn = [f"environment.draw.agents={agents}", f"environment.draw.links={3 * agents // 10}"]
    scenario = load_scenario("trading-links-1000", drawn)
    parts = scenario.parts("benchmark")
    pairs = sum(len(part.utility["needs"]) for part in parts.values())
    began = time.process_time()
    ended = lockstep.run_block(block_of(parts), lambda round_, spoken: None)
    seconds = time.process_time() - began
    rounds = next(iter(ended.results.values())).play_rounds
    each = 1e6 * seconds / pairs / ended.rounds
    megabytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1000
    return (
        f"| {agents} | {pairs} | {ended.rounds} | {rounds} | {seconds:.1f} | {each:.0f} | {megabytes:.0f} |"
    )


def main() -> None:
    """Print the table of rounds, or with ``--scale`` the table of CPU times."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("networks", nargs="*", default=SMALL, help=", ".join(NETWORKS))
    parser.add_argument("--rho", type=float, nargs="*", default=RHOS)
    parser.add_argument("--only", default=",".join(HOW), help="responses")
    parser.add_argument("--accuracy", type=float, default=1e-6)
    parser.add_argument("--rounds", type=int, default=5000)
    parser.add_argument("--scale", type=int, nargs="*", help="numbers of agents")
    wish = parser.parse_args()
    if wish.scale:
        print("| agents | pairs | rounds | of bids | CPU s | us per pair and round | MB |")
        print("|---|---|---|---|---|---|---|")
        for agents in wish.scale:
            print(scale(agents), flush=True)
        return
    names = wish.only.split(",")
    print("| network | rho | " + " | ".join(names) + " |")
    print("|---|---|" + "---|" * len(names))
    for network in wish.networks:
        for rho in wish.rho:
            found = [rounds_to(loaded(network, rho, HOW[n], wish.rounds), wish.accuracy) for n in names]
            print(
                f"| {network} | {rho:g} | " + " | ".join("-" if k is None else str(k) for k in found) + " |",
                flush=True,
            )


if __name__ == "__main__":
    main()
