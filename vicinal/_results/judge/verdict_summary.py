"""Word the verdict of a run, in one way for the terminal, ``repr``, notebooks, the page and tables of runs.

``Result.passed`` only says that nothing failed. The wording also says whether anything was checked.
"""

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from vicinal._base.notice import case_of, with_name
from vicinal._base.spelling import format_count
from vicinal._functions.result_keys import EXPECTED_CHECK, describe_wrong_value
from vicinal._results.judge.stored_verdict import UNCHECKED, read_stored_verdict
from vicinal._results.record.run_files.earlier_words import mark_lacking_result
from vicinal._results.record.run_files.stored_notices import read_stored_notices
from vicinal.interface._default_evaluation import CLAIM_CHECKS, NO_OPTIMUM
from vicinal.node._user_code.source_files import is_bundled
from vicinal.node.protocol._measuring.evidence import GAPS_KEY, NOT_CHECKED, describe_gap
from vicinal.topologies._graphs.agent_names import name_agents_in

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.checks import Check

VerdictState = Literal["kept", "partial", "unchecked", "broken"]

# The key of a result's presentation that has ``stopping.max_rounds``, if a mechanism has failed there.
ROUND_LIMIT = "round_limit"
# The check that fails if a notice shows a fault, or ``notices.strict`` forbids it.
NOTICES_CHECK = "notices"

_HEADLINES: Mapping[VerdictState, str] = {
    "kept": "passed",
    "partial": "passed, but partly not checked",
    "unchecked": UNCHECKED,
    "broken": "checks failed",
}


@dataclass(frozen=True)
class VerdictSummary:
    """A run's verdict in words. Its string is the headline, followed by any details.

    Attributes:
        state: ``kept`` if checks passed, ``partial`` if others that the user asked for or that lack a
            result had no verdict, ``unchecked`` if none had one, and ``broken`` if the run failed.
        details: what failed, or what was not checked.
        lacks_only_results: whether missing results are the only reason why something was not checked.
    """

    state: VerdictState
    details: str = ""
    lacks_only_results: bool = False

    @property
    def headline(self) -> str:
        """The state in a few words."""
        return _HEADLINES[self.state]

    @property
    def is_inconclusive(self) -> bool:
        """Whether the run counts as passed, although it was not fully checked."""
        return self.state in ("partial", "unchecked")

    @property
    def has_gap(self) -> bool:
        """Whether a run that counts as passed lacks a check that the user has asked for."""
        return self.is_inconclusive and bool(self.details) and not self.lacks_only_results

    def __str__(self) -> str:
        if self.lacks_only_results:
            return f"{self.headline} ({self.details})"
        return f"{self.headline}: {self.details}" if self.details else self.headline


def summarise_verdict(result: Result) -> VerdictSummary:
    """Return the verdict of a run."""
    if not result.passed:
        return VerdictSummary("broken", result.verdict)
    gaps = [*_list_gaps(result), *_list_gaps_in_notices(result.notices)]
    return _summarise_pass([check.as_dict() for check in result.checks], gaps)


def summarise_stored_verdict(stored: Mapping[str, Any]) -> VerdictSummary:
    """Return the verdict in a ``result.json``, without loading the run's mechanism."""
    if (verdict := read_stored_verdict(stored)) and not verdict.passed:
        return VerdictSummary("broken", verdict.text)
    if "laws" not in stored:
        return VerdictSummary("kept")
    checks = [mark_lacking_result(check) for check in stored["laws"]]
    return _summarise_pass(checks, _list_gaps_in_notices(read_stored_notices(stored)))


def is_infeasible(result: Result) -> bool:
    """Return whether a run has failed because its problem has no solution."""
    return not result.passed and isinstance(result.numbers.get("infeasible"), str)


def describe_failure(result: Result) -> str:
    """Return why a run has failed. A wrong answer comes first."""
    if isinstance(reason := result.numbers.get("infeasible"), str):
        causes = [f"infeasible: {reason}"]
    else:
        causes = [*_list_causes(result)]
    if result.stranded:
        causes.append(result.trouble.removeprefix("; "))
    if limit := result.presentation.get(ROUND_LIMIT):
        causes.append(describe_round_limit(limit))
    return "; ".join(causes)


def _list_causes(result: Result) -> Iterator[str]:
    others = []
    for check in result._broken:
        if wrong_answer := describe_wrong_answer(check, result):
            yield wrong_answer
        else:
            others.append(check)
    if result.stalled:
        yield f"stalled: {result.stalled}"
    for check in others:
        if check.flaw and check.name == NOTICES_CHECK:  # the flaw is a whole sentence
            yield check.flaw
        elif check.flaw and result._tick_seconds:  # the flaw of a condition says it all
            yield f"{check.name} {check.flaw}"
        else:
            limit = check.reason if check.tolerance is None else f"tolerance {check.tolerance:.3g}"
            yield f"{check.name} {check.text}".rstrip() + f", {check.flaw or limit}"
    if result.stopped_unsatisfied:
        yield f"{format_count(result.stopped_unsatisfied, 'agent')} did not converge"


def describe_wrong_answer(check: Check, result: Result) -> str:
    """Return what an agent has returned in place of the expected answer, or "" for another failed check."""
    if check.name != EXPECTED_CHECK or not ({"worst_agent", "mismatch"} & result.numbers.keys()):
        return ""
    wrong_value = contrast_values(result.numbers, result.nodes) or "expected answer not reached"
    if check.flaw:
        return wrong_value
    return f"{wrong_value}; the error is {check.text}, above the tolerance {check.tolerance:.3g}"


def describe_round_limit(limit: int) -> str:
    """Return the cause and the remedy for a mechanism that has failed at this limit."""
    return f"stopping.max_rounds = {limit} has ended the run, so raise that limit"


def contrast_values(numbers: Mapping[str, Any], nodes: Mapping[str, Hashable]) -> str:
    """Return "agent A returned X instead of Y" for a wrong answer, or "" if the numbers lack the values."""
    if isinstance(mismatch := numbers.get("mismatch"), str):
        text = mismatch
    else:
        text = describe_wrong_value(numbers).removeprefix("; ")
    return name_agents_in(" instead of ".join(text.rsplit("; expected ", 1)), nodes)


def list_gap_notices(result: Result) -> list[str]:
    """Return the notices about what the evaluation of a passing run has not checked."""
    return [with_name("not-checked", describe_gap(gap)) for gap in _list_gaps(result)]


def _list_gaps(result: Result) -> list[str]:
    """Return what the user asked a passing run to check, but its evaluation has not checked.

    A missing result is no such gap: it is the fault that the run was meant to survive.
    """
    if not result.passed:
        return []
    undecided = [
        check for check in result.checks if check.verdict == "not checked" and not check.lacks_result
    ]
    gaps = [f"{check.name}: {check.reason}" for check in undecided if _is_requested(check, result)]
    return [*gaps, *result.numbers.get(GAPS_KEY, ())]


def _is_requested(check: Check, result: Result) -> bool:
    """Return whether a check stems from the user's claims, conditions or code, and not from a default."""
    if any(claimed["name"] == check.name for claimed in result.numbers.get(CLAIM_CHECKS, ())):
        return True
    if result.family._runs_bare_function:  # it has no checks of its own
        return True
    return check.reason != NO_OPTIMUM and not is_bundled(result.family.checks)


def _list_gaps_in_notices(notices: Iterable[str]) -> list[str]:
    return [text.removeprefix(NOT_CHECKED) for text in notices if case_of(text) == "gap"]


def _describe_withheld_verdicts(checks: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return one text that names the checks which lack an agent's result, or none if there are none."""
    withheld = [check for check in checks if check.get("lacks_result")]
    names = ", ".join(check["name"] for check in withheld)
    return [f"{names}: {withheld[0]['reason']}"] if withheld else []


def _summarise_pass(checks: Sequence[Mapping[str, Any]], gaps: Sequence[str]) -> VerdictSummary:
    details = "; ".join(dict.fromkeys([*gaps, *_describe_withheld_verdicts(checks)]))
    lacks_only_results = bool(details) and not gaps
    if not any(check["verdict"] == "pass" for check in checks):
        return VerdictSummary("unchecked", details, lacks_only_results)
    return VerdictSummary("partial" if details else "kept", details, lacks_only_results)
