"""What a simulation keeps of an agent across its crashes."""

from collections import Counter, defaultdict
from collections.abc import Collection
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal._explore.sharing.crashed_files import keep_files_unchanged
from vicinal.node._async.waiting import locate_waits
from vicinal.node._driver.traffic import MessageCounters

if TYPE_CHECKING:
    from vicinal._explore.incarnation import Incarnation
    from vicinal.node.protocol._measuring.evidence import Evidence
    from vicinal.node.protocol.agent_config import AgentConfig


class Member:
    """One agent of a simulation.

    Attributes:
        incarnation: the current one, or None while it is down and after it has returned.
        starts: the number of incarnations so far.
        down_until: the time before which it cannot start.
        stored: the encoded store that the last incarnation left.
    """

    def __init__(self, config: AgentConfig) -> None:
        self.id = config.agent
        self.config = config
        self.incarnation: Incarnation | None = None
        self.starts = 0
        self.down_until = 0.0
        self.stored: dict[str, bytes] = {}
        self.unsaved: list[str] = []
        self._lost_change: str | None = None
        self._draft: str | None = None
        self._calls = (0, 0, 0)
        self._requested = self._answered = frozenset[str]()
        self._infinity_notes: dict[str, bool] = {}
        self._measurements: dict[str, float] = {}
        self._first_measurements: dict[str, float] = {}
        self._first_estimate: list[float] = []
        self._traffic = MessageCounters(defaultdict(int))
        self._dropped: dict[str, int] = {}

    @property
    def measurements(self) -> dict[str, float]:
        """The latest values that the current incarnation has recorded, or else the last one."""
        return self._measurements if self.incarnation is None else self.incarnation.port.measurements

    @property
    def first_measurements(self) -> dict[str, float]:
        """The ``Port.first_measurements`` of the first incarnation that has any."""
        if self._first_measurements or self.incarnation is None:
            return self._first_measurements
        return self.incarnation.port.first_measurements

    @property
    def first_estimate(self) -> list[float]:
        """The ``Port.first_estimate`` of the first incarnation."""
        if self._first_estimate or self.incarnation is None:
            return self._first_estimate
        return self.incarnation.port.first_estimate

    def count_traffic(self) -> MessageCounters:
        """Return the messages that all incarnations have sent and received."""
        total = MessageCounters()
        total.add(self._traffic)
        if self.incarnation is not None:
            total.add(self.incarnation.port.traffic)
        return total

    def count_dropped(self) -> dict[str, int]:
        """Return the number of messages that all incarnations have refused, by reason."""
        if self.incarnation is None or not self.incarnation.port.dropped:
            return dict(self._dropped)
        return dict(Counter(self._dropped) + Counter(self.incarnation.port.dropped))

    def find_unretrieved_exception(self) -> tuple[float, BaseException] | None:
        """Return the time and exception of a background task that has failed unnoticed, if there is one."""
        return None if self.incarnation is None else self.incarnation.loop.find_unretrieved_exception()

    def find_held_exception(self) -> tuple[float, BaseException] | None:
        """Return the time and exception of a task whose ``TaskGroup`` still waits for a cancellation."""
        return None if self.incarnation is None else self.incarnation.loop.find_held_exception()

    def find_lost_change(self) -> str | None:
        """Describe a changed copy from the store that any incarnation has discarded, if there is one."""
        if self._lost_change or self.incarnation is None:
            return self._lost_change
        return self._draft or self.incarnation.port.find_lost_change()  # a restart has lost the draft

    def find_draft(self) -> str | None:
        """Describe a changed copy that the last incarnation has discarded without missing it."""
        return self._draft if self.incarnation is None else self.incarnation.port.find_draft()

    def collect_infinity_notes(self) -> dict[str, bool]:
        """Return ``Port.infinity_notes`` for all incarnations together."""
        return self._infinity_notes | (self.incarnation.port.infinity_notes if self.incarnation else {})

    def count_calls(self) -> tuple[int, int, int]:
        """Return the calls of all incarnations, those with a reply, and those that never ended."""
        made, answered, waiting = self._calls
        if self.incarnation is None:
            return made, answered, waiting
        port = self.incarnation.port
        return made + port.calls_made, answered + port.calls_answered, waiting + len(port.calls)

    def list_request_kinds(self) -> tuple[frozenset[str], frozenset[str]]:
        """Return ``Port.requested`` and ``Port.answered`` for all incarnations together."""
        if self.incarnation is None:
            return self._requested, self._answered
        port = self.incarnation.port
        return self._requested | port.requested, self._answered | port.answered

    def locate_wait(self) -> str | None:
        """Return the lines at which the agent's tasks wait, or None if it is down or has returned."""
        if self.incarnation is None or self.incarnation.task is None:
            return None
        return locate_waits(self.incarnation.task.get_coro(), self.incarnation.loop.list_coroutines())

    def crash(self) -> None:
        """Do as ``stop``, but let the agent save no file while it unwinds."""
        if self.incarnation is not None:
            with keep_files_unchanged(self.incarnation.loop):
                self.stop()

    def stop(self) -> None:
        """End the current incarnation, if any, and keep its store, measurements and counts."""
        if (incarnation := self.incarnation) is not None:
            self._traffic.add(incarnation.port.traffic)
            if incarnation.port.dropped:
                self._dropped = self.count_dropped()
                incarnation.port.report_unparsed()
            self._first_measurements = self.first_measurements
            self._first_estimate = self.first_estimate
            self._lost_change = self.find_lost_change()
            self._draft = self.find_draft()
            self.unsaved += incarnation.port.list_unsaved()
            self._calls = self.count_calls()
            if incarnation.port.requested:
                self._requested, self._answered = self.list_request_kinds()
            self._infinity_notes |= incarnation.port.infinity_notes
            self.incarnation = None
            incarnation.close()
            self.stored = incarnation.port.stored
            self._measurements = incarnation.port.measurements


def count_replies(members: Collection[Member], evidence: Evidence, *, are_required: bool) -> None:
    """Count the replies to calls, in all and for each kind of request. A caller that hangs tests nothing."""
    made, replies, waiting = map(sum, zip(*(member.count_calls() for member in members), strict=True))
    if made:
        gap = "no node.call got a reply; answer with node.reply(message, ...)"
        if are_required and waiting:
            evidence.require("replies", gap, replies)
        else:
            evidence.count(gap, replies)
        if not replies:
            return
    for member in members:
        requested, answered = member.list_request_kinds()
        for kind in sorted(requested):
            text = (
                f"agents received calls of {kind}, but answered none, so the callers never went on; answer "
                "with node.reply(message, ...), since node.send does not end a call"
            )
            evidence.count_for_advice(Notice("unanswered-calls", text), kind in answered)
