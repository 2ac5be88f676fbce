"""The point of a run at which a failure arose, and the events that belong to the operations of its report."""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from vicinal.node._async.history import describe_call

if TYPE_CHECKING:
    from vicinal.node._async.history import Operation

_OPERATION_ROWS = 100  # for all operations together; arbitrary

# The fields of a TraceEvent, and the time of sending. A message stays encoded, because few are ever shown.
Entry = tuple[float, str, str | None, str | None, bytes | str, float | None]


class Moment(NamedTuple):
    """A point of a run: its time, and the number of events before it."""

    time: float
    position: int


class Span(NamedTuple):
    """An operation of an agent, with the ``Operation.called`` and ``returned`` that give its two ends.

    An open operation has no result, and ends where its agent calls the next one on that channel, if any.
    """

    agent: str
    call: str
    result: str | None
    begins: float
    ends: float


class Cause(NamedTuple):
    """The step that has failed, the exception of a background task, or the return of an impossible operation.

    Attributes:
        operations: those that the report names.
    """

    time: float
    agent: str
    text: str
    operations: Sequence[Span] = ()


def find_span(operation: Operation, agent: str, history: Sequence[Operation]) -> Span:
    """Return the span of an operation of the agent with this id."""
    call = describe_call(operation)
    if operation.returned is not None:
        return Span(agent, call, f"{operation.result!r:.60}", operation.called, operation.returned)
    own = (op for op in history if op.agent == operation.agent and op.channel == operation.channel)
    later = (op.called for op in own if op.called > operation.called)
    return Span(agent, call, None, operation.called, next(later, math.inf))


def select_operation_events(
    cause: Cause, entries: Mapping[int, Entry], moments: Mapping[float, Moment]
) -> set[int]:
    """Return the numbers of the entries that must have rows of their own, to show the cause's operations.

    These are the messages of their own agents, or the first and last of those if not all fit.
    """
    own: list[list[int]] = []
    for span in cause.operations:
        numbers = _list_events_between(moments[span.begins], moments[min(span.ends, cause.time)], entries)
        own.append([number for number in numbers if span.agent in entries[number][2:4]])
    if len(selection := set().union(*own)) <= _OPERATION_ROWS:
        return selection
    half = max(1, _OPERATION_ROWS // (2 * len(own)))
    return {number for numbers in own for number in numbers[:half] + numbers[-half:]}


def _list_events_between(begin: Moment, end: Moment, entries: Mapping[int, Entry]) -> list[int]:
    """Return the numbers of the events between two moments, and of the messages that were sent then."""
    return [
        number
        for number, (_, _, _, _, _, sent) in entries.items()
        if begin.position <= number < end.position or (sent is not None and begin.time <= sent < end.time)
    ]
