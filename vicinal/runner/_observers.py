"""Where the engines that run in this process send their record, progress and notices."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from vicinal._caller.request.notices import log_notice

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.record.recording.temporary_record import TemporaryRecord
    from vicinal.interface._run_data.record import Record
    from vicinal.node.protocol import Say
    from vicinal.topologies.faults import AnyEvent


@dataclass(frozen=True, kw_only=True)
class RunObservers:
    """Where a run reports. By default nothing is kept, and notices are logged.

    Attributes:
        record_in: the folder for the record, and for the events of async agents.
        temporary: the record whose folder that is, if the run has no directory of its own.
        may_thin: whether lockstep may omit the rounds that ``record.thin`` drops.
        inspects_messages: whether lockstep saves the costs of a user's messages, and tells of a lost one.
        watch: called with (agent, progress).
        warn: called with each notice.
        on_fault: called with each fault that strikes a protocol.
        on_round: called with the messages of each round in lockstep.
        on_record: called with the record, or a sample of it, if lockstep has merged it and still holds that.
    """

    record_in: Path | None = None
    temporary: TemporaryRecord | None = None
    may_thin: bool = False
    inspects_messages: bool = True
    watch: Callable[[str, dict[str, Any]], None] | None = None
    warn: Callable[[str], None] = log_notice
    on_fault: Callable[[AnyEvent], None] = lambda event: None
    on_round: Callable[[Mapping[str, Say]], None] = lambda says: None
    on_record: Callable[[Record], None] | None = None


NO_OBSERVERS = RunObservers()
