"""Test that asynchronous averaging does not stop while mass in transit can still move the estimates."""

import pytest

from benchmarks.gossip_stopping import RIGHT, run_trial
from vicinal import run


@pytest.mark.parametrize("rule", ["counters", "windows"])
def test_two_agents_on_a_slow_lossy_link_reach_the_mean(tmp_path, rule):
    scenario = {
        "seed": 1,
        "topology": {"nodes": ["n00", "n01"], "edges": [["n00", "n01"]]},
        "environment": {"kind": "consensus", "values": {"n00": 0.0, "n01": 1.0}},
        "mechanism": {"name": "consensus", "primitive": "ratio"},
        "synchrony": {"mode": "free"},
        "stopping": {"tolerance": 0.02, "rule": rule},
        "faults": {"loss": 0.3, "reorder": 0.3, "delay": [0.0, 0.3]},
    }
    result = run(scenario, virtual=True, plot=False, out=tmp_path / "run")
    assert list(result.values.values()) == pytest.approx([0.5, 0.5], abs=0.02)


# A rule that compares only the current estimates stops too early on these seeds: for ratio, then for flow.
@pytest.mark.extended(but=["154", "1369"])
@pytest.mark.parametrize("seed", [49, 131, 154, 223, 1369, 1888, 2242, 3481])
def test_random_faults_give_the_mean(seed):
    assert run_trial(seed).verdict == RIGHT
