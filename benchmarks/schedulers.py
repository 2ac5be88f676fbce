"""Dask beside Ray at what ``--workers`` asks of a scheduler: start a process on each of three machines, and
tell when one is lost.

    python -m benchmarks.schedulers [--repeats K]

Needs an environment with ``ray`` and ``distributed``, and not vicinal. The machines are those of
``benchmarks/machines.py``, which reach nothing else. Agents' messages never pass through a scheduler.
"""

from __future__ import annotations

import argparse
import os
import re
import secrets
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.machines import BIN, Machines, Pool, address, missing

WORKERS = 3
COLUMNS = ("connected, s", "placed, s", "loss told, s", "MiB a worker's machine")


def errand() -> None:
    """A process, as a host is one."""
    subprocess.run([sys.executable, "-c", ""], check=True)


def with_dask() -> None:
    """The command's side: a line once it is connected, has placed, and knows of the loss."""
    from distributed import Client

    client = Client(f"tcp://{address(0)}:8786")
    print("step", flush=True)
    client.gather([client.submit(errand, workers=[worker], pure=False) for worker in client.nthreads()])
    print("step", flush=True)
    while len(client.nthreads()) == WORKERS:
        time.sleep(0.05)
    print("step", flush=True)


def with_ray() -> None:
    """As ``with_dask``."""
    import ray

    ray.init(f"{address(0)}:6379", _node_ip_address=address(0), logging_level="ERROR")
    print("step", flush=True)
    places = [{f"node:{address(1 + k)}": 1} for k in range(WORKERS)]
    ray.get([ray.remote(errand).options(resources=place).remote() for place in places])
    print("step", flush=True)
    while all(node["Alive"] for node in ray.nodes()):
        time.sleep(0.05)
    print("step", flush=True)


def start_ray(machines: Machines, folder: Path) -> None:
    """A head on the first machine, and a node on each other one."""
    head = ["--head", "--num-cpus=0", "--include-dashboard=false", f"--temp-dir={folder}"]
    node = [f"--address={address(0)}:6379", "--num-cpus=1"]
    command = [str(BIN / "ray"), "start", "--disable-usage-stats", "--object-store-memory=80000000"]
    # One after the other: they share a folder, and would choose the same names for their sockets.
    for k in range(1 + WORKERS):
        own = [*(node if k else head), f"--node-ip-address={address(k)}"]
        if machines.start(k, *command, *own, stdout=subprocess.DEVNULL).wait():
            sys.exit("Ray did not start")


def measure(name: str) -> list[float]:
    """The figures of ``COLUMNS``."""
    with tempfile.TemporaryDirectory() as folder, Machines(1 + WORKERS) as machines:
        if name == "ray":
            start_ray(machines, Path(folder))
        else:
            Pool(machines, 1 + WORKERS, Path(folder)).wait()
        times = [time.monotonic()]
        command = sys.executable, "-m", "benchmarks.schedulers", "--client", name
        client = machines.start(0, *command, stdout=subprocess.PIPE, text=True)
        assert client.stdout is not None
        steps = (time.monotonic() for line in client.stdout if line == "step\n")
        times += [next(steps), next(steps)]
        maps = "".join(Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in machines.running(1))
        machines.kill(WORKERS)
        times.append(next(steps))
    memory = sum(map(int, re.findall(r"^Pss: +(\d+)", maps, re.MULTILINE))) / 1024
    return [*(times[k + 1] - times[k] for k in range(3)), memory]


def main() -> None:
    """Measure in turn, print medians."""
    clients = {"dask": with_dask, "ray": with_ray}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--client", choices=clients, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.client:
        return clients[options.client]()
    if why := missing():
        sys.exit(why)
    os.environ.update(RAY_USAGE_STATS_ENABLED="0", RAY_AUTH_MODE="token", RAY_AUTH_TOKEN=secrets.token_hex())
    turns = [{name: measure(name) for name in clients} for _ in range(options.repeats)]
    print("| |", " | ".join(COLUMNS), "|")
    for name in clients:
        columns = zip(*(turn[name] for turn in turns), strict=True)
        print(f"| {name} |", " | ".join(f"{statistics.median(column):.2f}" for column in columns), "|")


if __name__ == "__main__":
    main()
