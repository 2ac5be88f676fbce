"""Count the Newton price updates needed to reach an error of 1e-6 on random linear and multicast networks.

    python docs/checks/network_newton.py

The networks come from tests/mechanisms/network/instances.py. The convergence proof needs interior optimal
amounts in the linear mechanism (A2), and two served groups per link in multicast (A4). If (A2) fails, the
floors limit the accuracy of every rule, so only cases in which Newton does worse than "fast" are listed.
"""

from __future__ import annotations

import itertools
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from tests.mechanisms.network import instances
from vicinal.mechanisms.network.contracts.linear import LinearContract
from vicinal.mechanisms.network.judging import checks
from vicinal.mechanisms.network.judging.in_one_place import play
from vicinal.mechanisms.network.judging.optimum import NotSolved, program, solve
from vicinal.mechanisms.network.prices.row_price import Dynamics
from vicinal.mechanisms.network.prices.takers import taker

TOLERANCE, MOVES, LONG = 1e-6, 40, 300


def errors(contracts: dict, best: dict[str, float], rule: str, moves: int) -> list[float]:
    """Return the error max |x - x*| / max x* after each price move."""
    if rule == "newton" and isinstance(next(iter(contracts.values())), LinearContract):
        takers = instances.newton_takers(contracts)
    else:
        takers = {i: taker(c, Dynamics(rule)) for i, c in contracts.items()}
    found = []
    for step in itertools.islice(play(takers), moves):
        off = max(abs(step.shares[i].allocation - x) for i, x in best.items())
        found.append(off / max(best.values()))
    return found


def main() -> None:
    """Print, for each kind of network, the number of instances, the largest number of price updates, and
    the cases that did not converge.
    """
    for kind, seeds in (("linear", range(60)), ("multicast", range(120))):
        make = instances.random_linear if kind == "linear" else instances.random_multicast
        most, met, other, unsolved, left = 0, 0, 0, 0, []
        for seed in seeds:
            contracts = make(seed)
            try:
                best = solve(program(contracts), {i: c.valuation for i, c in contracts.items()}).allocation
            except NotSolved:
                unsolved += 1
                continue
            if kind == "linear":
                fits = all(c.lowest < best[i] < c.highest for i, c in contracts.items())
            else:
                fits = not checks.lonely(contracts, best, 1e-7)
            if not fits and kind == "multicast":
                other += 1
                # Skip this instance. Prices can lead to the optimum only if every link serves at least two
                # multicast groups (assumption A4).
                continue
            found = errors(contracts, best, "newton", MOVES if fits else LONG)
            late = max((k + 1 for k, e in enumerate(found) if e >= TOLERANCE), default=0)
            if fits:
                met, most = met + 1, max(most, late)
            else:
                other += 1
            if late == len(found):
                fast = errors(contracts, best, "fast", LONG)[-1]
                if found[-1] > 2.0 * fast:
                    left.append(f"seed {seed}: {found[-1]:.2g} off with newton, {fast:.2g} with fast")
        sys.stdout.write(
            f"{kind}: {met} networks for which the proof holds, settled after {most} moves at most; "
            f"{other} others; {unsolved} without an optimum to compare with\n"
        )
        for text in left:
            sys.stdout.write(f"  {text}\n")


if __name__ == "__main__":
    main()
