"""Compare the CPU time of a ring of async agents on Dask with that of ``--hosts 2``, on Linux.

Each agent only greets its neighbours, so nearly all the time is that of the start. The cluster has one worker
with two threads. Its time during the run counts, with that of its children, but not its own start.
"""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from distributed import LocalCluster

from benchmarks.process_tree import count_cpu_seconds

AGENT = """
async def greet(node):
    node.broadcast(node.id)
    return len({(await node.receive()).body for _ in node.in_neighbours})
"""
SCENARIO = """
topology = {{ generator = "ring", agents = {agents} }}
mechanism = {{ agent = "ring:greet", expected = 2 }}
record.plot = false
"""


def measure_run(folder: Path, *options: str) -> float:
    """Return the CPU seconds of one run, and of any cluster in this process meanwhile."""
    before = count_cpu_seconds() + time.process_time()
    command = [sys.executable, "-m", "vicinal", "run", "ring.toml", "--quiet", *options]
    subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)
    return count_cpu_seconds() + time.process_time() - before


def measure_on_dask(folder: Path) -> float:
    """Return the CPU seconds of one run on a new cluster."""
    with LocalCluster(  # type: ignore[no-untyped-call]
        n_workers=1,
        threads_per_worker=2,
        processes=False,
        protocol="tcp",
        host="127.0.0.1",
        dashboard_address="127.0.0.1:0",
    ) as cluster:
        return measure_run(folder, "--workers", cluster.scheduler_address.replace("tcp", "dask"))


def main() -> None:
    """Print the medians of alternating runs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--agents", type=int, default=400)
    parser.add_argument("--pairs", type=int, default=3)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "ring.py").write_text(AGENT)
        (folder / "ring.toml").write_text(SCENARIO.format(agents=options.agents))
        pairs = [(measure_on_dask(folder), measure_run(folder, "--hosts", "2")) for _ in range(options.pairs)]
    on_dask, on_hosts = map(statistics.median, zip(*pairs, strict=True))
    ratio = statistics.median(first / second for first, second in pairs)
    print(f"{options.agents} agents: Dask {on_dask:.1f} CPU s, --hosts 2 {on_hosts:.1f}, ratio {ratio:.2f}")


if __name__ == "__main__":
    main()
