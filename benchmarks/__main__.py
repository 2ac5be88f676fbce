"""Measure the main figures of benchmarks/README.md: ``python -m benchmarks [--repeats K]``.

Compared settings are interleaved, so that drift in machine speed affects them equally. Medians are reported.
"""

from __future__ import annotations

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.rounds import measure
from vicinal.runner import run

# The configurations to measure: name -> (graph, number of agent processes or None for one per agent,
# connection mode, rounds, scenario settings).
CELLS: dict[str, tuple[str, int | None, str, int, list[str]]] = {
    "tree, 31 processes": ("tree", None, "agent", 2000, []),
    "tree, 2 hosts, shared connections": ("tree", 2, "host", 6000, []),
    "ER(0.3), 2 hosts, shared connections": ("er", 2, "host", 4000, []),
    "ER(0.3), 31 processes": ("er", None, "agent", 1200, []),
    "tree, 31 processes, Mosquitto": ("tree", None, "agent", 2000, ["broker.server=mosquitto"]),
    "tree, 31 processes, aiomqtt": ("tree", None, "agent", 1000, ["broker.client=aiomqtt"]),
}
COLUMNS = ("rounds_per_second", "agent_us_per_message", "broker_us_per_message", "process_mib")


def exchange(repeats: int) -> None:
    """Measure how fast agents exchange vectors with their neighbours, for every configuration in
    ``CELLS``.
    """
    runs: dict[str, list[dict[str, float]]] = {name: [] for name in CELLS}
    for _ in range(repeats):
        for name, cell in CELLS.items():
            runs[name].append(measure(*cell))
    print("\nneighbour exchange, 33 float64 per message")
    print(f"{'':40}{'rounds/s':>10}{'agents us':>11}{'broker us':>11}{'MiB':>7}   all rounds/s")
    for name, results in runs.items():
        medians = [statistics.median(result[column] for result in results) for column in COLUMNS]
        spread = ", ".join(f"{result['rounds_per_second']:.0f}" for result in results)
        print(
            f"{name:40}{medians[0]:>10.0f}{medians[1]:>11.1f}{medians[2]:>11.1f}{medians[3]:>7.1f}   {spread}"
        )


def main_job(repeats: int) -> None:
    """Time the two 31-agent allocation scenarios over the embedded broker, with one process per agent."""
    for name in ("binary-tree-31", "erdos-renyi-31"):
        seconds, first = [], []
        for _ in range(repeats):
            with tempfile.TemporaryDirectory() as directory:
                result = run(name, out=Path(directory) / "run", plot=False)
            seconds.append(result.seconds)
            first.append(result.first_round_seconds or 0.0)
        print(
            f"\n{name}: {result.rounds} rounds in {statistics.median(seconds):.2f} s, first round complete "
            f"after {statistics.median(first):.2f} s; allocation error {result.allocation_error:.1e}, "
            f"|sum of taxes| / sum |tax| {abs(result.tax_sum) / result.tax_scale:.1e}, "
            f"1 - welfare ratio {1 - result.welfare / result.optimal_welfare:.1e}"
        )


def start_up(repeats: int) -> None:
    """Measure the start-up time of the command line."""
    script = str(Path(sys.executable).with_name("vicinal"))
    times = []
    for _ in range(repeats):
        began = time.perf_counter()
        subprocess.run([script, "--help"], check=True, stdout=subprocess.DEVNULL)
        times.append(time.perf_counter() - began)
    print(f"\nvicinal --help: {statistics.median(times):.2f} s")
    line, first, verdict = map(statistics.median, zip(*(_demo(script) for _ in range(repeats)), strict=True))
    print(f"summary-tree-31: first line {line:.2f} s, first round {first:.2f} s, verdict {verdict:.2f} s")


def _demo(script: str) -> tuple[float, float, float]:
    """Run the scenario summary-tree-31 from the command line. Return the seconds until its first output line,
    its first complete round and its final result.
    """
    with tempfile.TemporaryDirectory() as directory:
        out, began = Path(directory) / "run", time.monotonic()
        command = [script, "run", "summary-tree-31", "--json", "--out", out]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            lines = [(time.monotonic(), line) for line in process.stdout or ()]
        accounts = map(json.loads, (out / "accounts.jsonl").read_text().splitlines())
        first = max(account["first_round_at"] for account in accounts)
    verdict = next(at for at, line in lines if line.startswith(b"{"))
    return lines[0][0] - began, first - began, verdict - began


def main() -> None:
    """Run the benchmarks and print the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--peers", action="store_true", help="only compare with other frameworks")
    chosen = parser.parse_args()
    repeats = chosen.repeats
    if chosen.peers:
        from benchmarks.peers.table import compare

        return compare(repeats)
    start_up(repeats)
    main_job(repeats)
    exchange(repeats)


if __name__ == "__main__":
    main()
