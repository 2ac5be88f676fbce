"""Measure experiments in lockstep beside two loops and Mesa: ``python -m benchmarks.experiments``.

Each row has a fresh process, in which a small run does the imports first. Mesa is installed into an
environment of its own, unless ``--mesa`` names one.
"""

import argparse
import json
import operator
import os
import subprocess
import sys
import tempfile
import venv
from dataclasses import asdict, replace
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING

from benchmarks.experiments.cases import EXPERIMENTS, Case

if TYPE_CHECKING:
    from collections.abc import Iterable

Figures = dict[str, float]
HERE = Path(__file__).parent.resolve()
TRIALS = 1000
PAIRS = 11  # of runs without and with random links
LOSSY = EXPERIMENTS["lossy links"]
SHORT_RUNS = EXPERIMENTS["30 short runs"]
# Each is ten times as large as the experiment that it names.
LARGER = {
    "500 agents": ("lossy links", replace(LOSSY, agents=500)),
    "6,000 rounds": ("lossy links", replace(LOSSY, rounds=6000)),
    "300 short runs": ("30 short runs", replace(SHORT_RUNS, seeds=150)),
}
ONE_TRIAL = replace(LOSSY, rounds=100)
MANY_TRIALS = {
    "records their mean square": replace(ONE_TRIAL, algorithm="average_with_summary", trials=TRIALS),
    "records each": replace(ONE_TRIAL, trials=TRIALS),
}
VIRTUAL = {"lockstep": False, "virtual": True}
OTHER_MODES = {
    "lockstep, messages with a kind": Case("average_with_kind", rounds=150),
    "lockstep, dicts": Case("average_in_dicts", rounds=100),
    "lockstep, with a trace": Case(rounds=60, options={"trace": True}),
    "virtual time": Case(agents=20, rounds=60, options=VIRTUAL),
    "virtual time, with links": Case(agents=20, rounds=60, links={"loss": 0.3, "up": 0.6}, options=VIRTUAL),
    "processes": Case(agents=4, degree=2, rounds=1000, options={"lockstep": False}),
}


def install_mesa() -> str:
    """Return a Python that has Mesa, which is installed unless it is up to date."""
    folder = Path(sys.prefix) / "mesa"
    python = str(folder / "bin" / "python")
    wanted = HERE / "requirements.txt"
    installed = folder / "requirements.txt"
    if not installed.exists() or installed.read_text() != wanted.read_text():
        print(f"installing {wanted} into {folder}", file=sys.stderr)
        venv.create(folder, with_pip=True, clear=True)
        subprocess.run([python, "-m", "pip", "install", "--quiet", "--requirement", wanted], check=True)
        installed.write_text(wanted.read_text())
    return python


def measure(
    python: str, system: str, cases: Iterable[Case], turns: int, *, beside_loop: bool
) -> list[Figures]:
    """Return the figures of some cases, from one new process of a Python."""
    request = {"system": system, "cases": [*map(asdict, cases)], "turns": turns, "beside_loop": beside_loop}
    with tempfile.TemporaryDirectory() as folder:
        # The process finds the benchmarks, but not the vicinal beside them.
        (Path(folder) / "benchmarks").symlink_to(HERE.parent)
        output = subprocess.check_output(
            [python, "-m", "benchmarks.experiments.worker", json.dumps(request)],
            cwd=folder,
            env={**os.environ, "OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"},
        )
    return [json.loads(line) for line in output.splitlines() if line.startswith(b"{")]


def print_header(*columns: str) -> None:
    """Begin a Markdown table."""
    print("\n|", " | ".join(columns), "|\n" + "|---" * len(columns) + "|")


def print_row(name: str, *figures: float) -> None:
    """Print a row, with three digits at most unless a figure is larger."""
    cells = [f"{x:.2f}" if x < 2 else f"{x:.1f}" if x < 20 else f"{x:,.0f}" for x in figures]
    print("|", " | ".join([name, *cells]), "|", flush=True)


def count_loops(figures: Figures) -> float:
    """Return a system's time in units of the plain loop that took turns with it."""
    return figures["seconds"] / figures["loop_seconds"]


def compare_systems(mesa: str, turns: int) -> dict[str, Figures]:
    """Print the table of the experiments, and return vicinal's figures."""
    print_header(
        "experiment",
        "plain loop, ms",
        "vicinal, ms",
        "vicinal, loops",
        "bare loop, loops",
        "Mesa, loops",
        "vicinal / Mesa",
        "vicinal, MiB",
        "Mesa, MiB",
    )
    own = {}
    for name, case in EXPERIMENTS.items():
        (ours,) = measure(sys.executable, "vicinal", [case], turns, beside_loop=True)
        (bare,) = measure(sys.executable, "bare_loop", [case], turns, beside_loop=True)
        (theirs,) = measure(mesa, "mesa", [case], turns, beside_loop=True)
        times = (1000 * ours["loop_seconds"], 1000 * ours["seconds"])
        ratio = count_loops(ours) / count_loops(theirs)
        print_row(name, *times, *map(count_loops, (ours, bare, theirs)), ratio, ours["mib"], theirs["mib"])
        own[name] = ours
    return own


def measure_links() -> None:
    """Print the cost of random links, from runs with and without them that take turns in one process."""
    print_header("experiment", "perfect links, ms", "random links, ms", "paired ratio")
    for name, case in EXPERIMENTS.items():
        if case.links:
            cases = [replace(case, links={}, options={"expected": None}), case] * PAIRS
            seconds = [x["seconds"] for x in measure(sys.executable, "vicinal", cases, 1, beside_loop=False)]
            perfect, imperfect = seconds[::2], seconds[1::2]
            ratio = median(map(operator.truediv, imperfect, perfect))
            print_row(name, 1000 * median(perfect), 1000 * median(imperfect), ratio)


def measure_growth(mesa: str, usual: dict[str, Figures]) -> None:
    """Print the table of the experiments at ten times their size."""
    print_header(
        "ten times the size",
        "vicinal, s",
        "times the usual",
        "vicinal, loops",
        "Mesa, loops",
        "MiB added",
        "MiB added at the usual size",
    )
    for name, (usual_name, case) in LARGER.items():
        (ours,) = measure(sys.executable, "vicinal", [case], 1, beside_loop=True)
        (theirs,) = measure(mesa, "mesa", [case], 1, beside_loop=True)
        small = usual[usual_name]
        added = [figures["mib"] - figures["mib_before"] for figures in (ours, small)]
        growth = ours["seconds"] / small["seconds"]
        print_row(name, ours["seconds"], growth, count_loops(ours), count_loops(theirs), *added)


def measure_trials(turns: int) -> None:
    """Print the gain of running all trials in one run, as the entries of vectors."""
    print_header(f"{TRIALS:,} trials", "CPU, s", "gain", "MiB")
    (single,) = measure(sys.executable, "vicinal", [ONE_TRIAL], turns, beside_loop=False)
    one_by_one = TRIALS * single["seconds"]
    print_row("a run for each, extrapolated", one_by_one, 1, single["mib"])
    for name, case in MANY_TRIALS.items():
        (figures,) = measure(sys.executable, "vicinal", [case], 1, beside_loop=False)
        print_row(
            f"one run, which {name}", figures["seconds"], one_by_one / figures["seconds"], figures["mib"]
        )


def compare_installations(other: str, own: dict[str, Figures]) -> None:
    """Print the times and the memory of another installation beside this one's."""
    print_header("experiment", "this, loops", "other, loops", "this, MiB", "other, MiB")
    for name, case in EXPERIMENTS.items():
        (theirs,) = measure(other, "vicinal", [case], 1, beside_loop=True)
        print_row(name, count_loops(own[name]), count_loops(theirs), own[name]["mib"], theirs["mib"])
    print_header("mode", "this, ms", "other, ms", "ratio")
    seconds: dict[str, list[list[float]]] = {sys.executable: [], other: []}
    for python in (sys.executable, other, other, sys.executable):
        measured = measure(python, "vicinal", OTHER_MODES.values(), 1, beside_loop=False)
        seconds[python].append([figures["seconds"] for figures in measured])
    for k, name in enumerate(OTHER_MODES):
        ours, others = (min(turn[k] for turn in seconds[python]) for python in (sys.executable, other))
        print_row(name, 1000 * ours, 1000 * others, ours / others)


def main() -> None:
    """Print the Markdown tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--mesa", metavar="PYTHON", help="a Python that has Mesa")
    parser.add_argument("--other", metavar="PYTHON", help="also compare with the vicinal of this Python")
    chosen = parser.parse_args()
    mesa = chosen.mesa or install_mesa()
    own = compare_systems(mesa, chosen.turns)
    measure_links()
    measure_growth(mesa, own)
    measure_trials(chosen.turns)
    if chosen.other:
        compare_installations(chosen.other, own)


if __name__ == "__main__":
    main()
