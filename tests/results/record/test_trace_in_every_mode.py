"""The frame of messages is what the agents themselves have noted, in every mode and under faults."""

from pathlib import Path

import networkx as nx
import pytest

import vicinal
from tests.results.record.noting_agents import (
    ASYNC_MECHANISM,
    GRAPH,
    check_messages,
    check_rounds,
    list_rows,
    note_messages,
    note_rounds,
    note_until_settled,
)
from vicinal import Simulation
from vicinal._results.record.journal.run_trace import RunTrace
from vicinal._results.record.run_files.stored_code import load_for_display

IN_PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts processes")]
LOSSY = {"loss": 0.2, "duplicate": 0.2}
GROUPS = {"hosts": 2, "overrides": {"broker.connections": "group"}}


@pytest.fixture(autouse=True)
def importable(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))


def run(agent, graph=GRAPH, trace=True, **options):
    return vicinal.run(graph, agent, trace=trace, **options)


def list_faults(result):
    folder = Path(result.run_dir)
    return [x for x in RunTrace.read(folder, load_for_display(folder)).events if x[3] == "fault"]


@pytest.mark.parametrize(
    "options",
    [
        pytest.param({"lockstep": True}, id="lockstep"),
        pytest.param({"lockstep": True, "graph": nx.cycle_graph(3, nx.DiGraph)}, id="arrows"),
        pytest.param({"virtual": True, "overrides": {"faults": LOSSY}}, id="virtual"),
        pytest.param({"overrides": {"faults": LOSSY}}, id="processes", marks=IN_PROCESSES),
        pytest.param(GROUPS, id="groups", marks=IN_PROCESSES),
    ],
)
def test_the_rows_of_rounds_are_what_was_heard(options):
    check_rounds(run(note_rounds, rules={"rounds": 6}, **options))


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_the_stopping_rule_is_no_part_of_a_message(mode):
    check_rounds(run(note_until_settled, **{mode: True}))


@pytest.mark.extended("long enough for a snapshot")
@pytest.mark.parametrize("kind", ["crash", "amnesia"])
def test_a_restart_neither_loses_nor_repeats_a_round(kind):
    event = {"kind": kind, "at": 0.705, "agents": [2], "down": 0.5}
    faults = {"latency": 0.01, "event": [event]}
    result = run(note_rounds, rules={"rounds": 80}, virtual=True, overrides={"faults": faults})
    check_rounds(result)
    [(agent, _, round_, _, logged, *_)] = list_faults(result)
    assert (agent, logged) == ("2", kind)
    assert 65 <= round_ <= 70  # a round takes 0.01 s, and the greetings take a few


@pytest.mark.extended("two epochs")
@pytest.mark.parametrize("event", [{"kind": "crash", "down": "forever"}, {"kind": "leave"}])
def test_an_agent_that_is_gone_keeps_its_last_rounds(event):
    faults = {"latency": 0.01, "event": [{**event, "at": 0.105, "agents": [10]}]}
    overrides = {"faults": faults, "recovery.on_down": "continue"}
    result = run(note_rounds, rules={"rounds": 20}, virtual=True, overrides=overrides)
    check_rounds(result)
    assert (0, 5, 10) in list_rows(result, "epoch", "round", "sender")


@pytest.mark.processes
@pytest.mark.extended("kills a process")
def test_a_killed_process_reports_its_rounds_again():
    # The cut keeps the run from ending before the crash.
    events = [
        {"kind": "cut", "at": 0.02, "links": [[0, 1]], "lasts": 0.5},
        {"kind": "crash", "at": 0.2, "agents": [2], "down": 0.1},
    ]
    overrides = {"faults": {"event": events}, "recovery.restart": True}
    result = run(note_rounds, rules={"rounds": 300}, overrides=overrides)
    check_rounds(result)
    assert {"down", "back"} <= {fault[4] for fault in list_faults(result)}


@pytest.mark.parametrize("seed", range(2))
def test_a_simulation_under_faults_traces_what_was_noted_and_changes_nothing(seed):
    events = [
        {"kind": "crash", "at": 0.1, "agents": [2], "down": 0.1},
        {"kind": "partition", "at": 0.2, "groups": [[0]], "lasts": 0.1},
        {"kind": "hold", "at": 0.0, "links": [[0, 1]], "lasts": 0.3},
    ]
    options = {"seed": seed, "rules": {"seconds": 0.4}, "faults": {**LOSSY, "event": events}}
    final = Simulation(GRAPH, note_messages, trace=True, **options).run()
    check_messages(final, final.results, is_simulated=True)
    assert (None,) in list_rows(final, "arrived")
    assert {kind for (kind,) in list_rows(final, "kind")} == {"all", "Vote", "yes", ""}
    assert final == Simulation(GRAPH, note_messages, **options).run()  # with its digest and counts


@pytest.mark.parametrize(
    "options",
    [
        pytest.param({"virtual": True, "overrides": {"faults": LOSSY}}, id="virtual"),
        pytest.param(GROUPS, id="groups", marks=IN_PROCESSES),
    ],
)
def test_a_run_of_async_agents_traces_what_was_noted(options):
    result = vicinal.run(GRAPH, agent=ASYNC_MECHANISM, trace=True, plot=False, **options)
    check_messages(result, result.values, is_simulated="virtual" in options)


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_async_agents_in_processes_trace_what_was_noted_and_their_partition():
    faults = {**LOSSY, "event": [{"kind": "partition", "at": 0.1, "groups": [[10]], "lasts": 0.2}]}
    result = run(note_messages, rules={"seconds": 1}, faults=faults, duration=60)
    check_messages(result, result.values, is_simulated=False)
    [details] = [fault[6] for fault in list_faults(result) if fault[4] == "partition"]
    assert (details["lasts"], sorted(details["links"])) == (0.2, [["10", "2"], ["2", "10"]])


@pytest.mark.extended("three runs of a mechanism")
def test_a_bundled_mechanism_has_one_trace_and_its_usual_result():
    plain = vicinal.run("star-9", lockstep=True, plot=False)
    lockstep = vicinal.run("star-9", lockstep=True, plot=False, trace=True)
    virtual = vicinal.run("star-9", virtual=True, plot=False, trace=True)
    assert lockstep.to_csv() == plain.to_csv()
    assert lockstep.to_csv(of="messages") == virtual.to_csv(of="messages")
    assert len(set(list_rows(lockstep, "sender", "receiver"))) == 16  # both ways on each of eight edges
