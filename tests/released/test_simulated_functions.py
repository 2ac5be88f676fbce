"""Test that `vicinal simulate` accepts the right protocol functions of released versions."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

HERE = Path(__file__).parent
LEFT_OUT = {
    "f49c36e2/inputs/tally.toml": "returns whether it has resumed",
    "322b1395/inputs/islands.toml": "has islands, which `simulate` refuses",
    "322b1395/inputs/lengths.toml": "returns the round from which it has resumed",
    "322b1395/inputs/ticks.toml": "sleeps for 200 s, so that it can be interrupted",
    "10f8de35/inputs/add.toml": "returns the round from which it has resumed",
    "7dbc8e6f/inputs/add.toml": "returns the round from which it has resumed",
    "ccaf6640/inputs/leader.toml": "has islands, which `simulate` refuses",
    "fc5f69a4/inputs/divide.toml": "divides by zero on purpose",
    "8b1a1265/inputs/halve.toml": "misses its expected answer on purpose",
    "fc5f69a4/inputs/package.toml": "needs a package that only its stored run has",
}
SCENARIOS = [
    name
    for path in sorted(HERE.glob("*/inputs/*.toml"))
    if 'name = "protocol"' in path.read_text("utf-8")
    and (name := path.relative_to(HERE).as_posix()) not in LEFT_OUT
]


def simulate(scenario):
    """Return the exit code. Each call has its own process, as the releases' modules share names."""
    command = [sys.executable, "-m", "vicinal", "simulate", scenario, "--seeds", "0-5", "--jobs", "1"]
    return subprocess.run(command, stdin=subprocess.DEVNULL, timeout=280).returncode


@pytest.mark.extended("starts a program for each function")
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_a_released_function_passes(scenario, tmp_path):
    folder = shutil.copytree((HERE / scenario).parent, tmp_path / "inputs")
    assert simulate(folder / Path(scenario).name) == 0


@pytest.mark.extended(but=["x-0"])
@pytest.mark.parametrize(("resumed_value", "exit_code"), [("x", 0), ("x + 1", 1)])
def test_a_function_with_an_estimate_passes_if_it_resumes_rightly(resumed_value, exit_code, tmp_path):
    code = (HERE / "fc5f69a4/pinned/resuming.py").read_text()
    (tmp_path / "resumed_average.py").write_text(code.replace("(k, x))", f"(k, {resumed_value}))"))
    (tmp_path / "average.toml").write_text("""
        topology.edges = [["a", "b"], ["b", "c"]]
        environment.values = { a = 0.0, b = 3.0, c = 9.0 }
        mechanism = { name = "protocol", function = "resumed_average:average", rules = { rounds = 70 } }
    """)
    assert simulate(tmp_path / "average.toml") == exit_code
