"""The conformance kit, which tests custom mechanisms, learning dynamics and utilities.

Use it in a test like this:

    def test_my_mechanism():
        report = check_mechanism(build, ring(5), quadratics(ring(5)), Shares([5.0]))
        report.raise_if_broken()

Every check is seeded and needs no network. docs/guides/adding-a-mechanism.md has a worked example.
"""

from vicinal._base.annotations import keep_hints_readable
from vicinal.mechanisms.testing.alterations import Alteration, undetected_alterations
from vicinal.mechanisms.testing.claim_checks import check_claims
from vicinal.mechanisms.testing.contract_checks import check_mechanism
from vicinal.mechanisms.testing.contraction import Contraction
from vicinal.mechanisms.testing.learning_checks import check_learning
from vicinal.mechanisms.testing.problems import Common, Problem, Shares
from vicinal.mechanisms.testing.report import BrokenLaw, Finding, Report
from vicinal.mechanisms.testing.round_numbers import SHAPES, round_number_case
from vicinal.mechanisms.testing.scenario_checks import check_scenario
from vicinal.mechanisms.testing.unit_invariance import Case, check_case
from vicinal.mechanisms.testing.utility_checks import check_utility

__all__ = [
    "SHAPES",
    "Alteration",
    "BrokenLaw",
    "Case",
    "Common",
    "Contraction",
    "Finding",
    "Problem",
    "Report",
    "Shares",
    "check_case",
    "check_claims",
    "check_learning",
    "check_mechanism",
    "check_scenario",
    "check_utility",
    "round_number_case",
    "undetected_alterations",
]

for _name in __all__:
    keep_hints_readable(globals()[_name])
