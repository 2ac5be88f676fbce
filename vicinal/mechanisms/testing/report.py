"""The results of conformance checks: one finding per check, with its value, limit and reason."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from vicinal.errors import VicinalError

# Maps a check's name in ``Finding.law`` to a more descriptive label for printing.
_PRINTED_LABELS = {
    "refuses other bodies": "rejects invalid messages",
    "within what was heard": "beliefs in convex hull",
    "loads again": "resolved scenario loads",
    "quantities fit": "quantities match agents",
    "checks of words answer": "validators do not raise",
    "storms change nothing": "same result under faults",
    "no lie pays": "no profitable misreport",
}


def finding_name_from_label(label: str) -> str:
    """Convert a check's printed label to its name in ``Finding.law``. Any string that is not a label is
    returned unchanged.
    """
    return next((name for name, printed in _PRINTED_LABELS.items() if printed == label), label)


def _label_from_finding_name(name: str) -> str:
    """Return the label under which the check with this name is printed."""
    return name.replace("law", "check", 1) if name.startswith("law: ") else _PRINTED_LABELS.get(name, name)


class BrokenLaw(AssertionError, VicinalError):
    """A conformance check failed. The exception's message is the whole report."""


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of one conformance check.

    Attributes:
        law: the check's name, unique in a report. Some checks are printed under a more descriptive label.
        number: the worst measured value, where 0 is best; None if the check was skipped.
        allowed: the largest value that passes.
        reason: the agent and the observation behind a failure, what a pass rests on, or the reason for
            skipping the check.
    """

    law: str
    number: float | None
    allowed: float
    reason: str
    # Whether the number rests on too little to count as a pass.
    _has_gap: bool = field(default=False, repr=False, compare=False, kw_only=True)

    @property
    def broken(self) -> bool:
        """Whether the check ran and failed. NaN always fails."""
        return self.number is not None and not self.number <= self.allowed

    def __str__(self) -> str:
        if self.number is None or (self._has_gap and not self.broken):
            return f"   --    {_label_from_finding_name(self.law):<24} {'':24} {self.reason}"
        mark, sign = (" BROKEN ", ">") if self.broken else (" holds  ", "<=")
        measured = f"{self.number:>12.6g} {sign:>2} {self.allowed:<8.6g}"
        return f"{mark} {_label_from_finding_name(self.law):<24} {measured} {self.reason}".rstrip()


@dataclass(frozen=True, slots=True)
class Report:
    """The findings of a set of conformance checks. A report is true only if no check has failed.

    Attributes:
        subject: a description of the object that was checked.
        findings: one finding per check, in the order in which they ran.
    """

    subject: str
    findings: tuple[Finding, ...]

    @classmethod
    def of(cls, subject: str, laws: Mapping[str, Callable[[], Finding]], without: Collection[str]) -> Report:
        """Run the checks in order. If the first one (well-formedness) fails, skip the others.

        Raises:
            ValueError: for an unknown name in ``without``.
        """
        without = {name if name in laws else finding_name_from_label(name) for name in without}
        if unknown := without - set(laws):
            raise ValueError(f"unknown checks {sorted(unknown)}; expected some of {list(laws)}")
        findings: list[Finding] = []
        for check_name, check in laws.items():
            malformed = bool(findings) and findings[0].broken
            reason = "skipped because the first check failed" if malformed else "not claimed"
            findings.append(
                Finding(check_name, None, 0, reason) if malformed or check_name in without else check()
            )
        return cls(subject, tuple(findings))

    @property
    def broken(self) -> tuple[str, ...]:
        """The names of the checks that failed."""
        return tuple(finding.law for finding in self.findings if finding.broken)

    @property
    def unchecked(self) -> tuple[str, ...]:
        """The names of the checks that were skipped, on request or for lack of a prerequisite."""
        return tuple(finding.law for finding in self.findings if finding.number is None)

    def __bool__(self) -> bool:
        return not self.broken

    def __getitem__(self, name: str) -> Finding:
        """Return the finding with this name or printed label.

        Raises:
            KeyError: if there is no such finding.
        """
        for finding in self.findings:
            if name in (finding.law, _label_from_finding_name(finding.law)):
                return finding
        raise KeyError(f"no finding {name!r}; expected one of {[finding.law for finding in self.findings]}")

    def raise_if_broken(self) -> None:
        """Raise an error if any check failed.

        Raises:
            BrokenLaw: with the whole report as text.
        """
        if self.broken:
            raise BrokenLaw(str(self))

    def __str__(self) -> str:
        checked = len(self.findings) - len(self.unchecked)
        head = f"{self.subject}: {len(self.broken)} of {checked} checks failed"
        return "\n".join([head, *(str(finding) for finding in self.findings)])


class WorstCase:
    """An accumulator for the largest measured value and its description. NaN counts as the largest."""

    def __init__(self) -> None:
        self.number = 0.0
        self.reason = ""

    def see(self, number: float, reason: str) -> None:
        """Keep the value and its description if it is the largest so far."""
        if not number <= self.number and self.number == self.number:
            self.number, self.reason = float(number), reason

    def count(self, reason: str) -> None:
        """Count one more violation, keeping the description of the first."""
        self.number += 1
        self.reason = self.reason or reason

    def finding(self, law: str, allowed: float) -> Finding:
        """Return the result of the check named ``law``, which passes if the worst value is at most
        ``allowed``.
        """
        shown = self.reason if not self.number <= allowed else ""
        return Finding(law, self.number, allowed, shown)
