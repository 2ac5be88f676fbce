"""The run of a ``Simulation``, whose caller may change variables between its steps."""

import contextlib
from collections.abc import Iterator
from typing import override

from vicinal._caller.request.ignored_in_test import IGNORED_NOTICES
from vicinal._explore.errors import is_verdict
from vicinal._explore.setup import notice_once
from vicinal._explore.sharing.variables import NOTICE_NAME
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.node._user_code.own_variables.generators import describe_common_draws

__tracebackhide__ = is_verdict


class WatchedRun(SeededRun):
    """A run that passes its caller's changes on to the agents, and fails if shared state outlasts a crash."""

    _calls = 0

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
        with self.setup.sharing.watch_callers_variables(), super()._hosting_agents():
            yield
