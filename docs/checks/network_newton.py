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
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._evaluation.central_run import run_centrally
from vicinal.mechanisms.network._evaluation.optimum import (
    WelfareProgramNotSolved,
    build_welfare_program,
    solve_welfare_program,
)
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker

TOLERANCE, MOVES, LONG = 1e-6, 40, 300


def errors(contracts: dict, best: dict[str, float], rule: str, moves: int) -> list[float]:
    """Return the error max |x - x*| / max x* after each price move."""
    if rule == "newton" and isinstance(next(iter(contracts.values())), LinearContract):
        takers = instances.newton_takers(contracts)
    else:
        takers = {i: create_taker(c, PriceDynamics(rule)) for i, c in contracts.items()}
    found = []
    for step in itertools.islice(run_centrally(takers), moves):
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
                best = solve_welfare_program(
                    build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
                ).allocation
            except WelfareProgramNotSolved:
                unsolved += 1
                continue
            if kind == "linear":
                fits = all(c.lowest < best[i] < c.highest for i, c in contracts.items())
            else:
                fits = not outcome_measures.uncontested_links(contracts, best, 1e-7)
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
