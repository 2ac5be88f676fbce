"""Show that the summary mechanism's messages become exact in round diameter + 1, and not earlier.

    python docs/checks/summary_exact.py [AGENTS]

The script runs the anchored contract in lockstep on a full binary tree with quadratic utilities. The default
of 65,535 agents takes about three minutes and 1.1 GiB. For the rounds near the diameter, it prints how many
message entries differ from their final values by more than 1e-12 (relative), and the largest difference.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.registry import protocol_of
from vicinal.mechanisms.goods._evaluation.judge import build_welfare_problem
from vicinal.node.protocol import lockstep
from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.node.protocol import Say
    from vicinal.node.protocol.numbers import Vector


def main() -> None:
    """Run the summary mechanism on a binary tree, and print the error of its messages in each round."""
    agents = int(sys.argv[1]) if len(sys.argv) > 1 else 65_535
    loaded = load_scenario(
        "summary-tree-1023",
        [f"topology.agents={agents}", f"environment.capacities=[{agents}.0]", "record.every=0"],
    )
    parts = loaded.parts("check")
    depth = (agents + 1).bit_length() - 2
    kept: dict[int, Vector] = {}
    rounds = 0

    def keep(round_: int, says: Mapping[str, Say]) -> None:
        nonlocal rounds
        if "play" in next(iter(says.values())).kind:
            if 2 * depth - 2 <= rounds <= 2 * depth + 3:
                kept[rounds] = np.concatenate([say.body[0].ravel() for say in says.values()])
            rounds += 1

    ended = lockstep.run(
        {i: protocol_of(part, None) for i, part in parts.items()},
        {i: part.hears for i, part in parts.items()},
        keep,
    )
    first = next(iter(ended.results.values()))
    optimum = build_welfare_problem(loaded.contract(), loaded.utilities).optimum()
    shares = {i: float(x[0]) for i, x in optimum.allocation.items()}
    off = max(abs(result.allocation[0] - shares[i]) for i, result in ended.results.items())
    say = sys.stdout.write
    say(f"{first.agents} agents, diameter {first.diameter}, {ended.rounds} rounds\n")
    say(f"allocation: {off / max(map(abs, shares.values())):.1e} off, relative to the largest\n")
    final = kept.pop(max(kept))
    largest = float(np.abs(final).max())
    for k, messages in kept.items():
        difference = np.abs(messages - final) / largest
        wrong = int((difference > 1e-12).sum())
        say(f"round {k}: {wrong} of {final.size} numbers differ, by {difference.max():.1e} at most\n")


if __name__ == "__main__":
    main()
