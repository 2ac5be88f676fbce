"""Test ``seconds_to_tolerance`` and ``bytes_to_tolerance`` on records that are written by hand."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from tests.runner.records import build_record
from vicinal._results.judge.tolerance_costs import add_costs_to_tolerance
from vicinal._results.record.measurements.costs import write_costs_by_agent
from vicinal._results.record.run_files.timeline import write_virtual_start
from vicinal.interface._run_data.record import select_rows

END = 99.0
ERRORS = {"X": 2.0, "=": 1.0, "o": 0.5, ".": np.nan}  # the tolerance is 1


@pytest.fixture(scope="module")
def directory(tmp_path_factory):
    """The files of a virtual run that sends 1, 10, 100 and 1000 bytes in its rounds."""
    directory = tmp_path_factory.mktemp("run")
    write_virtual_start(directory, 1000.0)
    write_costs_by_agent(directory, [("a", np.array([[k, 1, 10**k] for k in range(4)]))])
    return directory


def record_errors(a, b, name="estimate"):
    """Return a record in which agent a ends round k at second k, and b half a second later."""
    record = build_record(
        "ab", range(4), {name: [[ERRORS[x], -ERRORS[y]] for x, y in zip(a, b, strict=True)]}
    )
    return replace(record, time=record.time + record.agent / 2)


def read_in_pieces(record, rows):
    pieces = [
        select_rows(record, np.arange(len(record)) // rows == k) for k in range(-(-len(record) // rows))
    ]
    return replace(record, _read_pieces=lambda: iter(pieces))


def measure(record, directory, mode="virtual", tick=None, **changes):
    numbers = {"expected": {"a": 0.0, "b": 0.0}, "error_scale": 1.0, "error": 1.0, "tolerance": 1.0}
    numbers |= {"rounds_to_tolerance": None, **changes}
    result = SimpleNamespace(numbers=numbers, mode=mode, seconds=END, components=[None])
    add_costs_to_tolerance(result, SimpleNamespace(_expected=0.0, _tick_seconds=tick), record, directory)
    return numbers.get("seconds_to_tolerance"), numbers.get("bytes_to_tolerance")


@pytest.mark.parametrize(
    ("a", "b", "seconds"),
    [
        ("oooo", "oooo", 0.5),
        ("XoXo", "Xooo", 3.0),
        ("X=o=", "oooo", 1.0),
        ("X.oo", "o..o", 2.0),
        ("oooo", "..oo", 2.5),
        ("Xooo", "....", 1.0),
        ("oooo", "oooX", END),
        ("oooX", "oX..", END),
    ],
)
def test_without_rounds_every_latest_estimate_must_stay_within_the_tolerance(a, b, seconds, directory):
    record = record_errors(a, b)
    for each in (record, read_in_pieces(record, 1), read_in_pieces(record, 3)):
        assert measure(each, directory) == (seconds, None)


@pytest.mark.parametrize(
    ("changes", "costs"),
    [
        ({}, (1.5, 11)),
        ({"rounds_to_tolerance": 5}, (END, 1111)),
        ({"mode": "lockstep"}, (None, 11)),
        ({"estimate_mismatch": "another length"}, (None, 11)),
        ({"error": 1.5}, (None, None)),
        ({"error": None}, (None, None)),
    ],
    ids=str,
)
def test_with_rounds_the_costs_run_until_the_last_agent_has_ended_them(changes, costs, directory):
    record = read_in_pieces(record_errors("Xooo", "Xooo"), 3)
    assert measure(record, directory, **{"rounds_to_tolerance": 2} | changes) == costs


@pytest.mark.parametrize(
    ("options", "seconds"), [({}, END), ({"mode": "processes"}, 3.5), ({"tick": 2.0, "ended_at": 7.0}, 7.0)]
)
def test_if_only_the_return_values_are_right_the_run_s_end_on_the_record_s_clock_counts(
    options, seconds, directory
):
    assert measure(record_errors("oooo", "oooo"), directory, never_finite=["a"], **options) == (seconds, None)


def test_without_recorded_estimates_there_are_no_seconds(directory):
    for record in (None, record_errors("oooo", "oooo", "residual")):
        assert measure(record, directory) == (None, None)


def test_estimates_of_agents_that_are_not_judged_do_not_count(directory):
    assert measure(record_errors("oooo", "...."), directory, expected={"b": 0.0}) == (None, None)


@pytest.mark.parametrize(("answer", "numbers"), [(None, {"expected": [1.0]}), (0.0, {})])
def test_a_run_without_an_answer_or_its_comparison_gets_no_costs(answer, numbers, directory):
    result = SimpleNamespace(numbers=dict(numbers))
    add_costs_to_tolerance(
        result, SimpleNamespace(_expected=answer), record_errors("oooo", "oooo"), directory
    )
    assert result.numbers == numbers
