"""Time ``vicinal run`` with a process per agent: ``python -m benchmarks.whole_runs [SCENARIO ...]``.

The scenarios alternate, and the table shows medians. Times count from the start of the command.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

SCENARIOS = ("summary-tree-31", "binary-tree-31", "erdos-renyi-31")


def time_run(scenario: str) -> tuple[int, float, float]:
    """Return a run's rounds, and the seconds until all agents have completed one and until the verdict."""
    with tempfile.TemporaryDirectory() as directory:
        out, began = Path(directory) / "run", time.monotonic()
        script = Path(sys.executable).with_name("vicinal")
        command = [script, "run", scenario, "--json", "--quiet", "--out", out]
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            lines = [(time.monotonic(), line) for line in process.stdout or ()]
        if process.returncode:
            raise SystemExit(f"{scenario} ended with code {process.returncode}")
        accounts = map(json.loads, (out / "accounts.jsonl").read_text().splitlines())
        first_round = max(account["first_round_at"] for account in accounts)
    result = json.loads(b"".join(line for _, line in lines))
    return result["rounds"], first_round - began, lines[0][0] - began


def main() -> None:
    """Print a Markdown table with one row for each scenario."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", default=SCENARIOS)
    parser.add_argument("--repeats", type=int, default=3)
    chosen = parser.parse_args()
    turns = [[time_run(name) for name in chosen.scenarios] for _ in range(chosen.repeats)]
    print("| scenario | rounds | first round, s | verdict, s |\n|---|---|---|---|")
    for name, runs in zip(chosen.scenarios, zip(*turns, strict=True), strict=True):
        rounds, first_round, verdict = map(statistics.median, zip(*runs, strict=True))
        print(f"| `{name}` | {rounds:.0f} | {first_round:.2f} | {verdict:.1f} |")


if __name__ == "__main__":
    main()
