"""Test the demo docker/raft without Docker."""

import runpy
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

ROOT = Path(__file__).parents[2]
DEMO = ROOT / "docker/raft"


def test_the_demo_runs_the_manuals_raft():
    assert (DEMO / "raft.py").read_text() == (ROOT / "docs/examples/agents/raft.py").read_text(), "make demos"


@pytest.mark.extended("simulates the demo's ten minutes")
def test_the_trace_lasts_for_the_whole_demo(tmp_path):
    program = (
        "import sys, vicinal\n"
        "result = vicinal.run(sys.argv[1], virtual=True, plot=False)\n"
        "assert result.passed\n"
        "print(result.to_frame(of='messages')['time'].max())"
    )
    last = subprocess.check_output([sys.executable, "-c", program, DEMO / "scenario.toml"], cwd=tmp_path)
    assert float(last) >= 600 - 1.5  # the last heartbeat


@pytest.mark.parametrize(
    ("check", "change"), [("one_leader_per_term", {"term": 3}), ("latest_commits_agree", {"commit": 9})]
)
def test_a_check_tells_a_deposed_leader_from_a_violation(monkeypatch, check, change):
    monkeypatch.setitem(sys.modules, "raft", SimpleNamespace(is_client=lambda name: False))
    condition = runpy.run_path(str(DEMO / "safety.py"))[check]
    # Both have term 1 in entry 8, and they differ in entry 9.
    leader = {"role": "leader", "term": 3, "last_8_terms": [1, 3, 3], "entries": 10, "commit": 10}
    deposed = {"role": "leader", "term": 2, "last_8_terms": [1, 1, 2], "entries": 9, "commit": 8}
    condition(SimpleNamespace(states={"s1": leader, "s2": deposed}))
    with pytest.raises(AssertionError):
        condition(SimpleNamespace(states={"s1": leader, "s2": deposed | change}))
