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
from vicinal.mechanisms.network.agent import protocol
from vicinal.mechanisms.network.agent.protocol import _CORNER_PATIENCE
from vicinal.mechanisms.network.contracts.contract import Share
from vicinal.mechanisms.network.judging import checks
from vicinal.mechanisms.network.judging._contracts import contracts_of
from vicinal.mechanisms.network.judging.in_one_place import play
from vicinal.mechanisms.network.judging.optimum import program, solve
from vicinal.mechanisms.network.judging.record import last_step, to_outcome
from vicinal.mechanisms.network.prices.row_price import Dynamics
from vicinal.mechanisms.network.prices.takers import taker
from vicinal.runner import run
from vicinal.runner.record import parquet as record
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
    ending = to_outcome(record.read(folder / name), last_step(result.steps, result.stopped_unsatisfied))
    amounts, taxes = ending.latest("allocation"), ending.latest("tax")
    total, size = checks.balance({i: Share(amounts[i], taxes[i]) for i in amounts})
    after = abs(result.tax_sum) / result.tax_scale
    return f"not settled {abs(total) / size:.1e}, settled {after:.1e}, {result.rounds} rounds"


def slowest(contracts: dict) -> int:
    """Return the largest number of price updates that were needed to halve the duality gap."""
    welfare = abs(solve(program(contracts), {i: c.valuation for i, c in contracts.items()}).welfare)
    takers = {i: taker(c, Dynamics("fast")) for i, c in contracts.items()}
    most, since, from_ = 0, 0, math.inf
    for step in itertools.islice(play(takers), LIMIT):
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
        allowed = protocol.UNSETTLED
        for most in (allowed, math.inf):
            protocol.UNSETTLED = most
            chosen = ("stopping.tolerance=0.1", "record.every=0")
            played = run("network-microgrid-7", overrides=chosen, lockstep=True, out=folder / str(most))
            steps.append(played.steps)
        protocol.UNSETTLED = allowed
    out(f"microgrid-7 at 0.1: {steps[0]} steps, {steps[1]} if it did not matter what is given to nobody\n")
    out(f"moves to halve the gap; the fallback waits for {_CORNER_PATIENCE}\n")
    for name in SCENARIOS:
        out(f"  {name:14} {slowest(contracts_of(load_scenario(f'network-{name}')))}\n")
    found = [slowest(instances.random_unicast(seed)) for seed in SEEDS]
    out(f"  {len(SEEDS)} random ones: at most {max(found)}\n")


if __name__ == "__main__":
    main()
