"""What is promised, held against what happened: one ``Check`` for each promise, whoever asks for it."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Any, Literal

Verdict = Literal["pass", "fail", "does not apply", "not checked", "shown"]

# The laws that most mechanisms have, by the names that people meet everywhere.
EFFICIENCY = "efficiency"
NASH = "nash-message"
DEVIATION = "best-deviation"
FEASIBILITY = "feasibility"
TAXES = "taxes"
RATIONALITY = "individual-rationality"
CONTRACTION = "contraction"


@dataclass(frozen=True, slots=True)
class Check:
    """One promise held against one run: a row of the table, a line of ``check``, a violation in ``simulate``,
    and what the exit code says.

    Attributes:
        name: efficiency, feasibility, taxes, best-deviation, ... or one of the family's own.
        verdict: ``pass`` or ``fail``; ``does not apply``: the mechanism has no such law; ``not checked``: it
            has one, and what is there does not suffice to judge it; ``shown``: a number, and no promise.
        number: what was found; None if there is nothing to measure.
        tolerance: what it may be at most.
        reason: what the number is, and why the tolerance is what it is; or why there is no verdict.
        flaw: what is wrong whatever the tolerance; the law is then broken.
        value: the number as people read it; empty: in its usual form.
        group: the part of the table that it stands in.
    """

    name: str
    verdict: Verdict
    number: float | None
    tolerance: float | None
    reason: str
    flaw: str | None = None
    value: str = ""
    group: str = "outcome"

    @property
    def text(self) -> str:
        """The number as people read it."""
        if self.value or self.number is None:
            return self.value
        return f"{self.number:.9g}" if self.verdict == "shown" else f"{self.number:.1e}"

    def as_dict(self) -> dict[str, Any]:
        """JSON-able data; a number that is not finite becomes null."""
        found = {
            key: getattr(self, key) for key in ("name", "verdict", "number", "tolerance", "reason", "flaw")
        }
        for key in ("number", "tolerance"):
            if found[key] is not None and not math.isfinite(found[key]):
                found[key] = None
        return found

    def within(self, tolerance: float) -> Check:
        """The same law under a tolerance of the user's; unchanged if no number is judged."""
        if self.number is None or self.tolerance is None or self.verdict not in ("pass", "fail"):
            return self
        reason = f"{self.reason}; tolerance as asked for"
        return measured(self.name, self.number, tolerance, reason, self.flaw)


def measured(
    name: str, number: float, tolerance: float, reason: str, flaw: str | None = None, **more: str
) -> Check:
    """A law that is kept if the number is at most the tolerance (and is one) and nothing else is wrong."""
    good = flaw is None and number <= tolerance
    return Check(name, "pass" if good else "fail", number, tolerance, reason, flaw, **more)


def shown(name: str, number: float | None, reason: str = "", **more: str) -> Check:
    """A number that nothing is promised of."""
    return Check(name, "shown", number, None, reason, **more)


def inapplicable(name: str, reason: str) -> Check:
    """The mechanism has no such law."""
    return Check(name, "does not apply", None, None, reason)


def unchecked(name: str, reason: str, number: float | None = None, tolerance: float | None = None) -> Check:
    """There is such a law, and what is there does not suffice to judge it."""
    return Check(name, "not checked", number, tolerance, reason)
