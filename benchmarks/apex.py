"""Measure how many decisions per second 31 voters make over a broker. The baseline is agents that only send
vectors to their neighbours.

python -m benchmarks.apex [--rounds R] [--repeats K]
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import tempfile
from dataclasses import replace
from pathlib import Path

from benchmarks.rounds import Meter
from vicinal.runner._launch.broker_run import LaunchSettings, run_processes
from vicinal.topologies import load_scenario

SCENARIO = "apex-voting-31"
PLAYED = "vicinal.interface.registry:protocol_of"
EXCHANGED = "benchmarks.exchange:exchange"


def measure(rounds: int, lag: int | None) -> tuple[float, float]:
    """Return message rounds per second, and CPU microseconds per message including the broker.

    Args:
        rounds: the approximate number of message rounds.
        lag: the voting lag, or None to measure plain exchange.
    """
    loaded = load_scenario(
        SCENARIO, ["record.every=0", f"mechanism.rounds={rounds}", f"mechanism.lag={lag or 1}"]
    )
    parts, protocol = loaded.parts("bench"), PLAYED
    if lag is None:
        parts = {i: replace(part, contract={"rounds": rounds}) for i, part in parts.items()}
        protocol = EXCHANGED
    meter = Meter(len(parts))
    with tempfile.TemporaryDirectory() as directory:
        settings = LaunchSettings(None, None, Path(directory), meter.watch, print, protocol=protocol)
        asyncio.run(run_processes(loaded, parts, "bench", settings))
    if len(meter.samples) < 3:
        raise SystemExit(f"too few samples ({len(meter.samples)}): ask for more --rounds")
    (t0, r0, a0, b0), (t1, r1, a1, b1) = meter.samples[0], meter.samples[-1]
    delivered = (r1 - r0) * loaded.graph.number_of_edges()
    return (r1 - r0) / (t1 - t0), (a1 - a0 + b1 - b0) / delivered * 1e6


def main() -> None:
    """Alternately time voting and the baseline of sending vectors to neighbours. Print the median speeds."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=1500)
    parser.add_argument("--repeats", type=int, default=3)
    chosen = parser.parse_args()
    # A bidding round needs 8 message rounds to travel up and down the tree of depth 4. Overlap 8 bidding
    # rounds, so that one decision completes in every message round.
    runs = [(measure(chosen.rounds, None), measure(chosen.rounds, 8)) for _ in range(chosen.repeats)]
    exchange, vote = ([statistics.median(one[k][m] for one in runs) for m in (0, 1)] for k in (0, 1))
    print(
        json.dumps(
            {
                "exchange_rounds_per_second": round(exchange[0], 1),
                "decisions_per_second": round(vote[0], 1),
                "exchange_us_per_message": round(exchange[1], 1),
                "vote_us_per_message": round(vote[1], 1),
                "ratios": [round(vote[0] / exchange[0], 3) for exchange, vote in runs],
            }
        )
    )


if __name__ == "__main__":
    main()
