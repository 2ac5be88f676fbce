"""Test the simulator on a sample of seeds, including its determinism and its output."""

import json
import os
import signal
import subprocess
import sys
from dataclasses import replace
from itertools import islice

import pytest

from tests.studies.simulate.drawn import cases_of, membership_cases
from vicinal._caller.request.load_scenario import parse_seed_range
from vicinal._cli import entry_point
from vicinal._cli.simulate_command import format_failed_seed, replay_command
from vicinal._studies.simulate.cases import generate_case
from vicinal._studies.simulate.instances import (
    TOPOLOGIES,
    ReferenceRun,
    SimulationInstance,
    build_instance,
    mechanisms_for_topology,
    workloads_by_mechanism,
)
from vicinal._studies.simulate.run_cases import run_seed, simulate_case, simulate_seeds
from vicinal.runner._virtual.simulated_agents import SimulatedWorld
from vicinal.topologies import load_scenario
from vicinal.topologies.faults import StateLossEvent


@pytest.mark.extended("takes over a quarter of a second")
def test_sample_of_seeds_passes_with_leaving_dying_and_late_agents():
    small = list(islice(membership_cases(range(1000, 1120), 10), 12))
    assert len(small) == 12
    assert [format_failed_seed(v) for v in map(simulate_case, small) if v.violations] == []


@pytest.mark.extended(but=["maxmin"])
@pytest.mark.parametrize("workload", workloads_by_mechanism())
def test_reference_runs_meet_their_own_guarantees(workload):
    for topology in ("small", "small-directed"):
        for number in range(2) if workload in mechanisms_for_topology(topology) else ():
            reference = build_instance(topology, workload, number).reference_run()
            assert reference.broken == [], (topology, number)
            assert set(reference.results) == set(build_instance(topology, workload, number).configs)


def test_the_seeds_reach_every_topology_workload_store_and_kind_of_event(monkeypatch):
    # Generating a case normally runs it once without faults to measure its length. Skip that run to save
    # time: the length affects only when faults occur, and not which kinds are drawn.
    monkeypatch.setattr(
        SimulationInstance, "reference_run", lambda self: ReferenceRun({}, 100, {}, [], 1, 2.0)
    )
    cases = [generate_case(seed) for seed in range(80)]
    assert {case.instance.name.split("/")[0] for case in cases} == set(TOPOLOGIES)
    assert {case.store for case in cases} == {"memory", "disk", "torn", "full", "none"}
    kinds = {event.kind for case in cases for event in case.events}
    assert kinds == {"crash", "amnesia", "pause", "cut", "partition", "broker-kill", "leave", "join"}
    assert max(case.faults.loss for case in cases) == 0.3


@pytest.mark.extended("takes over a quarter of a second")
def test_the_same_seed_has_the_same_trace_and_another_one_has_another():
    traces = [run_seed(seed).trace for seed in (22, 22, 23)]
    assert traces[0] == traces[1] != traces[2]


@pytest.mark.extended("starts another program")
def test_a_trace_does_not_depend_on_the_hash_seed_of_the_process():
    command = [sys.executable, "-m", "vicinal._cli.entry_point", "simulate", "--seeds", "20-23", "--trace"]
    said = []
    for hash_seed in ("0", "31337"):
        environment = {**os.environ, "PYTHONHASHSEED": hash_seed}
        run = subprocess.run(command, env=environment, capture_output=True, text=True, check=True)
        said.append([line for line in run.stdout.splitlines() if line.startswith(("seed", "  "))])
    drawn = [[line for line in lines if "virtual s" not in line and "CPU" not in line] for lines in said]
    assert sum(line.startswith("  trace ") for line in drawn[0]) == 4
    assert drawn[0] == drawn[1]


@pytest.mark.extended("starts another program")
def test_jobs_change_the_order_of_verdicts_and_nothing_else():
    seeds = [case.seed for case in islice(cases_of(range(11, 60), 10, free=False), 6)]
    alone = {v.seed: v.trace for v in simulate_seeds(seeds, 1)}
    assert {v.seed: v.trace for v in simulate_seeds(seeds, 2)} == alone


def test_failing_seed_prints_the_sampled_case_and_how_to_replay_it():
    case = generate_case(4)
    verdict = replace(simulate_case(case), violations=["something"])
    text = format_failed_seed(verdict)
    assert "seed 4 FAILED" in text
    assert "  ! something" in text
    for key in case.describe():
        assert f"  {key}: " in text or not case.describe()[key]
    assert "replay: vicinal simulate --seeds 4 --trace" in text
    assert verdict.trace in text
    assert (
        replay_command(3, ["ring-12"], ["seed=4"])
        == "vicinal simulate ring-12 --seeds 3 --trace --set 'seed=4'"
    )


def test_the_command_prints_one_object_with_json(capsys):
    assert entry_point.main(["simulate", "--seeds", "20-21", "--json"]) == 0
    said = json.loads(capsys.readouterr().out)
    assert (said["seeds"], said["failed"]) == (2, [])


def test_the_command_simulates_a_scenario_with_its_own_faults(capsys):
    arguments = ["simulate", "feeder-8", "--seeds", "5-6", "--trace", "--set", "stopping.tolerance=0.1"]
    faults = ["--set", "faults.loss=0.1", "--set", "faults.until=2"]
    assert entry_point.main([*arguments, *faults]) == 0
    said = capsys.readouterr().out
    assert 'instance: "feeder-8"' in said
    assert 'faults: {"seed": 5, "loss": 0.1, "until": 2.0}' in said
    assert "events" not in said


@pytest.mark.extended("takes over a quarter of a second")
def test_scenario_that_removes_agents_is_compared_with_the_remaining_ones():
    verdict = run_seed(0, [load_scenario("leaving-er-12")])
    assert verdict.violations == []
    assert verdict.faults == {"crash": 1, "leave": 1, "join": 1}


def test_scenario_that_drops_silent_agents_is_simulated_that_way():
    going_on = ["recovery.on_down='continue'", "recovery.grace=2.0", "topology.agents=6"]
    assert run_seed(1, [load_scenario("ring-12", going_on)]).violations == []


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--seeds", "9-3"], "--seeds 9-3: expected A-B"),
        (["--seeds=-1"], "--seeds -1: expected A-B"),
        (["--jobs", "0"], "--jobs 0: expected 1 to 256"),
        (["no-such-scenario"], "no such file"),
        (["--set", "seed=1"], "needs a scenario"),
        (["ring-12", "--set", "faults.loss=0.1"], "faults.until: missing"),
    ],
)
def test_what_cannot_be_simulated_is_refused_in_one_line(arguments, said, capsys):
    assert entry_point.main(["simulate", *arguments]) == 2
    error = capsys.readouterr().err
    assert said in error
    assert error.count("\n") == 1


def test_seeds_are_a_range_with_both_ends():
    assert list(parse_seed_range("3-5")) == [3, 4, 5]
    assert list(parse_seed_range("7")) == [7]


@pytest.mark.extended("takes over a quarter of a second")
def test_memory_lost_after_somebody_has_left_is_survived():
    played = build_instance("er-31", "private-goods", 5)
    lost = StateLossEvent(kind="amnesia", at=0.02, agents=(sorted(played.configs)[0],), down=1.0)
    drawn = next(case for case in cases_of(range(100), 100, free=False) if not (case.members or case.slow))
    case = replace(drawn, instance=played, events=[], finale=[lost], store="none", spares=False)
    assert simulate_case(case).violations == []


def test_sigterm_ends_the_command_and_fails_no_seed(monkeypatch, capsys):
    monkeypatch.setattr(SimulatedWorld, "start", lambda *_: signal.raise_signal(signal.SIGTERM))
    assert (
        entry_point.main(["simulate", "feeder-8", "--seeds", "0-1", "--set", "stopping.tolerance=0.1"]) == 130
    )
    assert capsys.readouterr() == ("", "vicinal: ended by SIGTERM\n")


def test_a_scheduled_kind_that_never_strikes_keeps_its_key(capsys):
    late_crash = 'faults.event=[{kind="crash", at=1000, agents=["a01"], down=1}]'
    assert entry_point.main(["simulate", "star-9", "--seeds", "0", "--set", late_crash, "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["faults"] == {"crash": 0}
