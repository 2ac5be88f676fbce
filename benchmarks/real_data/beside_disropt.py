"""Run the same gradient tracking in eight processes of vicinal and of DISROPT.

micromamba create -y -p ./mpi -c conda-forge python=3.11 mpich mpi4py pip
./mpi/bin/pip install disropt
python -m benchmarks.real_data.beside_disropt ./mpi
"""

import argparse
import contextlib
import ctypes
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import numpy as np

from benchmarks.real_data.protocols import run_bare_loop, track
from benchmarks.real_data.regression import AGENTS

_PR_SET_CHILD_SUBREAPER = 36
_TIMEOUT = 1200


def time_command(command: list[object]) -> tuple[float, float]:
    """Return the CPU seconds of a command and all its descendants, and its wall time."""
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1)  # adopt orphans, whose time would otherwise be lost
    before = os.times()
    began = time.monotonic()
    environment = os.environ | {"OMP_NUM_THREADS": "1", "MPIEXEC_TIMEOUT": str(_TIMEOUT)}
    subprocess.run(list(map(str, command)), env=environment, check=True, timeout=_TIMEOUT)
    wall = time.monotonic() - began
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    after = os.times()
    return after.children_user + after.children_system - before.children_user - before.children_system, wall


def main() -> None:
    """Print a Markdown table with one row for each program."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("environment", type=Path, help="the environment with MPICH and DISROPT")
    parser.add_argument("--entries", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=300)
    parser.add_argument(
        "--sleep", type=float, nargs="*", default=[0.001, 0], help="seconds after an empty poll"
    )
    arguments = parser.parse_args()
    rules = {"entries": arguments.entries, "rounds": arguments.rounds}
    answer = run_bare_loop(track, {k: k for k in range(AGENTS)}, rules)
    tools = arguments.environment / "bin"
    mpi = [tools / "mpiexec", "-launcher", "fork", "-hosts", "127.0.0.1", "-n", AGENTS, tools / "python"]
    programs: dict[str, tuple[list[object], str, list[object]]] = {
        "vicinal": ([sys.executable], "with_vicinal", [arguments.rounds])
    }
    for sleep in arguments.sleep:
        name = f"DISROPT with a sleep of {1000 * sleep:g} ms" if sleep else "DISROPT"
        programs[name] = (mpi, "with_disropt", [arguments.entries, arguments.rounds, sleep])
    print(f"| {arguments.entries:,} entries, {arguments.rounds:,} rounds | CPU s | wall s |\n|---|---|---|")
    for name, (python, module, options) in programs.items():
        with tempfile.TemporaryDirectory() as folder:
            np.save(Path(folder, "answer.npy"), answer)
            cpu, wall = time_command([*python, "-m", f"benchmarks.real_data.{module}", folder, *options])
            np.testing.assert_allclose(np.load(Path(folder, "0.npy"))[-1], answer, atol=1e-9)
        print(f"| {name} | {cpu:.1f} | {wall:.1f} |", flush=True)


if __name__ == "__main__":
    main()
