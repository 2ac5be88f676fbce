"""Search several seeds of ``explore``, one after another or in worker processes."""

import contextlib
import functools
import itertools
import logging
import math
import time
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, NamedTuple

from vicinal._base.notice import Notice
from vicinal._caller.threads.pool_worker import (
    find_pool_obstacle,
    is_stopping,
    map_in_processes,
    report_progress,
)
from vicinal._explore.errors import is_verdict
from vicinal._explore.searching.explorer import Explorer
from vicinal._explore.searching.search_task import NeedsOneProcess, SearchTask, VariablesDiffer
from vicinal.node._user_code.scripts.main_guard import is_script_unguarded

if TYPE_CHECKING:
    from vicinal._explore.exploration_summary import Exploration
    from vicinal._explore.searching.explorer import SeedOutcome
    from vicinal._explore.searching.search_options import SearchOptions
    from vicinal._explore.setup import Setup

    # Receives a seed, and the runs and steps of its search so far.
    OnProgress = Callable[[int, int, int], None]

__tracebackhide__ = is_verdict

_NEEDS_GUARD = 'a script must call explore under `if __name__ == "__main__":`'


@dataclass(frozen=True)
class SeedSchedule:
    """The seeds of a search: one for each job, or as many as begin before the deadline.

    Attributes:
        deadline: the ``time.monotonic()`` at which searching ends, which is the same in all processes.
    """

    first: int
    jobs: int = 1
    deadline: float = math.inf

    def iterate(self) -> Iterator[int]:
        """Yield each seed when it is asked for, unless its time has passed."""
        if self.deadline == math.inf:
            return iter(range(self.first, self.first + self.jobs))
        return itertools.takewhile(self.may_begin, itertools.count(self.first))

    def may_begin(self, seed: int) -> bool:
        """Return whether to search a seed now. The first makes at least one run."""
        return seed == self.first or self.has_time()

    def has_time(self) -> bool:
        """Return whether the deadline is still ahead."""
        return time.monotonic() < self.deadline


class _WorkerReport(NamedTuple):
    """What a worker returns for a seed. It has no outcome if time was up, or there was an obstacle."""

    outcome: SeedOutcome | None = None
    notices: tuple[str, ...] = ()
    obstacle: NeedsOneProcess | None = None


def search_seeds(
    setup: Setup, options: SearchOptions, schedule: SeedSchedule, on_progress: OnProgress
) -> Generator[SeedOutcome]:
    """Yield the outcome of each seed when its search ends. Closing the generator stops all workers."""
    finished = set()
    # Workers first import the script. Only if a variable differs there do they get copies.
    for copies_script in (False, True) if schedule.jobs > 1 else ():
        began = time.monotonic()
        try:
            if reason := find_pool_obstacle():
                raise NeedsOneProcess(reason)
            task = SearchTask(setup, options, copies_script=copies_script)
            with contextlib.closing(_search_in_workers(setup, task, schedule, on_progress)) as outcomes:
                for outcome in outcomes:
                    if outcome.seed not in finished:
                        finished.add(outcome.seed)
                        yield outcome
            return
        except NeedsOneProcess as obstacle:
            if not finished:  # the failed attempt must not use up the time
                schedule = replace(schedule, deadline=schedule.deadline + time.monotonic() - began)
            if copies_script or not isinstance(obstacle, VariablesDiffer):
                setup.warn(f"explore runs in one process instead of {schedule.jobs}, because {obstacle}")
                break
    for seed in schedule.iterate():
        if seed not in finished:
            yield _search_seed(setup, options, schedule, seed, on_progress)


def _search_seed(
    setup: Setup, options: SearchOptions, schedule: SeedSchedule, seed: int, on_progress: OnProgress
) -> SeedOutcome:
    def should_go_on(tried: Exploration) -> bool:
        on_progress(seed, tried.runs, tried.steps)
        return schedule.has_time() and not is_stopping()

    return Explorer(setup, options, seed).search(should_go_on)


def _search_in_workers(
    setup: Setup, task: SearchTask, schedule: SeedSchedule, on_progress: OnProgress
) -> Generator[SeedOutcome]:
    if is_script_unguarded():
        raise NeedsOneProcess(_NEEDS_GUARD)
    reports = map_in_processes(
        functools.partial(_search_in_worker, task, schedule),
        schedule.iterate(),
        schedule.jobs,
        if_killed=lambda: _WorkerReport(obstacle=NeedsOneProcess(f"a worker ended early; {_NEEDS_GUARD}")),
        on_progress=on_progress,
    )
    with contextlib.closing(reports):
        for _, report in reports:
            if report.obstacle is not None:
                raise report.obstacle
            for notice in report.notices:
                setup.warn(notice)
            if report.outcome is not None:
                yield report.outcome


def _search_in_worker(task: SearchTask, schedule: SeedSchedule, seed: int) -> _WorkerReport:
    if not schedule.may_begin(seed):
        return _WorkerReport()
    try:
        setup, options = task.load()
    except NeedsOneProcess as obstacle:
        return _WorkerReport(obstacle=obstacle)
    with _collect_notices() as notices:
        outcome = _search_seed(setup, options, schedule, seed, report_progress)
    return _WorkerReport(outcome, tuple(notices))


@contextlib.contextmanager
def _collect_notices() -> Iterator[list[str]]:
    """Collect what the logger ``vicinal`` gets, since only the parent process has the user's handlers."""
    notices: list[str] = []

    def divert(record: logging.LogRecord) -> bool:
        named = [argument for argument in record.args or () if isinstance(argument, Notice)]
        notices.append(named[0] if named else record.getMessage())
        return False

    logger = logging.getLogger("vicinal")
    logger.addFilter(divert)
    try:
        yield notices
    finally:
        logger.removeFilter(divert)
