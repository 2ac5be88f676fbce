"""Compare accelerated averaging on arrays with real processes, one of which crashes."""

import networkx as nx
import pytest

import vicinal
from benchmarks.jobs import events
from tests.runner.launch.stage import SLOWLY, strike_in_rounds
from tests.runner.records import rows_of
from vicinal._results.record.measurements import downsampling
from vicinal._results.record.measurements.parquet import read_record

pytestmark = pytest.mark.processes
AGENTS = "abcdefgh"


@pytest.mark.extended("starts real processes")
@pytest.mark.parametrize("crashes", [False, True], ids=["calm", "crash"])
@pytest.mark.parametrize("hosts", [None, 2], ids=["single agents", "host groups"])
def test_processes_give_the_values_and_the_thinned_record_of_lockstep(tmp_path, monkeypatch, hosts, crashes):
    strike_in_rounds(monkeypatch)
    monkeypatch.setattr(downsampling, "FULL_ROUNDS", 20)
    monkeypatch.setattr(downsampling, "FULL_VALUES", 100)

    def average(name, *overrides, **options):
        return vicinal.run(
            nx.path_graph(AGENTS),
            {"name": "consensus", "primitive": "metropolis", "accelerate": True},
            private=dict(zip(AGENTS, [9.0, -2.0, 0.5, 4.0, 1e9, 7.0, 3.0, 1.0], strict=True)),
            environment={"weights": dict(zip(AGENTS, [1, 3, 0, 0, 0, 0.25, 0, 0], strict=True))},
            overrides=["record.thin=true", "stopping.tolerance=1e-12", *overrides],
            out=tmp_path / name,
            plot=False,
            warn=lambda notice: None,
            **options,
        )

    crash = events({"kind": "crash", "at": 40, "agents": ["c"], "down": 0.1})
    faults = [SLOWLY, crash, "recovery.restart=true", "recovery.durable=snapshot"] if crashes else []
    result, expected = average("processes", *faults, hosts=hosts), average("lockstep", lockstep=True)
    assert result.passed
    assert (result.values, result.rounds) == (expected.values, expected.rounds)
    record, expected_record = read_record(tmp_path / "processes"), read_record(tmp_path / "lockstep")
    assert expected_record.thinned_from is not None
    if crashes:
        assert result.restarts
        assert record.latest("estimate") == expected_record.latest("estimate")
    else:
        assert result.messages == expected.messages
        assert rows_of(record) == rows_of(expected_record)
