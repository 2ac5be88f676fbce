"""Time whole jobs in vicinal and mango, with their start and end: ``python -m benchmarks.peers.whole_jobs``.

Both run the averaging of ``table`` in two processes: vicinal in host groups, and mango in its faster program.
The time of a short and a long job gives each system a straight line, and the lines cross at the number of
rounds from which vicinal is ahead.
"""

import argparse
import statistics
import sys
import time
from functools import partial

from benchmarks.peers.table import GROUPS, install_peers, run_in_two_hosts, run_mango_over_tcp
from benchmarks.peers.work import UNTIMED_ROUNDS

SYSTEMS = {
    "mango": partial(run_mango_over_tcp, by_reference=True),
    "vicinal": partial(run_in_two_hosts, overrides=GROUPS),
}
SHORT_ROUNDS = 2 * UNTIMED_ROUNDS + 1  # the shortest job that the programs can run
LONG_ROUNDS = {3: 5000, 31: 3000, 511: 300}  # by the number of agents


def time_jobs(agents: int, long_rounds: int, repeats: int) -> dict[tuple[str, int], float]:
    """Let the systems take turns, and return the median seconds for each system and number of rounds."""
    seconds: dict[tuple[str, int], list[float]] = {}
    for _ in range(repeats):
        for rounds in (SHORT_ROUNDS, long_rounds):
            for name, run in SYSTEMS.items():
                began = time.monotonic()
                run({"agents": agents, "rounds": rounds - 2 * UNTIMED_ROUNDS})
                took = time.monotonic() - began
                seconds.setdefault((name, rounds), []).append(took)
                print(f"{name}, {agents} agents, {rounds} rounds: {took:.2f} s", file=sys.stderr)
    return {job: statistics.median(times) for job, times in seconds.items()}


def describe_crossing(short_lag: float, long_lag: float, long_rounds: int) -> str:
    """Return the rounds from which vicinal is ahead, given the seconds by which it ends later than mango."""
    if long_lag >= short_lag:
        return "never" if long_lag > 0 else "always"
    rounds = SHORT_ROUNDS + short_lag / (short_lag - long_lag) * (long_rounds - SHORT_ROUNDS)
    return f"{float(f'{rounds:.2g}'):,.0f} rounds" if rounds > 0 else "always"


def main() -> None:
    """Measure and print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--agents", type=int, nargs="+", choices=LONG_ROUNDS, default=list(LONG_ROUNDS))
    parser.add_argument("--rounds", type=int, help="the rounds of the long job")
    chosen = parser.parse_args()
    install_peers()
    for run in SYSTEMS.values():
        run({"agents": 3, "rounds": 1})  # fill the caches of bytecode and files
    columns = ["agents", f"mango, {SHORT_ROUNDS} rounds, s", "vicinal, s", "long job, rounds", "mango, s"]
    columns += ["vicinal, s", "vicinal is ahead from"]
    print("|", " | ".join(columns), "|\n" + "|---" * len(columns) + "|")
    for agents in chosen.agents:
        long_rounds = chosen.rounds or LONG_ROUNDS[agents]
        seconds = time_jobs(agents, long_rounds, chosen.repeats)
        short = [seconds[name, SHORT_ROUNDS] for name in SYSTEMS]
        long = [seconds[name, long_rounds] for name in SYSTEMS]
        crossing = describe_crossing(short[1] - short[0], long[1] - long[0], long_rounds)
        cells = [f"{agents}", *(f"{x:.1f}" for x in short), f"{long_rounds:,}", *(f"{x:.1f}" for x in long)]
        print("|", " | ".join([*cells, crossing]), "|", flush=True)


if __name__ == "__main__":
    main()
