"""The run of a ``Simulation``, whose caller may change variables between its steps."""

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, override

from vicinal._caller.request.ignored_in_test import IGNORED_NOTICES
from vicinal._explore.errors import is_verdict
from vicinal._explore.setup import notice_once, with_sharing
from vicinal._explore.sharing.variables import NOTICE_NAME
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal._explore.simulating.trials import find_failing_trial
from vicinal.node._user_code.own_variables.generators import describe_common_draws

if TYPE_CHECKING:
    from vicinal.node._async.conditions import Snapshot

__tracebackhide__ = is_verdict


class WatchedRun(SeededRun):
    """A run that passes its caller's changes on to the agents, and fails if shared state outlasts a crash."""

    _calls = 0

    @override
    def run(self) -> Snapshot:
        """Run to the end. A run that nobody has stepped must also pass its trials, as in a search."""
        setup, sharing = self.setup, self.setup.sharing
        if (
            self._calls
            or self.changed_by_hand
            or not self.has_checks
            or not (sharing.changed or sharing.unchanged)
        ):
            return super().run()
        repeated = with_sharing(replace(setup, warn=lambda text: None), sharing.declared, "trial")
        repeated.sharing.list_shared()  # which takes the values before this run changes any
        final = super().run()
        repeated.sharing.changed.update(sharing.changed)
        trial = find_failing_trial(
            repeated, 0, lambda x: SeededRun(x, self.seed, self.faults).run_to_verdict()
        )
        if trial is not None and trial.failure is not None:
            raise trial.failure
        return final

    @override
    def advance(self, seconds: float) -> None:
        end = self.clock.now + seconds
        if not self._calls or self.clock.find_next_event_time() <= end:
            super().advance(seconds)
        else:  # no agent will run
            self.require_open()
            self.clock.now = self.snapshot.now = end

    @override
    def require_evidence(self) -> None:
        """Also fail if agents have drawn the same numbers, or have shared state that a crash should erase."""
        sharing = self.setup.sharing
        sharing.variables.count_draws()
        notices = list(filter(None, [describe_common_draws(sharing.variables.draws)]))
        if self.has_crashed:  # a comparison cannot tell what the caller has changed between its calls
            notices = [x for x in sharing.list_notices(compares=self._calls == 1) if x.name == NOTICE_NAME]
        for notice in notices:
            notice_once(self.setup, notice, notice)
            if notice.case == "fault" and NOTICE_NAME not in IGNORED_NOTICES:
                self._verifier.fail(NOTICE_NAME, str(notice))
        super().require_evidence()

    @override
    @contextlib.contextmanager
    def _hosting_agents(self) -> Iterator[None]:
        self._calls += 1
        if not self.closed and self.failure is None:
            self.setup.sharing.variables.pass_on_changes(self.setup.sharing.list_shared())
        with super()._hosting_agents():
            yield
