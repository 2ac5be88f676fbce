"""Restate the checks of a passed run in plain words, without constants and rounding errors."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface import checks
from vicinal.interface.mechanism import PRIVATE_INPUTS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from vicinal.interface.checks import Check
    from vicinal.runner._judge.result import Result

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
_NEGLIGIBLE = 1e-6  # the default stopping tolerance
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
    every, statements = result.list_run_checks(), _STATEMENTS
    if PRIVATE_INPUTS in result.family.environments:
        statements = statements | {checks.EFFICIENCY: "as good as the mechanism's own optimum()"}
    passed = {check.name for check in every if check.verdict == "pass"}
    for check in every:
        if check.name == checks.CONTRACTION and check.verdict == "does not apply":
            continue
        if check.name in constants and (check.verdict != "pass" or check.name in _RATES):
            continue
        is_small = check.number is not None and abs(check.number) <= _NEGLIGIBLE
        if is_small and check.verdict == "shown" and check.name in passed:
            continue  # the rounding error of a property that has its own verdict
        negligible = is_small and _SMALL_FIGURE.fullmatch(check.text) is not None
        if check.verdict == "pass" and negligible:
            if statement := check.statement or statements.get(check.name):
                yield replace(check, value="passed", reason=statement)
            else:
                yield replace(check, value="negligible" if check.number else "none")
        elif check.verdict != "shown":
            yield check
        elif not negligible or check.name in _STATEMENTS:
            yield replace(check, reason=check.statement or check.reason)
