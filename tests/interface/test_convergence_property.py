"""Compare the rounds, bytes and curve with a plain oracle, for agents that differ in every way."""

import random
from dataclasses import replace
from math import inf, isfinite

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.runner.records import record_of_rows, rows_of
from vicinal._functions.estimate_errors import EstimateComparison
from vicinal._results.record.measurements.parquet import read_record
from vicinal._show.figures.convergence import trace_error_line
from vicinal._show.figures.plotted_run import open_runs
from vicinal.interface._run_data.component import Component
from vicinal.interface._run_data.record import align_final_epochs, select_rows
from vicinal.mechanisms import Say

ROUNDS = 50
TOLERANCE = 0.01


def trace_errors(rows, targets, epochs):
    """Return the largest error by round: of the entries' latest values, and of that round's rows alone."""
    own = [(r, i, n, x) for (e, r, i, n), x in rows if i in targets and e == epochs[i] and "estimate" in n]
    latest = {(i, name): inf for _, i, name, _ in own}
    held, seen = {}, {}
    for round_, i, name, x in sorted(own):
        latest[i, name] = abs(x - targets[i][int(name.partition(".")[2] or 0)])
        held[round_] = max(latest.values())
        seen[round_] = max(seen.get(round_, 0), latest[i, name])
    return held, {r: seen[r] if isfinite(held[r]) else inf for r in seen}


def count_rounds(curve):
    last_outside = max((r for r in curve if curve[r] > TOLERANCE), default=-1)
    return min((r + 1 for r in curve if r > last_outside), default=None)


def sample_rows(rng, agent, target, last_epoch):
    for epoch in range(last_epoch + 1):
        rounds = range(rng.randrange(8), rng.randrange(9, 30), rng.choice([1, 1, 3, 7]))
        for r in rounds:
            yield (epoch, r + 1, agent, "loss"), 1.0
            for k, x in enumerate(target):
                if r == rounds[-1] or rng.random() < 0.8:
                    name = f"estimate.{k}" if len(target) > 1 else "estimate"
                    yield (epoch, r, agent, name), x + rng.uniform(-1, 1) * 0.6**r


@pytest.mark.extended(but=["few"])
@pytest.mark.parametrize("seeds", [range(30), range(30, 500)], ids=["few", "many"])
def test_random_records_agree_with_the_oracle_whole_and_in_pieces(seeds):
    for seed in seeds:
        rng = random.Random(seed)
        targets = {i: [rng.random() for _ in range(rng.choice([1, 2, 3, 12]))] for i in "abcd"}
        epochs = {i: rng.randrange(3) for i in targets}
        rows = sorted(row for i in targets for row in sample_rows(rng, i, targets[i], epochs[i]))
        del targets[rng.choice("abcd")]
        held, seen = trace_errors(rows, targets, epochs)
        whole = record_of_rows(rows)
        keys = (30 * whole.epoch + whole.round) // rng.randrange(1, 20)
        pieces = [select_rows(whole, keys == key) for key in np.unique(keys)]
        components = [Component((i,), (), epoch, 0, 30, None) for i, epoch in epochs.items()]
        for record in (whole, replace(whole, _read_pieces=pieces.__iter__)):
            errors = EstimateComparison("estimate", targets, 1.0).measure(
                align_final_epochs(record, components)
            )
            curve = np.where(errors.is_partial, inf, errors.largest)
            assert dict(zip(errors.rounds, curve, strict=True)) == held, seed
            assert errors.count_proven_rounds(TOLERANCE) == count_rounds(held), seed
            assert errors.count_rounds(TOLERANCE, 1) == count_rounds(seen), seed


def shrink(config):
    length, factor, *schedule = config.private
    for step in range(ROUNDS):
        record = {"estimate": np.full(length, factor**step) if step in range(*schedule) else None}
        if step % (5 + length) == 0:
            record["loss"] = 1.0  # a change of names adds a row despite `record.every`
        yield Say(1.0, record=record)
    return np.full(length, factor**ROUNDS)


@pytest.mark.extended(but=["0", "1", "2", "3"])
@pytest.mark.vicinal_unchecked
@pytest.mark.parametrize("seed", range(60))
def test_random_runs_agree_with_the_oracle_and_prove_no_more_than_is_true(seed, tmp_path):
    is_split, is_sampled = divmod(seed % 4, 2)
    options = [(1, 2, 3), (0.5, 0.7, 0.85), (0, 0, 3, 14)]
    options += [[ROUNDS], [1]] if is_sampled else [(ROUNDS, ROUNDS, 40, 25), (1, 1, 4, 9)]
    rng = random.Random(seed)
    private = {i: [rng.choice(values) for values in options] for i in "abcdef"}
    targets = {i: [0.0] * own[0] for i, own in private.items()}
    overrides = {"record.every": 10 if is_sampled else 1, "stopping.tolerance": TOLERANCE}
    if is_split:
        departures = [{"kind": "leave", "at": at, "agents": [i]} for i, at in [("c", 0.1), ("f", 0.3)]]
        overrides["faults"] = {"latency": 0.01, "event": departures}
    problem = {"agent": shrink, "private": private, "expected": targets, "overrides": overrides}
    mode = {"virtual" if is_split else "lockstep": True}
    graph = nx.path_graph("abcdef")
    result = vicinal.run(graph, **problem, **mode, plot=False, out=tmp_path / "run")

    epochs = {i: component.epoch for component in result.components for i in component.agents}
    assert len(set(epochs.values())) == 1 + is_split
    assert result.not_judged == (["c", "f"] if is_split else [])
    held, seen = trace_errors(rows_of(read_record(tmp_path / "run")), {i: targets[i] for i in epochs}, epochs)
    proven = count_rounds(held) or ROUNDS
    rounds = proven if is_sampled else count_rounds(seen) or ROUNDS
    assert result.rounds_to_tolerance == rounds
    assert max(private[i][1] for i in epochs) ** proven <= TOLERANCE
    notices = [notice for notice in result.notices if "different rounds" in notice]
    assert [f"only after {proven} round" in notice for notice in notices] == [True] * (proven > rounds)
    # A float takes 9 bytes, and crosses each edge in both directions.
    assert result.bytes_to_tolerance == rounds * 18 * graph.subgraph(epochs).number_of_edges()
    line = trace_error_line(open_runs([tmp_path / "run"])[0])
    drawn = dict(zip(line.x, line.y, strict=True))
    if all(private[i][2] == 0 for i in epochs):  # each first message has an estimate, so the start is known
        assert drawn.pop(-1) == 1.0
    assert drawn == {r: x for r, x in held.items() if isfinite(x)}


@pytest.mark.parametrize(("thinned_from", "rounds"), [(None, 1006), (256, 1021)])
def test_an_agent_keeps_its_value_in_a_round_that_thinning_kept_only_for_another(thinned_from, rounds):
    values = {(1000, "a"): 1.0, (1000, "b"): 0.0, (1005, "b"): 0.0, (1020, "a"): 0.0}
    record = record_of_rows([((0, r, i, "estimate"), x) for (r, i), x in values.items()])
    comparison = EstimateComparison("estimate", {"a": 0, "b": 0}, 1.0)
    assert comparison.measure(replace(record, thinned_from=thinned_from)).count_rounds(TOLERANCE, 1) == rounds
