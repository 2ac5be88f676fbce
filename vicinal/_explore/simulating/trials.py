"""Repeat a run that has passed with shared variables, and report what else its agents have shared."""

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._explore.errors import Failure, is_verdict
from vicinal._explore.setup import notice_once
from vicinal._explore.sharing.variables import NOTICE_NAME
from vicinal.node._user_code.script_objects import function_name

if TYPE_CHECKING:
    from vicinal._explore.setup import Setup
    from vicinal._explore.simulating.seeded_run import SeededRun

__tracebackhide__ = is_verdict


def find_failing_trial[R: SeededRun](setup: Setup, number: int, play: Callable[[Setup], R]) -> R | None:
    """Return the first trial of a run that fails, if any. ``number`` counts the runs of a search from 0."""
    verdicts = {*map(function_name, (*setup.always, *setup.eventually)), AssertionError.__name__}
    for k, trial in enumerate(setup.sharing.list_trials(number)):
        world = play(replace(setup, trial=trial))
        if world.failure is None or world.failure.check == "undecided":
            continue
        # Sharing one of two variables that belong together, such as a table and its flag, may raise anything.
        if k == 0 or world.failure.check in verdicts:
            return world
    return None


@contextlib.contextmanager
def report_shared_state(setup: Setup, faults: list[str]) -> Iterator[None]:
    """After some runs, give the notices on shared state. ``faults`` gets the fatal ones."""
    setup.sharing.list_shared()  # which takes the values before any run
    try:
        yield
    finally:
        for notice in (*setup.sharing.list_notices(), *setup.files.list_notices()):
            if notice.name == NOTICE_NAME:
                notice_once(setup, notice, notice)
                if notice.case == "fault":
                    faults.append(str(notice))


def find_shared_state_failure(
    setup: Setup, faults: Iterable[str], seed: int, ignored: Collection[str]
) -> Failure | None:
    """Return the failure of a search that has found no other, given the faults in its shared state."""
    reason = next(iter(faults), None)
    if reason is None or NOTICE_NAME in ignored:
        return None
    text = f"{NOTICE_NAME}: {reason}"
    return Failure(text, check=NOTICE_NAME, reason=reason, time=setup.duration, seed=seed, faults={})
