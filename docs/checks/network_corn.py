"""Reproduce the published figures of the "corn" example, in which five agents share one capacity.

    python docs/checks/network_corn.py

The published instance is unknown, so this one was fitted. Agent 1 has the payoffs .5220 and .5534 at the
prices 2.933 and 2.768. Among log, exponential and square-root utilities with round parameters, only 2 log(1 +
x/0.3) fits these. A search over two to four other agents with round parameters and capacities from 1 to 5
found 79 instances that match both prices and the sum of 1/|v''| implied by the constant-step rounds.

One of those also matches five round counts: PADR, FAST-PADR and FAST-PADR with kappa 0.5 from price 1, and
the first two from price 100 (to 1e-6). These lines are marked "chosen by"; all others were compared
afterwards. Their published initial prices are random with a mean of about 1, and here they are 1.
"""

from __future__ import annotations

import itertools
import sys
from pathlib import Path
from typing import TYPE_CHECKING

sys.path.insert(0, str(Path(__file__).parents[2]))

from tests.mechanisms.network import instances
from vicinal.mechanisms.network._evaluation import naive_prices
from vicinal.mechanisms.network._evaluation.central_run import run_centrally
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._protocol.contracts.linear import LinearContract
from vicinal.mechanisms.network._protocol.contracts.linear_constraints import RowConstraint
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker

if TYPE_CHECKING:
    from vicinal.mechanisms.network._protocol.contracts.unicast import UnicastContract

TOLERANCES = (1e-2, 1e-4, 1e-6)
LIMIT = 700
FLOOR = 1e-6
# Each row holds a price update rule, the published numbers of rounds that it needs to reach errors of 1e-2,
# 1e-4 and 1e-6, and a flag. The flag is true if this instance was chosen to match those numbers.
ROUNDS = (
    (PriceDynamics("padr"), "4/5/6", True),
    (PriceDynamics("fast"), "5/6/8", True),
    (PriceDynamics("fast", kappa=0.5), "4/10/15", True),
    (PriceDynamics("padr", start=100.0), "../../28", True),
    (PriceDynamics("fast", start=100.0), "../../16", True),
    (PriceDynamics("padr", kappa=0.5), "10/16/23", False),
    (PriceDynamics("padr", kappa=1.5), "2/5/11", False),
    (PriceDynamics("padr", kappa=1.9), "23/67/111", False),
    (PriceDynamics("constant", gamma=0.03), "161/371/581", False),
    (PriceDynamics("constant", gamma=0.3), "14/33/52", False),
    (PriceDynamics("constant", gamma=3.0), "never", False),
)
# Each row holds a step size and an initial price for the naive price iteration, followed by the published
# numbers of rounds to reach each tolerance.
NAIVE = ((0.1, 2.0, "50/111/172"), (1.0, 2.0, "23/27/30"), (5.0, 2.0, "never"), (20.0, 2.0, "never"))


def shown(errors: list[float]) -> str:
    """Format the number of rounds after which the error stays below each tolerance."""
    late = [max((k + 1 for k, e in enumerate(errors) if e >= t), default=0) for t in TOLERANCES]
    return "/".join(str(n) for n in late) if late[0] < len(errors) else "never"


def linear(contracts: dict[str, UnicastContract]) -> dict[str, LinearContract]:
    """Return contracts of the linear mechanism for the same agents and capacity."""
    row = RowConstraint("corn", 1.0, dict.fromkeys(contracts, 1.0), dict.fromkeys(contracts, FLOOR))
    return {
        i: LinearContract(i, c.valuation, [row], floor=FLOOR, balance="everywhere")
        for i, c in contracts.items()
    }


def main() -> None:
    """Print the computed figures next to the published ones."""
    out = sys.stdout.write
    contracts = instances.published_corn()
    optimum = solve_welfare_program(
        build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
    )
    largest = max(optimum.allocation.values())
    out("agent 1 says 0.7 of its demand, naive iteration (chosen by)\n")
    found = []
    for report, price, payoff in ((1.0, 2.933, 0.5220), (0.7, 2.768, 0.5534)):
        rounds = naive_prices.iterate_dual_prices(contracts, 0.1, reports={"a1": report})
        prices, demands = next(itertools.islice(rounds, 1500, None))
        found.append(naive_prices.payoff_at_prices(contracts["a1"], prices, demands))
        out(f"  report {report}: price {prices['corn']:.3f} ({price}), ")
        out(f"payoff {found[-1]:.4f} ({payoff:.4f})\n")
    out(f"  it gains {100 * (found[1] / found[0] - 1):.1f} % (6.0 %)\n")
    out("price moves, in brackets published\n")
    for dynamics, published, chosen in ROUNDS:
        takers = {i: create_taker(c, dynamics) for i, c in contracts.items()}
        errors = []
        for step in itertools.islice(run_centrally(takers), LIMIT):
            off = max(abs(step.shares[i].allocation - x) for i, x in optimum.allocation.items())
            errors.append(off / largest)
        label = (
            f"{dynamics.rule} kappa={dynamics.kappa:g}"
            if dynamics.gamma is None
            else f"gamma={dynamics.gamma:g}"
        )
        tail = " chosen by" if chosen else ""
        out(f"  {label:18} from {dynamics.start:<4g} {shown(errors):>12} ({published}){tail}\n")
    out("as a row, balance off the equilibrium; in brackets published of an instance that is not known\n")
    theirs = linear(contracts)
    best = solve_welfare_program(build_welfare_program(theirs), {i: c.valuation for i, c in theirs.items()})
    for dynamics, published in ((PriceDynamics("padr"), "9/18/27"), (PriceDynamics("fast"), "5/11/16")):
        takers = {i: create_taker(c, dynamics) for i, c in theirs.items()}
        errors = [
            max(abs(step.shares[i].allocation - x) for i, x in best.allocation.items()) / largest
            for step in itertools.islice(run_centrally(takers), 80)
        ]
        out(f"  {dynamics.rule:18} from 1    {shown(errors):>12} ({published})\n")
    out("naive iteration; its published start is not known\n")
    for gamma, start, published in NAIVE:
        errors = []
        for _, demands in itertools.islice(
            naive_prices.iterate_dual_prices(contracts, gamma, start=start), LIMIT
        ):
            errors.append(max(abs(demands[i] - x) for i, x in optimum.allocation.items()) / largest)
        out(f"  gamma={gamma:<12g} from {start:<4g} {shown(errors):>12} ({published})\n")


if __name__ == "__main__":
    main()
