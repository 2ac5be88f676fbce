"""Compare vicinal's central solver (the planner) with the independent solver Clarabel, on random networks
of each valuation family.

    python docs/checks/network_families.py [COUNT [FIRST]]

It uses COUNT networks per family (default 1,000) from tests/mechanisms/network/instances.py, across all three
mechanisms. It prints the planner's worst KKT residual and the range of the relative welfare difference.
Clarabel stops early, so lower welfare is its own error. The exit code is 1 if the planner fails, or if
Clarabel's welfare is higher by more than 1e-8.
"""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from tests.mechanisms.network.instances import sample_family_network, valuation_spec
from vicinal.mechanisms.goods._evaluation.checking import convex_planner
from vicinal.mechanisms.network._evaluation import cvxpy_optimum
from vicinal.mechanisms.network._evaluation.optimum import (
    WelfareProgramNotSolved,
    build_welfare_program,
    solve_welfare_program,
)
from vicinal.mechanisms.network._protocol.contracts.valuations import VALUATION_FAMILIES

# The fraction by which Clarabel's welfare may exceed that of vicinal's central solver. This is allowed
# because Clarabel's solution can slightly violate a capacity.
MORE = 1e-8


def compared(family: str, seed: int) -> tuple[float, float]:
    """Return the planner's KKT residual, and the fraction by which Clarabel's welfare is higher.

    Raises:
        NotSolved: by the planner.
        planner.NotSolved: by Clarabel.
    """
    contracts = sample_family_network(family, seed)
    values = {i: c.valuation for i, c in contracts.items()}
    found = solve_welfare_program(build_welfare_program(contracts), values)
    theirs = cvxpy_optimum.solve_with_cvxpy(contracts, {i: valuation_spec(v) for i, v in values.items()})
    welfare = sum(values[i].value(max(0.0, x)) for i, x in theirs.items())
    return found.residual, (welfare - found.welfare) / found.welfare


def main() -> int:
    """Print one line per valuation family."""
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 1000
    first = int(sys.argv[2]) if len(sys.argv) > 2 else 0
    wrong = False
    for family in VALUATION_FAMILIES:
        residuals, gains, open_ = [], [], 0
        for seed in range(first, first + count):
            try:
                residual, gain = compared(family, seed)
            except WelfareProgramNotSolved as error:
                sys.stdout.write(f"{family} {seed}: {error}\n")
                wrong = True
                continue
            except convex_planner.OptimumNotFound:
                open_ += 1
                continue
            residuals.append(residual)
            gains.append(gain)
        wrong |= max(gains) > MORE
        sys.stdout.write(
            f"{family}: {len(gains)} networks, conditions missed by {max(residuals):.1e} at most; Clarabel "
            f"finds {max(gains):.1e} more at most, {-min(gains):.1e} less; {open_} that it does not solve\n"
        )
        sys.stdout.flush()
    return int(wrong)


if __name__ == "__main__":
    sys.exit(main())
