"""Count what a pass rests on, and tell the user when it rests on nothing.

A check that examined no case cannot fail. A test of a user's agents then fails for that reason. Any other
verdict stays a pass, but logs "not checked: ..." on the logger ``vicinal``. That is not a Python warning, so
programs that run with ``-W error`` are unaffected. The pytest plugin collects these notices by their case,
"gap".
"""

import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping, ValuesView

import numpy as np

from vicinal._base.notice import Notice, with_name

NOT_CHECKED = "not checked: "
# The key of a result's numbers under which its evaluation lists gaps. It is absent if there are none.
GAPS_KEY = "verdict_gaps"
# Likewise for the flaws of a run that are no condition's: the name of a failed check -> the reason.
RUN_FLAWS_KEY = "run_flaws"
FAULTS_CHECK = "faults"
NO_FAULT_STRUCK = "the run ended before any of its fault events struck"
UNSTRUCK_FAULTS = (
    f"{NO_FAULT_STRUCK}; let an event strike earlier, before its agents return, or remove the events"
)


def describe_gap(gap: str) -> Notice:
    """Return the notice that something was not checked."""
    return Notice(None, NOT_CHECKED + gap, case="gap")


def log_unchecked(gap: str) -> None:
    """Log that something was not checked. ``gap`` says what, such as "no agent returned"."""
    logging.getLogger("vicinal").warning("%s", describe_gap(gap))


class Evidence:
    """Counts of the cases that a verdict rests on, such as the faults that struck.

    Each count is named by its *gap*: the sentence that is true if the count stays zero. A search adds up the
    evidence of its runs, so a gap is reported once, and only if no run has filled it::

        evidence = Evidence()
        evidence.count("no fault struck", len(faults))
        evidence.report()
    """

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}
        self._advice_counts: dict[Notice, int] = {}
        self._required: dict[str, str] = {}  # a gap -> the name of the check that it fails

    def count(self, gap: str, cases: int) -> None:
        """Add to a count. Adding 0 declares that the verdict needs such cases."""
        self._counts[gap] = self._counts.get(gap, 0) + cases

    def require(self, check: str, gap: str, cases: int) -> None:
        """Add to a count. If it stays zero, the check of that name has examined nothing, and fails."""
        self._required[gap] = check
        self.count(gap, cases)

    def find_failure(self) -> tuple[str, str] | None:
        """Return the name of the first check that has examined nothing and the reason, or None."""
        gaps = (gap for gap in self.list_gaps() if gap in self._required)
        return next(((self._required[gap], f"nothing was tested: {gap}") for gap in gaps), None)

    def count_for_advice(self, notice: Notice, cases: int) -> None:
        """Add to a count that is no gap if it stays zero, but gives a notice."""
        self._advice_counts[notice] = self._advice_counts.get(notice, 0) + cases

    def add(self, other: Evidence) -> None:
        """Add all the counts of another run."""
        self._required |= other._required
        for gap, cases in other._counts.items():
            self.count(gap, cases)
        for notice, cases in other._advice_counts.items():
            self.count_for_advice(notice, cases)

    def list_gaps(self) -> list[str]:
        """Return the sentences whose count is zero, in the order in which they were first counted."""
        return [gap for gap, cases in self._counts.items() if not cases]

    def report(self, warn: Callable[[str], None] | None = None) -> None:
        """Give a notice for each gap, to ``warn`` or the logger. Call this after a pass."""
        for notice, cases in self._advice_counts.items():
            if not cases:
                (warn or logging.getLogger("vicinal").warning)(notice)
        for gap in self.list_gaps():
            if warn is None:
                log_unchecked(gap)
            else:
                warn(with_name("not-checked", describe_gap(gap)))


def describe_hidden_verdict(function: str, result: object) -> str | None:
    """Return a sentence if the result of a user's predicate counts as true whatever it says, or None.

    That happens if the predicate forgets ``all``, or returns a function instead of calling it.
    """
    if isinstance(result, Mapping | ValuesView):
        values = result.values() if isinstance(result, Mapping) else result
        hides_verdict = any(_is_false(value) or (isinstance(value, int) and not value) for value in values)
    elif isinstance(result, list | tuple | set | frozenset):
        hides_verdict = any(map(_is_false, result))  # 0 may be a node, as in a list of leaders
    else:
        hides_verdict = isinstance(result, Iterator | Awaitable) or _is_uncalled(result)
    if not hides_verdict:
        return None
    return (
        f"{function} returned a {type(result).__name__}, which counts as true; expected one truth value, as "
        "from all(), any() or bool()"
    )


def _is_uncalled(result: object) -> bool:
    """Return whether a result can be called, and has no truth value of its own."""
    return callable(result) and not any(hasattr(type(result), name) for name in ("__bool__", "__len__"))


def _is_false(item: object) -> bool:
    return item is None or item is False or item is np.False_
