"""Test that every built-in mechanism solves small problems with known answers. The answers must not depend
on the units in which quantities and money are measured.
"""

from dataclasses import replace

import pytest

from vicinal.interface import plugins
from vicinal.mechanisms.testing import SHAPES, check_case, round_number_case

pytest.importorskip("cvxpy", reason="the convex program of `vicinal check`")


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("mechanism", plugins.mechanism_names())
def test_answer_and_verdict_do_not_depend_on_units(mechanism, shape):
    case = round_number_case(mechanism, shape)
    # Test each problem variant in only one system of units. Successive variants use different systems, so
    # that all are covered.
    units = case.units[SHAPES.index(shape) % len(case.units)]
    overrides = {"mechanism.rounds": 100} if mechanism.startswith("apex") else {}
    check_case(replace(case, units=[units]), overrides=overrides).raise_if_broken()


def test_wrong_answer_is_reported():
    case = round_number_case("maxmin")
    report = check_case(replace(case, answer={**case.answer, "a2": case.answer["a2"] + 0.01}, units=()))
    assert report.broken == ("correct answer",)
    assert "a2 has" in report["correct answer"].reason


def test_taxes_that_ignore_the_unit_are_reported():
    case = round_number_case("clarke", "corner")
    unscaled = replace(case, scenario=lambda amount, money: case.scenario(amount, 1.0), units=[(1.0, 10.0)])
    assert check_case(unscaled).broken == ("same taxes",)


def test_failure_in_one_unit_is_reported():
    case = round_number_case("trading-post")

    def scenario(amount, money):
        return case.scenario(amount, money) | ({"stopping": {"max_rounds": 1}} if amount > 1 else {})

    report = check_case(replace(case, scenario=scenario, units=[(1e9, 1.0)]))
    for law in ("run passes", "check passes", "same verdicts", "similar rounds"):
        assert report[law].reason.startswith("amounts x 1e+09")


def test_refused_scenario_passes_nothing():
    report = check_case(round_number_case("maxmin"), overrides={"mechanism.name": "clarke"})
    assert report.broken == ("run passes",)
    assert len(report.unchecked) == len(report.findings) - 1


@pytest.mark.parametrize("arguments", [("vcg", "ties"), ("clarke", "vcg")])
def test_unknown_mechanism_or_shape_is_named(arguments):
    with pytest.raises(ValueError, match="'vcg'; expected one of"):
        round_number_case(*arguments)


@pytest.mark.extended(but=["random-maxmin", "random-clarke", "zeros-maxmin", "zeros-clarke"])
@pytest.mark.parametrize("mechanism", ["maxmin", "trading-post", "unicast", "clarke"])
@pytest.mark.parametrize("shape", ["random", "zeros"])
def test_a_run_reaches_the_known_answer(mechanism, shape):
    check_case(replace(round_number_case(mechanism, shape), units=())).raise_if_broken()
