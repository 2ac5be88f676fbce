"""The types of the reports that an agent sends to the runner. Only type checkers import this module."""

from collections.abc import Sequence
from typing import NotRequired, TypedDict

# How often an agent has lost an established connection, and the total seconds that it was without one.
Outages = tuple[int, float]


class MessageCounts(TypedDict):
    """The numbers of messages that an agent has sent and received."""

    sent: int
    received: int
    heard_from: dict[str, int]


class AgentCounters(MessageCounts):
    """An agent's message and restart counters, which every report includes."""

    incarnation: int
    sent_bytes: int
    sent_copies: NotRequired[int]  # only of async agents
    received_bytes: int
    resent: int
    rejected: dict[str, int]
    restarted_by: dict[str, int]
    first_round_at: float | None


class ReportedNotices(TypedDict, total=False):
    """What an agent has found wrong with its snapshots, if anything: kind -> notice."""

    snapshot_notices: dict[str, str]


class ProgressReport(AgentCounters):
    """The periodic report of a running agent."""

    state: str
    round: int
    kind: str
    free: bool
    record: dict[str, float]
    waiting_for: Sequence[str]
    stalled_by: str | None
    suspects: dict[str, str]
    absent: dict[str, str]
    not_durable: str | None
    epoch: int


class ReportedResult(TypedDict):
    """A protocol's result as plain data, and the number of agents that computed it."""

    result: object
    component_size: int | None


class FinalReport(AgentCounters, ReportedResult):
    """The report of an agent that has finished."""

    agent: str
    stranded: str | None
    rounds: int
    epoch: int
    neighbours: Sequence[str]
    absent: dict[str, str]
    replayed: int
    not_durable: str | None


class DriverProgressReport(ProgressReport, ReportedNotices):
    """The periodic report of an agent with a driver of its own, which may save snapshots."""


class DriverFinalReport(FinalReport, ReportedNotices):
    """The final report of an agent with a driver of its own, which may save snapshots."""


class ReplayReport(TypedDict):
    """How many of its logged rounds a restarted agent has replayed, and a notice about that, if any."""

    agent: str
    replayed: int
    logged: int
    notice: str | None


class ReportedOutages(TypedDict, total=False):
    """The outages that an async agent has had before its end, if there were any."""

    outages: Outages


class AsyncProgressReport(ProgressReport, ReportedOutages):
    """The periodic report of an async agent in a process."""


class AsyncFinalReport(FinalReport, ReportedOutages):
    """The final report of an async agent in a process, with its last messages and its warnings of floods."""

    recent: Sequence[tuple[float, str, str, str]]
    floods: Sequence[str]
    waits_in: NotRequired[str]  # the lines at which it was waiting when the run ended
    late: NotRequired[bool]  # whether the others began without it
