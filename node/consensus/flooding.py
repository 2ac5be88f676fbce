"""Set flooding: each agent learns all values, and can then compute any function of them exactly."""

import math
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from vicinal.node._values.node_order import sort_nodes
from vicinal.node.protocol import Accepts, AgentId, Heard, Say
from vicinal.node.protocol._stepping.changed_diameter import require_diameter_bound
from vicinal.node.protocol.shapes import ID, exactly, integer, many, reals, row

Numbers = tuple[float, ...]
Entry = tuple[str, int, Any]  # id, version, value
Mark = tuple[str, int]  # id, version
Snapshot = tuple[tuple[Entry, ...], tuple[tuple[str, int, tuple[Mark, ...]], ...], tuple[Mark, ...], int]


def set_flooding(
    me: AgentId,
    value: Any,
    neighbours: Sequence[AgentId],
    rounds: int | None = None,
    size: int | None = None,
    version: int = 0,
    accepts: Callable[[Any], bool] | None = None,
    resume: Snapshot | None = None,
) -> Generator[Say, Heard, dict[Any, Any]]:
    """Collect every agent's value and return them by id, in ascending order.

    When entries are merged, the highest version wins. An agent sends the entries that some neighbour has not
    acknowledged, and acknowledges the entries just received by (id, version). Messages carry state, so they
    may be lost, duplicated or reordered.

    Guarantee: all agents hold bit-identical maps after D rounds without loss, or once retransmissions have
    got through. Without loss, O(N) values cross each link in total. An agent that has lost its state sends a
    higher version of its own entry, and its neighbours then resend everything.

    In rounds mode, the protocol returns after ``rounds`` rounds. In asynchronous mode, it reports to a
    stopping rule (``counters``) whether it holds ``size`` entries, and returns when that rule decides. Every
    value is revealed to every agent, so do not use it for private data.

    Args:
        me: this agent's id.
        value: plain, immutable data of the same type at every agent.
        neighbours: the neighbours in an undirected graph.
        rounds: the diameter D, the same at every agent; None if a stopping rule decides.
        size: the number of agents N, or None if unknown.
        version: the version of this agent's value. It must increase after a restart with state loss.
        accepts: validates a received value. The default requires a tuple of as many floats as ``value``.
        resume: a snapshot, or None.
    """
    if rounds is not None:
        require_diameter_bound("set_flooding", rounds)
    if accepts is None:
        accepts = _validator_like(value)
    well_formed = _message_validator(accepts)
    if resume is None:
        table = _Table(
            {me: (version, value)}, dict.fromkeys(sort_nodes(neighbours), -1), {j: {} for j in neighbours}
        )
        acknowledgements: tuple[Mark, ...] = ()
        completed = 0
    else:
        entries, neighbour_states, acknowledgements, completed = resume
        table = _Table.unpack(entries, neighbour_states)
    while completed != rounds:
        heard = yield Say(
            (table.entries[me][0], table.list_unacknowledged(), acknowledgements),
            kind="set-flooding",
            accepts=well_formed,
            report=len(table.entries) == size,
            snapshot=(*table.pack(), acknowledgements, completed),
            survives=True,
        )
        completed += 1
        received: set[Mark] = set()
        for j, body in heard.messages.items():
            if j not in heard.gone:
                received.update(table.merge(j, *body))
        for j in heard.gone:
            table.forget_neighbour(j)
        acknowledgements = tuple(sort_nodes(received))
        if heard.decision is not None:
            break
    return {i: table.entries[i][1] for i in sort_nodes(table.entries)}


@dataclass(slots=True)
class _Table:
    """The values that an agent has collected, and what it knows about its neighbours' tables.

    Attributes:
        entries: agent -> (version, value).
        own_versions: neighbour -> the version of its own entry, which grows when it loses its state.
        acknowledged: neighbour -> agent -> the highest version that this neighbour is known to have.
    """

    entries: dict[AgentId, tuple[int, Any]]
    own_versions: dict[AgentId, int]
    acknowledged: dict[AgentId, dict[AgentId, int]]

    def pack(self) -> tuple[tuple[Any, ...], tuple[Any, ...]]:
        """Return the entries and the knowledge about neighbours as plain values."""
        entries = tuple((i, version, value) for i, (version, value) in self.entries.items())
        neighbour_states = tuple(
            (j, own_version, tuple(self.acknowledged[j].items()))
            for j, own_version in self.own_versions.items()
        )
        return entries, neighbour_states

    @classmethod
    def unpack(cls, entries: Sequence[Any], neighbour_states: Sequence[Any]) -> _Table:
        """Rebuild a table from the output of ``pack``."""
        return cls(
            {i: (version, value) for i, version, value in entries},
            {j: own_version for j, own_version, _ in neighbour_states},
            {j: dict(marks) for j, _, marks in neighbour_states},
        )

    def list_unacknowledged(self) -> tuple[tuple[AgentId, int, Any], ...]:
        """Return the entries that some neighbour may lack, in the order of their agents."""
        return tuple(
            (i, version, value)
            for i, (version, value) in sort_nodes(self.entries.items())
            if any(marks.get(i, -1) < version for marks in self.acknowledged.values())
        )

    def merge(
        self, sender: AgentId, own_version: int, entries: Sequence[Any], marks: Sequence[Mark]
    ) -> list[Mark]:
        """Merge a neighbour's message, and return the marks that acknowledge its entries."""
        if own_version != self.own_versions.get(sender):  # first contact, or the neighbour lost its state
            self.own_versions[sender] = own_version
            self.acknowledged[sender] = {}
        received = []
        for i, version, value in entries:
            if i not in self.entries or version > self.entries[i][0]:
                self.entries[i] = (version, value)
            received.append((i, version))
        acknowledged = self.acknowledged[sender]
        for i, version in (*marks, *received):
            acknowledged[i] = max(version, acknowledged.get(i, -1))
        return received

    def forget_neighbour(self, j: AgentId) -> None:
        """Stop waiting for a neighbour's acknowledgements."""
        self.own_versions.pop(j, None)
        self.acknowledged.pop(j, None)


def exact_sum(values: Mapping[AgentId, Numbers]) -> Numbers:
    """Return the correctly rounded sum of each coordinate, which is identical at every agent."""
    return tuple(math.fsum(column) for column in zip(*(values[i] for i in sort_nodes(values)), strict=True))


def _validator_like(value: Any) -> Callable[[Any], bool]:
    if type(value) is not tuple or not all(type(v) is float and math.isfinite(v) for v in value):
        raise ValueError(
            f"expected a tuple of finite floats, or a custom validator, got {value!r:.100}; "
            "for whole numbers or other data, pass accepts=lambda value: True"
        )

    return reals(len(value))


def _message_validator(accepts: Callable[[Any], bool]) -> Accepts:
    mark = ID, integer(0, 2**63 - 1)
    return row(exactly(int), many(row(*mark, accepts)), many(row(*mark)))
