"""Measure how well the final message exchange (the settlement) balances the taxes, and how fast the
duality gap halves.

    python docs/checks/network_end.py

For each bundled network, the script prints the relative tax imbalance before and after the settlement, and
the rounds. For network-microgrid-7 at tolerance 0.1, it prints the steps with and without the requirement
that nearly all payments are redistributed. For these networks and the twelve random ones of
network_variants.py, it prints the most price moves that FAST-PADR needs to halve the gap, down to 1e-9 of the
welfare. The fallback would start after 1,000.
"""

from __future__ import annotations

import itertools
import math
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2]))

from network_variants import SEEDS

from tests.mechanisms.network import instances
from vicinal.mechanisms.network._evaluation import outcome_measures
from vicinal.mechanisms.network._evaluation.central_run import run_centrally
from vicinal.mechanisms.network._evaluation.game_contracts import build_game_contracts
from vicinal.mechanisms.network._evaluation.iteration_metrics import final_iteration_index, truncate_record
from vicinal.mechanisms.network._evaluation.optimum import build_welfare_program, solve_welfare_program
from vicinal.mechanisms.network._protocol.agent import protocol
from vicinal.mechanisms.network._protocol.agent.protocol import _CORNER_STALL_UPDATES
from vicinal.mechanisms.network._protocol.contracts.contract import AllocationAndTax
from vicinal.mechanisms.network._protocol.prices.constraint_price import PriceDynamics
from vicinal.mechanisms.network._protocol.prices.taker_factory import create_taker
from vicinal.runner import run
from vicinal.runner._record import parquet as record
from vicinal.topologies import load_scenario

SCENARIOS = ("corn-5", "abilene-18", "nsfnet-24", "wireless-8", "microgrid-7", "multicast-9")
# Overrides of `mechanism.balance`, by scenario. They match the settings used in benchmarks/mechanisms.md.
BALANCE = {"wireless-8": "everywhere"}
# Stop after LIMIT steps, or when the gap is below LEAST times the welfare and thus mostly rounding error.
LEAST, LIMIT = 1e-9, 1000


def settled(name: str, folder: Path) -> str:
    """Run a network, and describe its tax imbalance before and after the settlement."""
    chosen = [f"mechanism.balance={BALANCE[name]}"] if name in BALANCE else []
    result = run(f"network-{name}", overrides=chosen, lockstep=True, out=folder / name, plot=False)
    ending = truncate_record(
        record.read_record(folder / name), final_iteration_index(result.steps, result.stopped_unsatisfied)
    )
    amounts, taxes = ending.latest("allocation"), ending.latest("tax")
    total, size = outcome_measures.tax_sums({i: AllocationAndTax(amounts[i], taxes[i]) for i in amounts})
    after = abs(result.tax_sum) / result.tax_scale
    return f"not settled {abs(total) / size:.1e}, settled {after:.1e}, {result.rounds} rounds"


def slowest(contracts: dict) -> int:
    """Return the largest number of price updates that were needed to halve the duality gap."""
    welfare = abs(
        solve_welfare_program(
            build_welfare_program(contracts), {i: c.valuation for i, c in contracts.items()}
        ).welfare
    )
    takers = {i: create_taker(c, PriceDynamics("fast")) for i, c in contracts.items()}
    most, since, from_ = 0, 0, math.inf
    for step in itertools.islice(run_centrally(takers), LIMIT):
        if step.gap <= 0.5 * from_:
            most, since, from_ = max(most, since), 0, step.gap
        since += 1
        if from_ <= LEAST * welfare:
            return most
    return max(most, since)


def main() -> None:
    """Print the tax imbalances and the halving times."""
    out = sys.stdout.write
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        for name in SCENARIOS:
            out(f"{name:14} {settled(name, folder)}\n")
        steps = []
        allowed = protocol.MAX_UNREFUNDED_FRACTION
        for most in (allowed, math.inf):
            protocol.MAX_UNREFUNDED_FRACTION = most
            chosen = ("stopping.tolerance=0.1", "record.every=0")
            played = run("network-microgrid-7", overrides=chosen, lockstep=True, out=folder / str(most))
            steps.append(played.steps)
        protocol.MAX_UNREFUNDED_FRACTION = allowed
    out(f"microgrid-7 at 0.1: {steps[0]} steps, {steps[1]} if it did not matter what is given to nobody\n")
    out(f"moves to halve the gap; the fallback waits for {_CORNER_STALL_UPDATES}\n")
    for name in SCENARIOS:
        out(f"  {name:14} {slowest(build_game_contracts(load_scenario(f'network-{name}')))}\n")
    found = [slowest(instances.random_unicast(seed)) for seed in SEEDS]
    out(f"  {len(SEEDS)} random ones: at most {max(found)}\n")


if __name__ == "__main__":
    main()
