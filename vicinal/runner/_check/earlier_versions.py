"""Check a run that another version of vicinal has stored. Its stored verdict stands if its files are intact.

- If today's judge fails the outcome of a run that has passed, and ``result.json`` agrees with the final
  reports, then the judge has changed. Its failed checks, and those of ``verify`` with the same names, become
  new findings. So if you add or tighten a check, give it one name in ``checks`` and in ``verify``.
- Any other failure counts, because it is how an altered record or report shows. So does a number that exceeds
  the very tolerance which it had met. If you change what a check measures, also change its name or tolerance.
- A replay that differs or raises proves nothing, because the agents may compute otherwise today.
- If the agents are known to have had other arithmetic, no recomputation proves anything, and the run is
  judged by its recorded outcome. ``Mechanism._list_unrepeatable`` tells which runs these are.
- A run that has failed still fails, unless the user has set a tolerance or left its outcome unchecked.
- Stored code that no longer works is refused, and is no fault of the run.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._results.judge.stored_verdict import PASSES, as_new_finding, read_stored_checks
from vicinal._results.record.run_files.directory import find_other_version
from vicinal._results.record.run_files.stored_code import refuse_outdated_code
from vicinal.interface.checks import REPLAY_CHECK, Check, unchecked

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal._results.judge.stored_verdict import StoredVerdict

STORED_VERDICT_CHECK = "stored-verdict"


def excuse_replay(recorded_run: RecordedRun, check: Check) -> Check:
    """Return a check, but without a verdict if it is a failed replay of another version's run."""
    has_failed = check.name == REPLAY_CHECK and check.verdict == "fail"
    if has_failed and (version := find_other_version(recorded_run.directory)):
        reason = f"this version cannot repeat the run, which version {version} has made"
        return unchecked(REPLAY_CHECK, "; ".join(filter(None, (reason, check.flaw))))
    return check


def excuse_recomputation(recorded_run: RecordedRun, check: Check) -> Check:
    """Return a check, but without a verdict if it fails where the run had other arithmetic."""
    if check.verdict == "fail" and check.name in recorded_run._unrepeatable:
        return report_unrepeatable(recorded_run, check.name)
    return check


def report_unrepeatable(recorded_run: RecordedRun, name: str) -> Check:
    """Return the check of this name as one that needs arithmetic which this version lacks."""
    version = find_other_version(recorded_run.directory)
    maker = f"version {version}" if version else "an earlier build"
    return unchecked(name, f"this version cannot repeat the arithmetic of the run, which {maker} has made")


def require_working_code(recorded_run: RecordedRun, error: Exception) -> None:
    """Raise ``UserError`` if an error may come from a user's code that was written for another version."""
    runs_user_code = recorded_run.whole._user_code_paths() and not recorded_run.whole._placeholder_mechanism
    if runs_user_code and (version := find_other_version(recorded_run.directory)):
        raise refuse_outdated_code(recorded_run.directory, version, str(error)) from error


def select_new_findings(failed: Sequence[Check], stored: Mapping[str, Any]) -> list[Check]:
    """Return those failed checks of today's judge that a change of the judge explains."""
    limits = [
        (x.name, x.tolerance) for x in read_stored_checks(stored) if isinstance(x.tolerance, int | float)
    ]

    def exceeds_stored_limit(check: Check) -> bool:
        if check.number is None or check.tolerance is None or check.number <= check.tolerance:
            return False
        return any(name == check.name and math.isclose(limit, check.tolerance) for name, limit in limits)

    return [check for check in failed if not exceeds_stored_limit(check)]


def show_new_findings(
    checks: Sequence[Check], findings: Sequence[Check], own_tolerances: Collection[str]
) -> list[Check]:
    """Return the checks of ``vicinal check`` together with the ``findings`` of today's judge, as such.

    A check for which the user has set a tolerance keeps its verdict.
    """
    names = {check.name for check in findings}.difference(own_tolerances)
    failing = {check.name for check in checks if check.verdict == "fail"}
    return [
        *(as_new_finding(x) if x.verdict == "fail" and x.name in names else x for x in checks),
        *(as_new_finding(x) for x in findings if x.name in names - failing),
    ]


def repeat_stored_failure(verdict: StoredVerdict, version: str) -> Iterator[Check]:
    """Yield a failed check if the run has failed by more than its notices, which no check repeats."""
    if not verdict.passed and [check.name for check in verdict.failed] != ["notices"]:
        reason = f"version {version} has failed this run, and its verdict stands"
        yield Check(STORED_VERDICT_CHECK, "fail", None, None, reason, verdict.text or None)


def find_verdict_contradictions(stored: Mapping[str, Any]) -> Iterator[str]:
    """Yield what contradicts the verdict of a ``result.json`` in that file itself."""
    if "kept_promise" not in stored:
        return
    said = f"kept_promise = {stored['kept_promise']!r:.60}"
    if "verdict" in stored and (stored["verdict"] in PASSES) != stored["kept_promise"]:
        yield f"{said}, but verdict = {stored['verdict']!r:.60}"
    if stored["kept_promise"]:
        for check in read_stored_checks(stored):
            match check:
                case Check(verdict="fail"):
                    yield f"{said}, but the check {check.name} has failed"
                case Check(verdict="pass", number=float(number), tolerance=float(limit)) if number > limit:
                    yield f"{said}, but the check {check.name} exceeds its tolerance"
