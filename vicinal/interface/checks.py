"""Checks that compare a run with its mechanism's guarantees. All commands share them."""

import math
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict, Unpack

from vicinal._base.amounts import format_amount

Verdict = Literal["pass", "fail", "does not apply", "not checked", "shown"]

# The names of the checks that most mechanisms have, as they appear in all output.
EFFICIENCY = "efficiency"
NASH = "nash-message"
DEVIATION = "best-deviation"
FEASIBILITY = "feasibility"
TAXES = "taxes"
RATIONALITY = "individual-rationality"
CONTRACTION = "contraction"
REPORTED_RESULTS_CHECK = "reported-results"
REPLAY_CHECK = "replay"


@dataclass(frozen=True, slots=True)
class Check:
    """The result of checking one property of a run. If a check fails, the command exits with code 1.

    Attributes:
        name: a common name such as ``efficiency``, or one that the mechanism chooses.
        verdict: ``pass`` or ``fail``; ``does not apply`` if the mechanism lacks the property; ``not checked``
            if the data cannot decide; ``shown`` for a number without a guarantee.
        number: the measured value, or None if there is nothing to measure.
        tolerance: the largest value that passes.
        reason: the meaning of the number and the reason for the tolerance, or for the lack of a verdict.
        flaw: a defect that fails the check at any tolerance.
        value: the formatted number; empty for the default format.
        group: the section of the result table that shows the check.
        statement: in plain words, what a pass establishes or what a ``shown`` number means. Without
            ``--details`` it replaces ``reason``, and also a passing number that is only rounding error.
        lacks_result: whether it is not checked only because an agent took part, but reported no result.
    """

    name: str
    verdict: Verdict
    number: float | None
    tolerance: float | None
    reason: str
    flaw: str | None = None
    value: str = ""
    group: str = "outcome"
    statement: str = field(default="", repr=False, compare=False)
    lacks_result: bool = field(default=False, repr=False, compare=False, kw_only=True)
    # Whether it fails by today's rules, but is only shown, because the stored run has passed.
    _is_new_finding: bool = field(default=False, repr=False, compare=False, kw_only=True)

    @property
    def text(self) -> str:
        """The check's measured value, formatted for display."""
        if self.value or self.number is None:
            return self.value
        return format_amount(self.number, 9) if self.verdict == "shown" else f"{self.number:.1e}"

    def as_dict(self) -> dict[str, Any]:
        """Return the check as JSON data. Numbers that are not finite become null."""
        data = {
            key: getattr(self, key) for key in ("name", "verdict", "number", "tolerance", "reason", "flaw")
        }
        for key in ("number", "tolerance"):
            if data[key] is not None and not math.isfinite(data[key]):
                data[key] = None
        if self.lacks_result:
            data["lacks_result"] = True
        return data

    def within(self, tolerance: float) -> Check:
        """Re-evaluate this check with another tolerance, and return the result as a copy. A check that has no
        numeric tolerance is returned unchanged.
        """
        if self.number is None or self.tolerance is None or self.verdict not in ("pass", "fail"):
            return self
        reason = f"{self.reason}; tolerance set by the user"
        return measured(self.name, self.number, tolerance, reason, self.flaw)


class CheckDisplay(TypedDict, total=False):
    """The attributes of a ``Check`` that affect only how it is shown."""

    value: str
    group: str
    statement: str


def measured(
    name: str,
    number: float,
    tolerance: float,
    reason: str,
    flaw: str | None = None,
    **more: Unpack[CheckDisplay],
) -> Check:
    """Return a check that passes if ``number <= tolerance``. It always fails if the number is NaN or if
    ``flaw`` describes another defect.

    ``value`` is the text to print for the number.
    """
    passes = flaw is None and number <= tolerance
    return Check(name, "pass" if passes else "fail", number, tolerance, reason, flaw, **more)


def shown(name: str, number: float | None, reason: str = "", **more: Unpack[CheckDisplay]) -> Check:
    """Return an informational check, which displays a number and neither passes nor fails."""
    return Check(name, "shown", number, None, reason, **more)


def inapplicable(name: str, reason: str) -> Check:
    """Return a check for a property that the mechanism does not guarantee."""
    return Check(name, "does not apply", None, None, reason)


def unchecked(name: str, reason: str, number: float | None = None, tolerance: float | None = None) -> Check:
    """Return an undecided check: the property should hold, but the data to verify it is missing."""
    return Check(name, "not checked", number, tolerance, reason)
