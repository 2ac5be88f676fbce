"""Integers and decimals must equal the expected answer, unless the user accepts an error."""

import json
from decimal import Decimal
from fractions import Fraction

import numpy as np
import pytest

import vicinal
from vicinal.runner._check.run_checks import verify_run_directory
from vicinal.topologies import load_scenario

STAMP = 1_800_000_000
SUM = Decimal("5000000.00")
CENT = Decimal("0.01")


def give_back(config):
    yield vicinal.Say()
    return config.private


def run(returned, expected, **options):
    options = {"lockstep": True, "plot": False, "out": False} | options
    return vicinal.run([(0, 1)], give_back, private={0: returned, 1: returned}, expected=expected, **options)


UNEQUAL = {
    "integer": (STAMP - 30, STAMP),
    "beyond floats": (2**60 + 1, 2**60),
    "list": ([1, STAMP + 1], [1, STAMP]),
    "beside a float": ((0.5, STAMP + 1), [0.5, STAMP]),
    "array": (np.array([[1, STAMP + 1]]), np.array([1, STAMP])),
    "array and list": (np.array([1, STAMP + 1]), [1, STAMP]),
    "by agent": (STAMP, {0: STAMP, 1: STAMP + 1}),
    "decimal": (SUM - CENT, SUM),
    "fewer places": (Decimal(5000000), SUM + CENT),
    "decimals in a list": ([SUM, SUM - CENT], [SUM, SUM]),
    "decimal in a dict": ({"sum": SUM - CENT}, {"sum": SUM}),
}


@pytest.mark.parametrize("is_computed", [False, True])
@pytest.mark.parametrize("case", UNEQUAL)
def test_exact_numbers_that_differ_fail_within_the_tolerance(case, is_computed):
    returned, expected = UNEQUAL[case]
    result = run(returned, (lambda inputs: expected) if is_computed else expected)
    assert not result.passed
    assert "must be equal, unless you state stopping.tolerance" in result.verdict
    assert result.numbers["error"] <= 1e-6


@pytest.mark.parametrize("rows", [1, 2])
def test_a_computed_frame_keeps_its_column_of_integers(rows):
    expected = pytest.importorskip("pandas").DataFrame({"stamp": [STAMP] * rows, "share": 0.5})
    assert run(expected, lambda inputs: expected).passed
    assert not run(expected.assign(stamp=STAMP + 1), lambda inputs: expected).passed


@pytest.mark.parametrize(
    ("returned", "expected"),
    [
        (STAMP, STAMP),
        (STAMP + 0.5, STAMP),
        (STAMP + 1, float(STAMP)),
        (np.array([1.0, STAMP + 1]), np.array([1, STAMP])),
        (Decimal(5000000), SUM),
        (SUM + Decimal("0.001"), SUM),
        ({"sum": SUM + Decimal("0.001")}, {"sum": SUM}),
        (Decimal("3.333333333333333333333333301"), Decimal(10) / 3),
        (Fraction(10, 3) + Fraction(1, 10**9), Fraction(10, 3)),
    ],
)
def test_other_numbers_keep_their_tolerance(returned, expected):
    assert run(returned, expected).passed


@pytest.mark.parametrize("case", ["integer", "decimal"])
@pytest.mark.parametrize("stated", [{"stopping.tolerance": 1e-6}, {"stopping.scale": 1e9}])
def test_a_stated_tolerance_or_scale_holds_for_exact_numbers(case, stated):
    assert run(*UNEQUAL[case], overrides=stated).passed


def test_exact_numbers_get_no_notice_that_the_start_could_pass():
    def latest(config):
        heard = yield vicinal.Say(config.private)
        return max(config.private, *heard.broadcasts.values())

    inputs = {"private": {0: [STAMP, 0], 1: [STAMP, 1]}, "expected": {0: [STAMP, 1], 1: [STAMP, 1]}}
    result = vicinal.run([(0, 1)], latest, lockstep=True, out=False, **inputs)
    assert (result.passed, result.notices) == (True, [])


@pytest.mark.extended("stores runs and checks them", but=["True-integer"])
@pytest.mark.parametrize("case", ["integer", "decimal", "array"])
@pytest.mark.parametrize("is_stated", [False, True])
def test_a_stored_run_is_judged_alike(tmp_path, case, is_stated):
    overrides = {"stopping.tolerance": 1e-6} if is_stated else {}
    assert run(*UNEQUAL[case], overrides=overrides, out=tmp_path / "run").passed == is_stated
    assert verify_run_directory(tmp_path / "run").failed == (() if is_stated else ("expected",))
    assert vicinal.run(tmp_path / "run" / "resolved.json", lockstep=True, out=False).passed == is_stated


@pytest.mark.parametrize("is_stated", [False, True])
def test_a_resolved_scenario_of_trimmed_keeps_whether_its_tolerance_is_stated(tmp_path, is_stated):
    mechanism = {"name": "consensus", "primitive": "trimmed", "f": 0}
    overrides = {"stopping.max_rounds": 2} | ({"stopping.tolerance": 1e-6} if is_stated else {})
    out = tmp_path / "run"
    vicinal.run([(0, 1)], mechanism, private={0: 1, 1: 1}, overrides=overrides, lockstep=True, out=out)
    assert json.loads((out / "resolved.json").read_text())["stopping"]["tolerance"] == 1e-6
    assert ("absolute" in load_scenario(out / "resolved.json").rules["stopping"]) == is_stated


@pytest.mark.extended("a sweep")
def test_a_sweep_holds_integers_to_equality_and_keeps_their_distance():
    problem = {
        "agent": give_back,
        "private": dict.fromkeys((0, 1), STAMP + 18),
        "expected": STAMP,
        "lockstep": True,
    }
    table = vicinal.sweep([(0, 1)], **problem)
    assert (list(table["kept"]), list(table["distance"])) == ([False], [pytest.approx(1e-8)])
