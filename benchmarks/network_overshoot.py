"""Test whether any capacity is ever exceeded under loss, delays and crashes.

    python -m benchmarks.network_overshoot [--rounds 10000] [--first-seed 0]

Bundled scenarios, cut short while prices still move, alternate with random ones on the virtual network.
Messages are lost, duplicated, delayed and reordered. Agents are killed (one with state loss), paused and
disconnected. Whenever an agent's usage changes, ``CapacityMonitor`` adds up the load of every link. Results
must be bit-identical to lockstep.
"""

from __future__ import annotations

import argparse
import random
import sys
from dataclasses import dataclass
from typing import TYPE_CHECKING

from vicinal.mechanisms.network._evaluation.capacity_in_use import CapacityMonitor
from vicinal.mechanisms.network._experiments import workloads as networks
from vicinal.mechanisms.network._protocol.agent.local_problem import build_contract
from vicinal.mechanisms.network._protocol.agent.protocol import run_network_agent
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.agent_config import AgentConfig
from vicinal.runner._simulate.instances import TOPOLOGIES
from vicinal.runner.testing import Network
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from collections.abc import Mapping

BUNDLED = (
    *("network-corn-5", "network-abilene-18", "network-nsfnet-24"),
    *("network-multicast-9", "network-wireless-8", "network-microgrid-7"),
)
# Settings that stop every run after exactly 12 iterations: the tolerance is too tight to end it earlier. In
# most of those iterations, the agents are still far from convergence.
CUT = ("stopping.max_rounds=12", "stopping.tolerance=1e-14", "record.every=0")
RANDOM = tuple(
    f"{mechanism}, {graph}"
    for graph in ("small", "tree-31", "small-directed")
    for mechanism in ("unicast", "multicast", "linear")
)
MESSAGES = {"loss": 0.15, "duplicate": 0.1, "reorder": 0.1, "delay": [0.001, 0.08]}
STORM = {"between": [0.0, 15.0], "lasts": [0.1, 2.0], "crash": 6, "pause": 4, "cut": 3, "partition": 1}


@dataclass(slots=True)
class Row:
    """The totals of faults and capacity violations over all runs of one scenario.

    Attributes:
        runs, rounds: the totals, excluding the rounds of abandoned epochs.
        faults: the number of faults injected into agents or links.
        instants: the number of changes in any agent's usage.
        fullest: the largest fraction of a capacity in use.
        over: the number of instants at which a capacity was exceeded.
    """

    runs: int = 0
    rounds: int = 0
    faults: int = 0
    instants: int = 0
    fullest: float = 0.0
    over: int = 0

    def add(self, rounds: int, faults: int, ledger: CapacityMonitor) -> None:
        """Add one run to the totals."""
        self.runs, self.rounds, self.faults = self.runs + 1, self.rounds + rounds, self.faults + faults
        self.instants, self.over = self.instants + ledger.changes, self.over + ledger.over
        self.fullest = max(self.fullest, ledger.fullest)


def parts_of(name: str, seed: int) -> dict[str, AgentConfig]:
    """Return the agents' configurations for a scenario that ships with vicinal, or for a seeded
    random one.
    """
    if name in BUNDLED:
        return load_scenario(name, CUT).parts("overshoot")
    mechanism, _, topology = name.partition(", ")
    rng = random.Random(f"{name} {seed}")
    graph = TOPOLOGIES[topology](rng)
    rules, told = networks.sample_network_problem(mechanism, graph, rng)
    return {
        i: AgentConfig(
            agent=i,
            run="overshoot",
            hears=tuple(sorted(graph.successors(i))),
            heard_by=tuple(sorted(graph.predecessors(i))),
            utility=told[i],
            contract=rules,
        )
        for i in sorted(graph)
    }


def play(parts: Mapping[str, AgentConfig], seed: int, row: Row) -> None:
    """Run a scenario once under random faults, and add its measurements to the totals in ``row``.

    Raises:
        AssertionError: if the results differ from lockstep.
        vicinal.broker.virtual.Stalled: if the run does not end.
    """
    rules = next(iter(parts.values())).contract
    contracts = {i: build_contract(i, rules, part.utility) for i, part in parts.items()}
    worlds: list[Network] = []
    ledger = CapacityMonitor(contracts, lambda: worlds[0].agents if worlds else {})
    # Make one agent lose its state, which restarts the computation. Do so early in the run, because a restart
    # is impossible once some agents have finished.
    forgets = random.Random(seed).choice(sorted(parts))
    amnesia = {"kind": "amnesia", "at": 1.0, "agents": [forgets], "down": 0.5}
    faults = {**MESSAGES, "seed": seed, "storm": STORM, "event": [amnesia]}
    worlds.append(Network(parts, ledger.monitored_protocol, seed=seed, faults=faults))
    results = worlds[0].run()
    # Compare the results with a fault-free run. Avoid the helper ``assert_equals_lockstep``: its extra run
    # would also be counted in the measured capacity usage.
    hears = {i: part.hears for i, part in parts.items()}
    expected = lockstep.run({i: run_network_agent(part) for i, part in parts.items()}, hears)
    assert results == expected.results, f"seed {seed}: other results than in lockstep"
    row.add(expected.rounds, len(worlds[0].trace.faults), ledger)


def main() -> int:
    """Run the scenarios under faults and print their peak loads. Return 1 if a capacity was
    exceeded, else 0.
    """
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=10_000, help="the minimum total number of rounds")
    parser.add_argument("--first-seed", type=int, default=0)
    chosen = parser.parse_args()
    table = {name: Row() for name in (*BUNDLED, *RANDOM)}
    seed = chosen.first_seed
    while sum(row.rounds for row in table.values()) < chosen.rounds:
        for name, row in table.items():
            play(parts_of(name, seed), seed, row)
        seed += 1
    print("| scenario | runs | rounds | faults | instants | fullest, 1 - load / capacity | exceeded |")
    print("|---|---|---|---|---|---|---|")
    for name, row in table.items():
        print(
            f"| {name} | {row.runs} | {row.rounds:,} | {row.faults:,} | {row.instants:,} "
            f"| {1.0 - row.fullest:.1e} | {row.over} |"
        )
    rows = table.values()
    print(
        f"| all | {sum(r.runs for r in rows)} | {sum(r.rounds for r in rows):,} | "
        f"{sum(r.faults for r in rows):,} | {sum(r.instants for r in rows):,} "
        f"| {1.0 - max(r.fullest for r in rows):.1e} | {sum(r.over for r in rows)} |"
    )
    return int(any(row.over for row in rows))


if __name__ == "__main__":
    sys.exit(main())
