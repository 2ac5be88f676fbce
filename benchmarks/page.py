"""Measure the web page's overhead, update rate and loading time: ``python -m benchmarks.page``.

Overhead is measured during one long run with 31 agent processes. Phases of a few seconds alternate between no
page, a client that only reads events, and (with --browser) a headless Chromium on the same cores. Median
rounds per second come from the run's record. The CPU time of server and browser comes from /proc, which is
less sensitive to other load.

Loading is measured on a record of 10,000 rounds and 31 agents: from the command until the page is served, and
from navigation in a headless Chromium until everything is drawn.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.runner import run
from vicinal.runner._record import parquet as record

if TYPE_CHECKING:
    from collections.abc import Iterator

# Settings that make the scenario binary-tree-31 run for hours, so that it outlasts the measurements.
ENDLESS = ("mechanism.parameters=proof", "environment.eta=1000.0", "stopping.tolerance=1e-9")
OFF, READER, BROWSER = "no page", "page, its events read", "page, drawn by Chromium"
# Seconds to wait before measuring, after the page has started or stopped.
SETTLE = 1.5
TICKS = os.sysconf("SC_CLK_TCK")
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"]
FLAGS += ["--disable-background-networking", "--disable-component-update"]


@dataclass
class Phase:
    """The measurements of one time interval. During the interval, the run's web page is in one of three
    states: off, read by a client that does not render it, or open in a browser.

    Attributes:
        kind: the condition: OFF, READER or BROWSER.
        begin, end: Unix times in seconds.
        updates: the number of updates received.
        cpu: the CPU seconds of the page server and of the browser.
    """

    kind: str
    begin: float = 0.0
    end: float = 0.0
    updates: int = 0
    cpu: dict[str, float] = field(default_factory=dict)


def command(*arguments: str) -> list[str]:
    """Return the command line that runs vicinal from this checkout."""
    return [sys.executable, "-P", "-m", "vicinal._cli.entry_point", *arguments]


@contextlib.contextmanager
def page(run_dir: Path) -> Iterator[tuple[str, int]]:
    """Serve the web page of a run, and yield the page's URL and the server's process id."""
    environment = {**os.environ, "PYTHONPATH": str(Path.cwd())}
    process = subprocess.Popen(
        command("page", str(run_dir), "--port", "0"), stdout=subprocess.PIPE, text=True, env=environment
    )
    assert process.stdout is not None
    try:
        line = process.stdout.readline()
        found = re.match(r"page: (\S+)", line)
        assert found, line
        yield found[1], process.pid
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait()
        process.stdout.close()


@contextlib.contextmanager
def browser() -> Iterator[Any]:
    """Yield a tab of a headless Chromium."""
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright, tempfile.TemporaryDirectory() as profile:
        context = playwright.chromium.launch_persistent_context(
            profile,
            executable_path="/usr/bin/chromium",
            headless=True,
            args=FLAGS,
            viewport={"width": 1440, "height": 900},
        )
        yield context.pages[0]
        context.close()


def cpu(pids: list[int]) -> float:
    """Return the total CPU seconds of these processes, ignoring those that have exited."""
    total = 0.0
    for pid in pids:
        with contextlib.suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            total += (int(fields[11]) + int(fields[12])) / TICKS
    return total


def chromium() -> list[int]:
    """Return the ids of the Chromium processes that descend from this process."""
    parents: dict[int, tuple[int, str]] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            with contextlib.suppress(OSError):
                name, _, rest = (entry / "stat").read_text().partition("(")[2].rpartition(")")
                parents[int(entry.name)] = (int(rest.split()[1]), name)

    def ours(pid: int) -> bool:
        while pid in parents:
            if pid == os.getpid():
                return True
            pid = parents[pid][0]
        return False

    return [pid for pid, (_, name) in parents.items() if "chrom" in name and ours(pid)]


def read_events(url: str, stop: threading.Event, phase: Phase) -> None:
    """Read and count the events that the server streams to the run's web page, without rendering them."""
    host = url.split("/")[2]
    connection = http.client.HTTPConnection(host, timeout=30)
    connection.request("GET", "/events")
    answer = connection.getresponse()
    while not stop.is_set():
        phase.updates += answer.readline().startswith(b"event: news")
    connection.close()


def alternate(run_dir: Path, seconds: float, times: int, kinds: list[str]) -> list[Phase]:
    """Measure a live run's speed with and without the web page.

    ``kinds`` lists the conditions: no page, a client that only reads events, or a browser. Each lasts
    ``seconds``, and the whole cycle runs ``times`` times.
    """
    phases = []
    for _ in range(times):
        for kind in kinds:
            phase = Phase(kind)
            phases.append(phase)
            if kind == OFF:
                time.sleep(SETTLE)
                _measure(phase, seconds, [], [])
                continue
            with page(run_dir) as (url, pid), contextlib.ExitStack() as stack:
                if kind == READER:
                    stop = threading.Event()
                    reader = threading.Thread(target=read_events, args=(url, stop, phase))
                    reader.start()
                    time.sleep(SETTLE)
                    phase.updates = 0
                    _measure(phase, seconds, [pid], [])
                    stop.set()
                    reader.join()
                else:
                    eyes = stack.enter_context(browser())
                    eyes.goto(url)
                    eyes.wait_for_selector("body[data-ready]")
                    time.sleep(SETTLE)
                    before = int(eyes.get_attribute("body", "data-updates") or 0)
                    _measure(phase, seconds, [pid], chromium())
                    phase.updates = int(eyes.get_attribute("body", "data-updates") or 0) - before
    return phases


def _measure(phase: Phase, seconds: float, server: list[int], drawing: list[int]) -> None:
    before = cpu(server), cpu(drawing)
    phase.begin = time.time()
    time.sleep(seconds)
    phase.end = time.time()
    phase.cpu = {"server": cpu(server) - before[0], "browser": cpu(drawing) - before[1]}


def cost(seconds: float, times: int, kinds: list[str]) -> None:
    """Print the rounds per second of one run, with and without its live web page."""
    with tempfile.TemporaryDirectory() as folder:
        run_dir = Path(folder) / "run"
        settings = [word for setting in ENDLESS for word in ("--set", setting)]
        running = subprocess.Popen(
            command("run", "binary-tree-31", "--quiet", "--out", str(run_dir), *settings),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={**os.environ, "PYTHONPATH": str(Path.cwd())},
        )
        try:
            while not list((run_dir / "telemetry").glob("part-0000[2-9].parquet")):
                assert running.poll() is None, "the run has ended"
                time.sleep(0.2)
            phases = alternate(run_dir, seconds, times, kinds)
        finally:
            running.send_signal(signal.SIGTERM)
            running.wait()
        found = record.read_record(run_dir)
    mine = (found.agent == 0) & (found.name == found.names.index("residual"))
    clock = np.sort(found.time[mine])
    rates: dict[str, list[float]] = {kind: [] for kind in kinds}
    for phase in phases:
        rounds = np.searchsorted(clock, phase.end) - np.searchsorted(clock, phase.begin)
        rates[phase.kind].append(float(rounds / (phase.end - phase.begin)))
    print(f"binary-tree-31, 31 processes, {times} times {seconds:g} s each, in turn, in one run:")
    base = statistics.median(rates[OFF])
    for kind in kinds:
        own = [phase for phase in phases if phase.kind == kind]
        median = statistics.median(rates[kind])
        updates = statistics.median(phase.updates / (phase.end - phase.begin) for phase in own)
        cores = {
            part: statistics.median(phase.cpu[part] / (phase.end - phase.begin) for phase in own)
            for part in ("server", "browser")
        }
        # The benchmark alternates between intervals with and without the web page. Compare intervals from the
        # same cycle, because they had similar background load.
        ratios = [b / a for a, b in zip(rates[OFF], rates[kind], strict=True)]
        line = f"  {kind:26} {median:7.1f} rounds/s ({100 * (median / base - 1):+.1f} %, "
        line += f"median of pairs {100 * (statistics.median(ratios) - 1):+.1f} %)"
        if kind != OFF:
            line += f", {updates:.1f} updates/s; of a core: page {100 * cores['server']:.1f} %"
            if cores["browser"]:
                line += f", browser {100 * cores['browser']:.1f} %"
        print(line)
        print(f"    each: {', '.join(f'{rate:.0f}' for rate in rates[kind])}")


def opening(rounds: int, times: int) -> None:
    """Print how long the web page takes to serve and to display a recorded run of ``rounds`` rounds."""
    with tempfile.TemporaryDirectory() as folder:
        run_dir = Path(folder) / "run"
        run(
            "binary-tree-31",
            overrides=[*ENDLESS, f"stopping.max_rounds={rounds}"],
            lockstep=True,
            out=run_dir,
            plot=False,
        )
        rows = len(record.read_record(run_dir))
        served, drawn = [], []
        for _ in range(times):
            began = time.monotonic()
            with page(run_dir) as (url, _):
                served.append(time.monotonic() - began)
                with browser() as eyes:
                    eyes.goto(url)
                    eyes.wait_for_selector("body[data-ready]", timeout=60_000)
                    drawn.append(int(eyes.get_attribute("body", "data-ready") or 0) / 1000)
        meta = json.loads((run_dir / "result.json").read_text())
    print(
        f"record of {meta['rounds']:,} rounds, 31 agents, {rows:,} rows: served after "
        f"{statistics.median(served):.2f} s, then opened in {statistics.median(drawn):.2f} s "
        f"({', '.join(f'{value:.2f}' for value in drawn)})"
    )


def main() -> None:
    """Run the measurements selected on the command line."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=4.0, help="the length of one phase")
    parser.add_argument("--times", type=int, default=7, help="phases of each kind")
    parser.add_argument("--browser", action="store_true", help="with a Chromium on the same cores, too")
    parser.add_argument("--opening", action="store_true", help="only measure how fast a record opens")
    parser.add_argument("--rounds", type=int, default=10_000, help="rounds in the record that is opened")
    arguments = parser.parse_args()
    if not arguments.opening:
        kinds = [OFF, READER, *([BROWSER] if arguments.browser else [])]
        cost(arguments.seconds, arguments.times, kinds)
    opening(arguments.rounds, 3)


if __name__ == "__main__":
    main()
