"""Test that a conformance check fails for each of its conditions alone.

These are the conditions that the mutants of the other files meet only together with another one, or never.
"""

import itertools
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from tests.mechanisms.testing import mutants
from tests.mechanisms.testing.test_mechanisms import check
from tests.mechanisms.testing.test_utilities import CoupledQuadratic
from tests.results.judge.altered_runs import play_whole
from vicinal.interface.legend import Quantity
from vicinal.mechanisms.testing import check_utility, samples, scenario_checks, validator_fuzzing
from vicinal.mechanisms.testing.contract_checks import CONTRACT_CHECKS
from vicinal.node.protocol import Say
from vicinal.node.utilities import UtilityError


class OpensDifferentlyEachTime(mutants.Mutant):
    openings = itertools.count()

    def opening(self):
        return super().opening() + 1e-12 * next(self.openings)


class PeeksIntoOtherViews(mutants.Mutant):
    """A mutant whose view, and not only its response, depends on what the others last saw."""

    seen = 0.0

    def view(self, messages):
        view = super().view(messages)
        self.seen = float(view.demands[0])
        others = sum(other.seen for other in self.everybody.values() if other is not self)
        return replace(view, demands=view.demands + 1e-9 * others)


class TaxIsNotANumber(mutants.Mutant):
    def outcome(self, message, view):
        return replace(super().outcome(message, view), tax=float("nan"))


@pytest.mark.parametrize(
    ("contract", "name"),
    [
        (OpensDifferentlyEachTime, "deterministic"),
        (PeeksIntoOtherViews, "distributed"),
        (TaxIsNotANumber, "well formed"),
    ],
)
def test_a_contract_with_one_defect(contract, name):
    assert check(contract, samples.ring(3), without=CONTRACT_CHECKS.keys() - {name}).broken == (name,)


def refuse_demand(price, ridge=0.0):
    raise UtilityError("no demand")


def overwrite_price(price, ridge=0.0):
    demand = CoupledQuadratic().demand(price, ridge)
    if np.all(ridge == 0.0):
        price[:] = np.nextafter(price, 0.0)
    return demand


@pytest.mark.extended(only=["demand-refuse_demand-demand"])
@pytest.mark.parametrize(
    ("member", "defect", "name"),
    [
        ("separable", "no", "well formed"),
        ("gradient", lambda x: np.zeros(3), "well formed"),
        ("gradient", lambda x: np.array([0.0, np.inf]), "well formed"),
        ("value", lambda x: float("nan"), "well formed"),
        ("demand", refuse_demand, "demand"),
        ("demand", lambda price, ridge=0.0: np.zeros(3), "demand"),
        ("demand", overwrite_price, "deterministic"),
    ],
)
def test_a_utility_with_one_defect(member, defect, name):
    utility = CoupledQuadratic()
    setattr(utility, member, defect)
    assert check_utility(utility).broken == (name,)


@pytest.fixture
def loaded():
    return play_whole("maxmin").loaded


@pytest.fixture
def result():
    return play_whole("maxmin").judge()


@pytest.mark.parametrize("attribute", [None, "hash", "private", "rules"])
def test_a_scenario_that_changes_when_it_is_saved(loaded, attribute):
    kept = {name: getattr(loaded, name) for name in ("hash", "private", "rules", "resolved")}
    changed = SimpleNamespace(**kept | ({attribute: "another"} if attribute else {}))
    assert scenario_checks._check_saved_scenario_reloads(changed).broken == bool(attribute)


@pytest.mark.parametrize(
    ("stored", "broken"), [({"x": 1.0}, False), ({"x": np.nan}, True), ({"x": {1.0}}, True), ({}, True)]
)
def test_a_result_that_json_cannot_hold(stored, broken):
    result = SimpleNamespace(numbers={"x": 1.0}, as_dict=lambda: stored)
    assert scenario_checks._check_result_serialises(result).broken == broken


@pytest.mark.parametrize(
    ("values", "of", "broken"),
    [
        ({"a1": [1.0], "a2": [1.0, 2.0]}, "agent", False),
        ({"a1": [1.0, 2.0]}, "agent", True),
        ({"road": [1.0]}, "agent", True),
        ({"road": [1.0]}, "link", False),
    ],
)
def test_a_quantity_that_does_not_fit(result, values, of, broken):
    quantity = Quantity("x", "x", "X", "kW", values, {"a1": [0.0]}, of=of)
    shown = SimpleNamespace(components=result.components, quantities=[quantity])
    assert scenario_checks._check_displayed_quantities(shown).broken == broken


@pytest.mark.parametrize(
    ("unsatisfied", "numbers", "broken"),
    [
        (0, {}, []),
        (1, {}, ["converged"]),
        (0, {"budget": 0.1}, ["law: budgets"]),
        (0, {"misreport": 0.1}, ["law: best-deviation"]),  # a flaw, with a number that would pass
    ],
)
def test_a_run_that_fails(unsatisfied, numbers, broken):
    result = play_whole("trading-post").judge()
    result = replace(result, stopped_unsatisfied=unsatisfied, numbers=result.numbers | numbers)
    assert [
        finding.law for finding in scenario_checks._collect_run_findings(result) if finding.broken
    ] == broken


def test_a_violation_in_the_last_fault_schedule(loaded, monkeypatch):
    def run_seed(seed, scenarios):
        return SimpleNamespace(violations=["another result"] if seed == 2 else [])

    monkeypatch.setattr("vicinal._studies.simulate.run_cases.run_seed", run_seed)
    assert not scenario_checks._check_same_result_under_faults(loaded, 2).broken
    assert scenario_checks._check_same_result_under_faults(loaded, 3).broken


def test_a_protocol_that_imports_a_slow_package(loaded, monkeypatch):
    monkeypatch.setattr("vicinal.interface.plugins.find_slow_import", lambda module: "scipy")
    assert scenario_checks._check_no_slow_imports(loaded).broken


@pytest.mark.parametrize(
    ("accepts", "broken"),
    [(lambda body, src: type(body) is float, False), (lambda body, src: body > 0, True)],
)
def test_a_validator_that_raises(loaded, monkeypatch, accepts, broken):
    def protocol(config):
        yield Say(kind="number", body=1.0, accepts=accepts)

    monkeypatch.setattr(validator_fuzzing, "protocol_of", protocol)
    assert scenario_checks._check_message_validators(loaded).broken == broken
