"""Compare the launchers in whole runs: ``python -m benchmarks.launchers [SCENARIO ...] [--repeats N]``.

``--beside PYTHON`` adds the default launcher of another installation, such as an earlier release.
"""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from benchmarks.process_tree import count_cpu_seconds, list_processes, read_memory_mib

SCENARIOS = ("transformer-8", "binary-tree-31")
SAMPLE_SECONDS = 0.25


class Measurement(NamedTuple):
    """The cost of one run, summed over its processes."""

    first_round_seconds: float
    wall_seconds: float
    cpu_seconds: float
    peak_mib: float


def measure_run(python: str, launcher: str, scenario: str) -> Measurement:
    """Run a scenario as ``vicinal run`` does by default, with its record and plot."""
    environment = os.environ | {"VICINAL_START": launcher, "PYTHONDONTWRITEBYTECODE": ""}
    command = [python, "-P", "-m", "vicinal", "run", scenario, "--quiet", "--out", "run"]
    cpu_before = count_cpu_seconds()
    began = time.monotonic()
    peak_mib = 0.0
    with (
        tempfile.TemporaryDirectory() as folder,
        subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.DEVNULL) as process,
    ):
        while process.returncode is None:
            peak_mib = max(peak_mib, read_memory_mib(list_processes(process.pid)))
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(SAMPLE_SECONDS)
        wall_seconds = time.monotonic() - began
        if process.returncode:
            raise SystemExit(f"{scenario} with {launcher} ended with code {process.returncode}")
        result = json.loads(Path(folder, "run", "result.json").read_bytes())
    return Measurement(
        result["first_round_seconds"], wall_seconds, count_cpu_seconds() - cpu_before, peak_mib
    )


def main() -> None:
    """Print a Markdown table of medians. The launchers take turns, so that a drift affects them alike."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", default=SCENARIOS)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--beside", metavar="PYTHON")
    options = parser.parse_args()
    variants = {"fork": (sys.executable, "fork"), "spawn": (sys.executable, "spawn")}
    if options.beside:
        variants["other installation"] = (options.beside, "")
    print("| scenario | launcher | first round, s | exit, s | CPU, s | CPU relative to fork | peak MiB |")
    print("|---|---|---|---|---|---|---|")
    for scenario in options.scenarios:
        runs: dict[str, list[Measurement]] = {name: [] for name in variants}
        for _ in range(options.repeats):
            for name, (python, launcher) in variants.items():
                runs[name].append(measure_run(python, launcher, scenario))
        medians = {name: Measurement(*map(statistics.median, zip(*runs[name], strict=True))) for name in runs}
        for name, median in medians.items():
            ratio = median.cpu_seconds / medians["fork"].cpu_seconds
            times = f"{median.first_round_seconds:.1f} | {median.wall_seconds:.1f} | {median.cpu_seconds:.1f}"
            print(f"| `{scenario}` | {name} | {times} | {ratio:.2f} | {median.peak_mib:,.0f} |", flush=True)


if __name__ == "__main__":
    main()
