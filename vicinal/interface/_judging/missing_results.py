"""The rule for checks that need every agent's result, in a run where one is missing.

An agent is unheard if it died after its last message, but before it reported its result. It took part in the
computation, so the others' results belong to the game that includes it.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import wraps
from typing import TYPE_CHECKING

from vicinal.interface.checks import unchecked
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from vicinal.interface._run_data.component import Component
    from vicinal.interface._run_data.judged_run import JudgedRun
    from vicinal.interface.checks import Check

type _ListChecks[Run] = Callable[[Run], Iterator[Check]]


def list_unheard(components: Iterable[Component]) -> list[str]:
    """Return the agents that took part in computing a result, but did not report theirs."""
    return sorted(i for component in components if component.stranded is None for i in component.unheard)


def describe_unheard(unheard: Sequence[str]) -> str:
    """Return the reason why a check that needs the results of these agents has no verdict."""
    return f"{format_name_list(unheard)} took part but reported no result"


def leave_unchecked(name: str, unheard: Sequence[str]) -> Check:
    """Return a check that has no verdict, because it needs the results of these agents."""
    return replace(unchecked(name, describe_unheard(unheard)), lacks_result=True)


def withhold_verdict(check: Check, unheard: Sequence[str], *, is_lower_bound: bool) -> Check:
    """Return a check that needs everybody's result as not checked, if somebody is unheard.

    Args:
        is_lower_bound: whether the missing results could only make a violation larger. A failure then stands.
    """
    if unheard and (check.verdict == "pass" or (check.verdict == "fail" and not is_lower_bound)):
        return replace(leave_unchecked(check.name, unheard), group=check.group)
    return check


def needs_all_results[Run: JudgedRun](
    *, totals: Sequence[str] = (), lower_bounds: Sequence[str] = (), skipped: Sequence[str] = ()
) -> Callable[[_ListChecks[Run]], _ListChecks[Run]]:
    """Declare, by name, which of a function's checks need everybody's result. If one is missing, they are
    listed as not checked.

    Args:
        totals: checks that a missing result could move either way, such as the sum of taxes.
        lower_bounds: checks that it could only make worse, such as the load of a link. A failure stands.
        skipped: checks that are made only where all results are known, and are otherwise not yielded. A
            failure stands.
    """

    def decorate(list_checks: _ListChecks[Run]) -> _ListChecks[Run]:
        @wraps(list_checks)
        def list_decidable_checks(found: Run) -> Iterator[Check]:
            unheard = list_unheard(found.components)
            listed = set()
            for check in list_checks(found):
                listed.add(check.name)
                if check.name in (*totals, *lower_bounds, *skipped):
                    yield withhold_verdict(check, unheard, is_lower_bound=check.name not in totals)
                else:
                    yield check
            if unheard:
                yield from (leave_unchecked(name, unheard) for name in skipped if name not in listed)

        return list_decidable_checks

    return decorate
