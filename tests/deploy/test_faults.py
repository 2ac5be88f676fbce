"""Test that faults injected by the recorder of a Compose project do not change the result."""

import json

import pytest

from benchmarks.jobs import events
from tests.deploy.conftest import TREE
from tests.deploy.deployment import Deployment
from vicinal import run
from vicinal._results.record.journal import events as journal

SMALL = "topology.agents=3"
DURABLE = (SMALL, "recovery.restart=true", "recovery.durable=snapshot", "record.plot=false")


@pytest.mark.extended("starts real processes")
@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
def test_run_survives_message_loss_kills_pauses_and_state_loss(mosquitto, compose, tmp_path):
    kinds = (
        # Cut the link between a01 and a00, so that the run cannot finish before the other faults have
        # occurred.
        {"kind": "cut", "at": 0, "links": [["a01", "a00"]], "lasts": 1.2},
        {"kind": "join", "at": 0.1, "agents": ["a02"]},
        {"kind": "crash", "at": 0.2, "agents": ["a01"], "down": 0.3},
        {"kind": "amnesia", "at": 0.4, "agents": ["a02"], "down": 0.1},
        {"kind": "pause", "at": 0.5, "agents": ["a00"], "lasts": 0.2},
    )
    project = compose(*DURABLE, "faults.loss=0.1", "faults.until=1.5", events(*kinds))
    with Deployment(project) as deployment:
        deployment.all_up()
        code = deployment.exit_code_from("recorder")
        assert code == 0, deployment.err("recorder")
        assert "could happen" not in deployment.err("recorder")
    (run_dir,) = (project.out / "runs").iterdir()
    found = json.loads((run_dir / "result.json").read_text())
    expected = run(TREE, overrides=[SMALL], virtual=True, plot=False, out=tmp_path / "virtual").as_dict()
    for key in ("allocation", "prices", "taxes", "play_rounds"):
        assert found[key] == json.loads(json.dumps(expected[key])), key
    assert list(found["joined"]) == ["a02"]
    befell = [(event["kind"], event["agents"]) for event in journal.read_events(run_dir)]
    assert befell.count(("down", ["a01"])) == befell.count(("back", ["a02"])) == 1
    absences = ("down", "silent", "back")
    assert [kind for kind, _ in befell if kind not in absences] == [one["kind"] for one in kinds]


@pytest.mark.extended("starts real processes")
@pytest.mark.mosquitto
@pytest.mark.broker
@pytest.mark.processes
def test_a_test_of_recovery_fails_if_its_crash_never_strikes(mosquitto, compose, tmp_path):
    (tmp_path / "at_once.py").write_text("async def agent(node):\n    return 1\n")
    scenario = tmp_path / "at_once.toml"
    scenario.write_text('topology.edges = [[0, 1]]\nmechanism = {agent = "at_once:agent", expected = 1}')
    crash = events({"kind": "crash", "at": 50, "agents": ["0"], "down": 1})
    with Deployment(compose(crash, "record.plot=false", scenario=scenario)) as deployment:
        deployment.all_up()
        assert deployment.exit_code_from("recorder") == 1
        assert "nothing was tested" in deployment.err("recorder")
