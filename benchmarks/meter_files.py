"""Time the reading of a street's meter file beside pandas: ``python -m benchmarks.meter_files``.

The file has a year of quarter hours in local time, and a column of kWh for each household. vicinal loads a
whole scenario that plans one day of it; pandas only reads the table and parses its times.
"""

import argparse
import tempfile
import time
import tracemalloc
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
import pandas as pd

from vicinal.topologies import load_scenario

if TYPE_CHECKING:
    from collections.abc import Callable

SCENARIO = """utilities.file = "households.csv"
[environment]
kind = "convex"
timezone = "Europe/Vienna"
start = 2027-01-02
tariff = 0.3
limits.cable.upper = 5000
"""


def write_street(folder: Path, households: int) -> None:
    """Write a scenario, its table of households and their meter file."""
    times = pd.date_range("2027-01-01", periods=365 * 96, freq="15min", tz="Europe/Vienna").tz_localize(None)
    names = [f"Müller {k}" for k in range(households)]
    energies = np.random.default_rng(0).gamma(1.5, 0.1, (len(times), households)).round(3)
    table = pd.DataFrame(energies, times.rename("time"), [f"{name} (kWh)" for name in names])
    table.to_csv(folder / "meters.csv", date_format="%Y-%m-%d %H:%M")
    agents = pd.DataFrame({"agent": names, "device": "load", "power": "meters.csv"})
    agents.to_csv(folder / "households.csv", index=False)
    (folder / "street.toml").write_text(SCENARIO, encoding="utf-8")


def measure(job: Callable[[], object], repeats: int) -> tuple[float, float]:
    """Return the least CPU seconds of a job, and the peak of its allocations in MB in a further run."""
    seconds = []
    for _ in range(repeats):
        began = time.process_time()
        job()
        seconds.append(time.process_time() - began)
    tracemalloc.start()
    job()
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    return min(seconds), peak / 1e6


def measure_street(households: int, repeats: int) -> str:
    """Return the table's row for a street."""
    with tempfile.TemporaryDirectory() as name:
        meters = Path(name, "meters.csv")
        write_street(meters.parent, households)
        own, memory = measure(lambda: load_scenario(meters.with_name("street.toml")), repeats)
        peer, peer_memory = measure(lambda: pd.read_csv(meters, parse_dates=["time"]), repeats)
        return (
            f"| {households} | {meters.stat().st_size / 1e6:.1f} | {own:.2f} | {peer:.2f} | {own / peer:.1f} "
            f"| {memory:.0f} | {peer_memory:.0f} |"
        )


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--households", type=int, nargs="+", default=[10, 100])
    parser.add_argument("--repeats", type=int, default=3)
    chosen = parser.parse_args()
    print("| households | file, MB | vicinal, CPU s | pandas, CPU s | ratio | vicinal, MB | pandas, MB |")
    print("|---" * 7 + "|")
    for households in chosen.households:
        print(measure_street(households, chosen.repeats), flush=True)


if __name__ == "__main__":
    main()
