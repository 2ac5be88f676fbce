"""Repeat a run that has passed with shared variables, and report what else its agents have shared."""

import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING

from vicinal._explore.errors import Failure, is_verdict
from vicinal._explore.setup import notice_once, with_sharing
from vicinal._explore.sharing.side_effects import Unrepeatable, hide_side_effects
from vicinal._explore.sharing.variables import NOTICE_NAME
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.node._user_code.own_variables.variables import Variables
from vicinal.node._user_code.script_objects import function_name

if TYPE_CHECKING:
    from vicinal._explore.setup import Setup
    from vicinal.topologies.faults import FaultsSection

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


class RunRepeater:
    """Gives a single run with conditions, or a test whose agents raise, the trials of a search's run.

    Attributes:
        steps: what the caller has done to the run so far.
    """

    _of_conditions: Variables  # a repetition gets copies of these too, since conditions may keep notes

    def __init__(self, setup: Setup, seed: int, faults: FaultsSection) -> None:
        self.steps: list[Callable[[SeededRun], object]] = []
        self._setup = setup
        self._seed = seed
        self._faults = faults

    @cached_property
    def _repeated(self) -> Setup | None:
        setup = self._setup
        is_judged = setup.always or setup.eventually or (setup.is_whole_test and setup.sharing.can_raise)
        if not (is_judged and setup.sharing.may_repeat):
            return None
        repeated = with_sharing(replace(setup, warn=lambda text: None), setup.sharing.declared, "trial")
        repeated.sharing.list_shared()  # which takes the values before the run changes any
        conditions = (getattr(x, "__wrapped__", x) for x in (*setup.always, *setup.eventually))
        self._of_conditions = Variables((), list(conditions), agents=1, also_copied=lambda note: True)
        return repeated

    def add(self, step: Callable[[SeededRun], object]) -> None:
        """Note a step, before the run takes it."""
        if self._repeated is not None:
            self.steps.append(step)

    def find_failure(self) -> Failure | None:
        """Repeat the steps with shared variables, and return the failure that this sharing causes, if any."""
        if (repeated := self._repeated) is None:
            return None
        repeated.sharing.changed.update(self._setup.sharing.changed)
        trial = find_failing_trial(repeated, 0, self._play)
        if trial is None or trial.failure is None or trial.failure.check == Unrepeatable.__name__:
            return None
        # A repetition lacks the caller's holds and its writes to states or variables, and may fail for that.
        return trial.failure if self._play(repeated).failure is None else None

    def _play(self, setup: Setup) -> SeededRun:
        world = SeededRun(setup, self._seed, self._faults)
        with (
            hide_side_effects(),
            self._of_conditions.copy_for_all(self._of_conditions.own).swapped_in(),
            contextlib.closing(world),
            contextlib.suppress(Failure, Unrepeatable),
        ):
            for step in self.steps:
                step(world)
        return world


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
