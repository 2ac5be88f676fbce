"""Restate the checks of a passed run in plain words, without constants and rounding errors."""

import re
from collections.abc import Container, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface import checks
from vicinal.interface._declarations.input_reading import has_averaged_inputs
from vicinal.interface.mechanism import PRIVATE_INPUTS
from vicinal.node.protocol._rules.default_tolerance import DEFAULT_TOLERANCE

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.checks import Check

# What a pass of each common check establishes, unless the check has its own ``statement``.
_STATEMENTS = {
    checks.EFFICIENCY: "as good as a central solver's answer",
    checks.NASH: "the outcome is the equilibrium",
    checks.DEVIATION: "no agent has a better reply to the others",
    checks.FEASIBILITY: "every limit is kept",
    checks.TAXES: "the payments sum to zero",
    checks.RATIONALITY: "nobody loses by taking part",
}
_RATES = (checks.CONTRACTION, "observed rate", "spectral radius")
# A displayed error below 0.001. It may be absolute where the check's number is relative.
_SMALL_FIGURE = re.compile(r"-?(0\.0e\+00|\d\.\de-(?!0[1-3])\d+)( off)?")


def list_plain_checks(result: Result) -> Iterator[Check]:
    """Yield the checks of a passed run as the default output shows them.

    Every verdict stays, except that on the contraction bound. So does every figure that is not negligible,
    and every figure for a common property that the mechanism does not guarantee.
    """
    # Without a guarantee, the constants and rates are the evidence on convergence.
    guaranteed = result.numbers.get("guaranteed")
    constants = (*result.numbers.get("parameters", ()), *_RATES) if guaranteed else ()
    statements = _STATEMENTS
    if PRIVATE_INPUTS in result.family.environments:
        statements = statements | {checks.EFFICIENCY: "as good as the mechanism's own optimum()"}
    if has_averaged_inputs(result.presentation.get("readings", ())):
        statements = statements | {checks.FEASIBILITY: "each period's mean load is within the limits"}
    run_checks = result.checks
    passed = {check.name for check in run_checks if check.verdict == "pass"}
    for check in run_checks:
        if _is_technical(check, constants):
            continue
        if check.verdict == "pass" and _is_negligible(check):
            yield _restate_pass(check, check.statement or statements.get(check.name))
        elif check.verdict != "shown":
            yield check
        elif _is_informative(check, passed):
            yield replace(check, reason=check.statement or check.reason)


def _is_technical(check: Check, constants: Container[str]) -> bool:
    """Return whether a check only concerns the constants and rates behind a guarantee of convergence."""
    if check.name == checks.CONTRACTION and check.verdict == "does not apply":
        return True
    return check.name in constants and (check.verdict != "pass" or check.name in _RATES)


def _is_small(check: Check) -> bool:
    return check.number is not None and abs(check.number) <= DEFAULT_TOLERANCE


def _is_negligible(check: Check) -> bool:
    """Return whether both the check's number and the figure that it displays are small."""
    return _is_small(check) and _SMALL_FIGURE.fullmatch(check.text) is not None


def _is_informative(figure: Check, passed: Container[str]) -> bool:
    """Return whether a figure without a verdict is worth a line. ``passed`` names the checks that passed."""
    if _is_small(figure) and figure.name in passed:
        return False  # the rounding error of a property that has its own verdict
    return not _is_negligible(figure) or figure.name in _STATEMENTS


def _restate_pass(check: Check, statement: str | None) -> Check:
    if statement:
        return replace(check, value="passed", reason=statement)
    return replace(check, value="negligible" if check.number else "none")
