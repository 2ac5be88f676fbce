"""A stored run keeps its stored verdict, however the judges have changed since.

Today's checks still describe an opened result, but they do not decide it. One that fails a run which has
passed is a *new finding*, and is only shown. ``_check.earlier_versions`` has the rule of ``vicinal check``.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from vicinal.interface.checks import Check

# The verdicts of a run in which nothing has failed. Up to version 0.21, both were stored as "kept".
KEPT = "kept"
UNCHECKED = "finished, not checked"
PASSES = (KEPT, UNCHECKED)
NEW_FINDING = "a new finding, which does not change the stored verdict"
# Up to version 0.20, a verdict counted these agents even if there were none.
_ZERO_COUNT = re.compile(r"; 0 agents did not converge\b")
_SINGLE_AGENT = re.compile(r"(?<![^ ])1 agents (did not converge|have no result)\b")
_STORED_FIELDS = ("name", "verdict", "number", "tolerance", "reason", "flaw")


@dataclass(frozen=True, slots=True)
class StoredVerdict:
    """What a ``result.json`` says about its run.

    Attributes:
        text: the verdict in words.
        failed: the checks that have failed.
    """

    passed: bool
    text: str
    failed: tuple[Check, ...]

    def overrule(self, checks: Sequence[Check]) -> list[Check]:
        """Return today's checks of the run, changed so that exactly the stored ones fail."""
        failed = {check.name: check for check in self.failed}
        failing_today = {check.name for check in checks if check.verdict == "fail"}
        overruled = []
        for check in checks:
            if check.name not in failed:
                overruled.append(as_new_finding(check) if check.verdict == "fail" else check)
            elif check.name in failing_today:
                overruled.append(check)
        return [*overruled, *(check for check in self.failed if check.name not in failing_today)]


def read_stored_verdict(stored: Mapping[str, Any]) -> StoredVerdict | None:
    """Return the verdict in a ``result.json``, or None if it has none."""
    if "kept_promise" not in stored:
        return None
    if stored["kept_promise"]:
        return StoredVerdict(True, UNCHECKED if stored.get("verdict") == UNCHECKED else KEPT, ())
    text = _SINGLE_AGENT.sub(r"1 agent \1", _ZERO_COUNT.sub("", str(stored.get("verdict", ""))))
    failed = tuple(check for check in read_stored_checks(stored) if check.verdict == "fail")
    return StoredVerdict(False, text.replace("1 agent have no", "1 agent has no"), failed)


def read_stored_checks(stored: Mapping[str, Any]) -> list[Check]:
    """Return the checks in a ``result.json``."""
    checks = stored.get("laws")
    return [
        _copy_check(check)
        for check in (checks if isinstance(checks, list) else ())
        if isinstance(check, dict) and check.keys() >= {"name", "verdict", "reason"}
    ]


def _copy_check(stored: Mapping[str, Any]) -> Check:
    fields: dict[str, Any] = {name: stored.get(name) for name in _STORED_FIELDS}
    return Check(**fields)


def as_new_finding(check: Check) -> Check:
    """Return a failed check as one that is only shown."""
    limit = "" if check.flaw or check.tolerance is None else f"above the tolerance {check.tolerance:.3g}"
    reason = f"{NEW_FINDING}: {'; '.join(filter(None, (check.flaw, limit, check.reason)))}"
    return replace(
        check,
        verdict="shown",
        tolerance=None,
        reason=reason,
        flaw=None,
        value=check.text,
        statement=reason,
        _is_new_finding=True,
    )
