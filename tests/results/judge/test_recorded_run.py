"""Test what is read from the directory of a finished run."""

import json
import shutil
from dataclasses import replace

import numpy as np
import pytest

import vicinal
from tests.results.judge.made_up_runs import Echo, make_up_run
from tests.results.judge.verdict_subjects import answer, greet
from tests.runner.records import build_record
from vicinal._results.judge.run_loading import load_recorded_run
from vicinal._results.record.run_files.final_reports import write_final_reports
from vicinal.errors import UserError

PATH = [("a", "b"), ("b", "c")]


@pytest.mark.parametrize(
    ("mode", "version", "exact", "expected"),
    [
        ("workers", "0.5.0", False, False),
        ("workers", "0.6.0", False, True),
        ("processes", "0.5.0", False, True),
        ("virtual", "0.6.0", False, False),
        ("lockstep", "0.6.0", True, True),
    ],
)
def test_which_runs_had_one_blas_thread(mode, version, exact, expected, directory):
    meta = json.loads((directory / "meta.json").read_text()) | {"versions": {"vicinal": version}}
    (directory / "meta.json").write_text(json.dumps(meta))
    recorded = make_up_run(Echo, f"synchrony.exact={json.dumps(exact)}").as_recorded()
    assert replace(recorded, mode=mode, directory=directory).had_one_thread == expected


@pytest.mark.parametrize(("agents", "is_complete"), [(2, False), (3, True)])
def test_a_record_of_some_agents_lacks_rounds(agents, is_complete):
    recorded = make_up_run(Echo, f"record.agents={agents}").as_recorded()
    assert (recorded.missing_rounds() is None) == is_complete


def test_a_round_is_complete_if_every_agent_with_a_report_recorded_it():
    values = [[1, 2, 3, np.nan], [4, np.nan, 6, 7]]
    recorded = make_up_run().as_recorded(build_record("abcx", [4, 5], {"x": values}))
    rounds, complete = recorded.complete("x")
    assert (rounds.tolist(), complete.ravel().tolist()) == ([4], [1, 2, 3])


@pytest.fixture(scope="module")
def stored_run(tmp_path_factory):
    """A run that recorded nothing, and whose agents may go on without each other."""
    out = tmp_path_factory.mktemp("stored") / "run"
    vicinal.run(PATH, greet, overrides=["recovery.on_down=continue"], lockstep=True, out=out)
    return out


@pytest.fixture
def directory(stored_run, tmp_path):
    return shutil.copytree(stored_run, tmp_path / "run")


def rewrite_reports(directory, **changes):
    reports = load_recorded_run(directory).accounts
    write_final_reports(directory, {agent: reports[agent] | change for agent, change in changes.items()})
    result = json.loads((directory / "result.json").read_text())
    result["components"][0]["unheard"] = sorted(reports.keys() - changes.keys())
    (directory / "result.json").write_text(json.dumps(result))


ALONE = {"neighbours": [], "absent": {"b": "left"}}
STRANDED = ALONE | {"result": None, "stranded": "too few"}


@pytest.mark.parametrize(
    ("c", "components", "stranded"), [(ALONE, [("a",), ("c",)], {}), (STRANDED, [], {"c": "too few"})]
)
def test_a_run_has_components_only_if_several_have_a_result(directory, c, components, stranded):
    rewrite_reports(directory, a=ALONE, c=c)
    recorded = load_recorded_run(directory)
    assert ([each.agents for each in recorded.components], recorded.stranded) == (components, stranded)


def test_a_run_without_any_result_is_refused(directory):
    rewrite_reports(directory, a=STRANDED)
    with pytest.raises(UserError, match="no agent has a result"):
        load_recorded_run(directory)


def test_async_agents_stay_one_network_when_one_is_down_at_the_end(tmp_path):
    scenario = {
        "topology": {"edges": PATH},
        "mechanism": {"agent": f"{answer.__module__}:answer", "rules": {"wait": 0.5}},
        "faults": {"event": [{"kind": "leave", "at": 0.25, "agents": ["b"]}]},
    }
    vicinal.run(scenario, virtual=True, plot=False, out=tmp_path / "run")
    recorded = load_recorded_run(tmp_path / "run")
    recorded.accounts["a"]["rounds"] += 1  # such agents need not stop together
    recorded.accounts["a"]["neighbours"] = []
    (component,) = recorded.judged().components
    assert (component.agents, component.unheard) == (("a", "b", "c"), ("b",))


@pytest.mark.parametrize("mode", ["rounds", "free"])
def test_a_run_knows_whether_it_was_asynchronous(mode):
    assert make_up_run(Echo, f"synchrony.mode={mode}").as_recorded().free == (mode == "free")


def test_a_run_that_measured_nothing_needs_no_record(stored_run, tmp_path):
    copy = shutil.copytree(stored_run, tmp_path / "run", ignore=shutil.ignore_patterns("telemetry*"))
    assert len(load_recorded_run(copy).record) == 0


def test_the_output_of_a_deviation_is_no_run(directory):
    (directory / "deviation.json").write_text("{}")
    with pytest.raises(UserError, match="deviate"):
        load_recorded_run(directory)


def test_reports_cannot_split_a_run_whose_scenario_loses_nobody(tmp_path):
    vicinal.run(PATH, greet, lockstep=True, out=tmp_path / "run")
    rewrite_reports(tmp_path / "run", a=ALONE, b={"neighbours": ["c"], "absent": {"a": "left"}}, c={})
    assert load_recorded_run(tmp_path / "run").components == ()
