"""Test the record of async agents in virtual time, which counts repeated rows instead of taking them."""

import asyncio
import random

import numpy as np
import pytest

import vicinal
from vicinal._base.notice import name_of
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal._results.judge.components import MembershipLog
from vicinal._results.record.measurements.batch import decode_batch
from vicinal._results.record.measurements.parquet import read_record
from vicinal.node._driver.telemetry import TelemetryBuffer
from vicinal.node._process.async_agents.reports import sample_number
from vicinal.runner._async_runs import recording
from vicinal.runner._async_runs.virtual_run import build_scenario_setup, run_async_agents_virtually
from vicinal.topologies import load_scenario

TICK = 0.25  # so that many waits end exactly at a sample


async def erratic(node):
    """Record changing names at uneven times, and then return or wait for ever."""
    for _ in range(node.random.randrange(12)):
        await asyncio.sleep(node.random.choice([0, TICK, 2 * TICK, 6, node.random.random()]))
        node.record(**{node.random.choice("xxxyz"): node.random.random()})
    if node.random.random() < 0.5:
        await asyncio.Event().wait()


async def constant(node):
    node.record(x=1)
    await asyncio.Event().wait()


async def improve_long_estimate(node):
    for error in (0.5, 0.25, 0.125):
        node.record(estimate=np.full(1001, error))
        await asyncio.sleep(0.3)
    await asyncio.Event().wait()


def load(folder, agent, duration, *, every=1, tick=TICK, **sections):
    path = folder / "line.toml"
    path.write_text('topology.edges = [["a", "b"], ["b", "c"]]')
    mechanism = {"agent": f"{__name__}:{agent}", "duration": duration}
    sections |= {"mechanism": mechanism, "synchrony": {"tick": tick}, "record": {"every": every}}
    return load_scenario(path, sections)


def list_rows(record):
    columns = zip(record.agent, record.round, record.name, record.value, strict=True)
    return sorted((record.agents[i], k, record.names[name], value) for i, k, name, value in columns)


def record_virtually(scenario, folder, warn=print):
    output = recording.RunOutput(folder, lambda *progress: None, warn)
    run_async_agents_virtually(
        scenario.parts("run"), scenario.spec.faults, MembershipLog(), output, graph=scenario._given_graph
    )
    return read_record(folder)


def sample_as_processes_do(scenario):
    """Give the buffer of a process every sample of each agent that is up, and the last one of any other."""
    configs = scenario.parts("run")
    world = SeededRun(
        build_scenario_setup(configs, print, scenario._given_graph),
        configs["a"].rules["seed"],
        scenario.spec.faults,
    )
    buffers = {i: TelemetryBuffer("run", i, 0, config.record_every) for i, config in configs.items()}
    ended = set()
    numbers = [-1]

    def sample(number):
        numbers.append(number)
        for i in world.snapshot.states.keys() - ended:
            if measurements := world.members[i].measurements:
                buffers[i].add_round(number, measurements)
        ended.update(world.snapshot.results)

    def tick(number):
        sample(number)
        world.clock.call_at((number + 1) * TICK, tick, number + 1)

    world.clock.call_at(TICK, tick, 1)
    world.run()
    sample(max(sample_number(world.clock.now, TICK), numbers[-1] + 1))
    batches = [decode_batch(x, i) for i, buffer in buffers.items() for x in buffer.take_due_payloads(0)]
    return sorted(
        (batch.agent, number, name, value)
        for batch in batches
        for number, row in zip(batch.rounds, batch.values, strict=True)
        for name, value in zip(batch.columns, row, strict=True)
    )


def draw_crash(rng):
    at = rng.choice([1, 4 * rng.random(), 12 * rng.random()])
    return {
        "kind": "crash",
        "at": at,
        "agents": [rng.choice("ab")],
        "down": rng.choice([0.01, 1, "forever"]),
    }


@pytest.mark.parametrize(
    "seeds", [range(6), pytest.param(range(6, 200), marks=pytest.mark.extended("many runs"))], ids=len
)
def test_the_rows_are_those_that_processes_record(seeds, tmp_path, monkeypatch):
    monkeypatch.setattr(recording, "_MIN_SAMPLES_PER_FLUSH", 1)
    total = 0
    for seed in seeds:
        rng = random.Random(seed)
        monkeypatch.setattr(recording, "CHUNK_ROWS", rng.choice([1, 20, 50_000]))
        faults = {"latency": 0.01, "event": [draw_crash(rng) for _ in range(rng.randrange(4))]}
        folder = tmp_path / str(seed)
        folder.mkdir()
        duration = rng.choice([0.1, 5, 19.9, 30])
        scenario = load(
            folder, "erratic", duration, every=rng.choice([1, 2, 3, 10]), seed=seed, faults=faults
        )
        rows = list_rows(record_virtually(scenario, folder))
        assert rows == sample_as_processes_do(scenario), seed
        total += len(rows)
    assert total > 10 * len(seeds)


def test_a_long_estimate_is_measured_as_it_stands_when_its_row_is_due(tmp_path):
    settings = {"record.every": 2, "synchrony.tick": TICK}
    options = {"expected": np.zeros(1001), "duration": 1.6, "overrides": settings, "plot": False}
    vicinal.run([(0, 1)], improve_long_estimate, virtual=True, out=tmp_path / "run", **options)
    rows = [(k, value) for i, k, _, value in list_rows(read_record(tmp_path / "run")) if i == "0"]
    # The last estimate comes before sample 3, which gets no row, and the next sample repeats it.
    assert rows == [(1, 0.5), (2, 0.25), (4, 0.125), (6, 0.125)]


@pytest.mark.extended("300,000 rows")
def test_a_tick_of_microseconds_loses_no_rows(tmp_path):
    # Each agent's rows take 2.4 MB in a tenth of a second, which is more than the buffer of a process holds.
    scenario = load(tmp_path, "constant", 0.1, tick=1e-6, faults={"latency": 0.01})
    assert (
        np.unique(record_virtually(scenario, tmp_path).round, return_counts=True)[1].tolist()[:100_000]
        == [3] * 100_000
    )


@pytest.mark.parametrize(("every", "count"), [(1, 1), (100, 0)])
def test_a_long_record_gets_one_notice_before_the_run_ends(every, count, tmp_path, monkeypatch):
    monkeypatch.setattr(recording, "CHUNK_ROWS", 100)
    monkeypatch.setattr(recording, "LONG_RECORD_ROWS", 200)
    notices = []
    closed = []
    close = recording.Recording.close
    monkeypatch.setattr(recording.Recording, "close", lambda self: (closed.append(len(notices)), close(self)))
    record_virtually(load(tmp_path, "constant", 100, every=every), tmp_path, notices.append)
    assert closed == [len(notices)] == [count]
    for notice in notices:
        assert "if the run lasts 100 s" in notice
        assert 'overrides={"record.every": 100} for a row every 25 s' in notice
        assert name_of(notice) == "slow"
