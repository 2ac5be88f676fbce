"""Test that each engine in this process serves the observers of a run."""

from unittest.mock import Mock

import pytest

from vicinal._results.record.measurements.parquet import read_record
from vicinal.runner._modes.engines import run_in_this_process
from vicinal.runner._observers import RunObservers
from vicinal.topologies._python_api.from_python import scenario_from_arguments

ROUNDS = {"name": "protocol", "agent": "tests.studies.sweep.training:descend", "rules": {"factor": 0.5}}
ASYNC = {"name": "async", "agent": "tests.studies.sweep.training:descend_async"}


def run(mechanism, mode, overrides=(), **observers):
    loaded = scenario_from_arguments(
        [("a", "b")], agent=mechanism, private={"a": 16, "b": 32}, overrides=overrides
    )
    return run_in_this_process(
        loaded, loaded.parts("run"), RunObservers(**observers), lockstep=mode == "lockstep"
    )


@pytest.mark.parametrize(
    ("mechanism", "mode", "last"), [(ROUNDS, "lockstep", 1), (ROUNDS, "virtual", 1), (ASYNC, "virtual", 14)]
)
def test_an_engine_records_and_reports_progress_on_request(tmp_path, monkeypatch, mechanism, mode, last):
    for engine in ("_async_runs.recording", "_virtual.virtual_time"):
        monkeypatch.setattr(f"vicinal.runner.{engine}.WATCH_EVERY", -1)
    watch = Mock()
    assert run(mechanism, mode).mode == run(mechanism, mode, record_in=tmp_path, watch=watch).mode == mode
    assert read_record(tmp_path).latest("loss")["a"] == last
    assert {call.args[0] for call in watch.call_args_list} == {"a", "b"}


@pytest.mark.parametrize("may_thin", [False, True])
def test_lockstep_thins_only_with_permission(monkeypatch, may_thin):
    engine = Mock(return_value=({}, 0.0))
    monkeypatch.setattr("vicinal.runner._modes.lockstep.run_scenario_in_lockstep", engine)
    run(ROUNDS, "lockstep", may_thin=may_thin)
    assert (engine.call_args.kwargs["thin_above"] is not None) == may_thin


def test_virtual_agents_have_no_store_if_the_scenario_says_so(monkeypatch):
    engine = Mock(return_value=({}, 0.0))
    monkeypatch.setattr("vicinal.runner._virtual.virtual_time.run_virtual", engine)
    run(ROUNDS, "virtual", {"recovery.durable": "none"})
    assert not engine.call_args.kwargs["durable"]
