"""Set flooding: each agent learns all values, and can then compute any function of them exactly."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from vicinal.node.protocol import Accepts, AgentId, Heard, Say
from vicinal.node.protocol.shapes import ID, exactly, integer, many, reals, row

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Mapping, Sequence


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
) -> Generator[Say, Heard, dict[AgentId, Any]]:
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
    if accepts is None:
        accepts = _validator_like(value)
    well_formed = _message_validator(accepts)
    if resume is None:
        held: dict[AgentId, tuple[int, Any]] = {me: (version, value)}
        lives = dict.fromkeys(sorted(neighbours), -1)
        theirs: dict[AgentId, dict[AgentId, int]] = {j: {} for j in lives}
        echo: tuple[Mark, ...] = ()
        past = 0
    else:
        entries, known, echo, past = resume
        held = {i: (v, given) for i, v, given in entries}
        lives = {j: life for j, life, _ in known}
        theirs = {j: dict(marks) for j, _, marks in known}
    while past != rounds:
        heard = yield Say(
            (
                held[me][0],
                tuple(
                    (i, v, given)
                    for i, (v, given) in sorted(held.items())
                    if any(marks.get(i, -1) < v for marks in theirs.values())
                ),
                echo,
            ),
            kind="set-flooding",
            accepts=well_formed,
            report=len(held) == size,
            snapshot=(
                tuple((i, v, given) for i, (v, given) in held.items()),
                tuple((j, lives[j], tuple(theirs[j].items())) for j in lives),
                echo,
                past,
            ),
            survives=True,
        )
        past += 1
        said: set[Mark] = set()
        for j, (life, entries, marks) in heard.said.items():
            if j in heard.gone:
                continue
            if life != lives.get(j):  # first contact, or the neighbour restarted and lost its state
                lives[j], theirs[j] = life, {}
            for i, v, given in entries:
                if i not in held or v > held[i][0]:
                    held[i] = (v, given)
                said.add((i, v))
            for i, v in (*marks, *((i, v) for i, v, _ in entries)):
                theirs[j][i] = max(v, theirs[j].get(i, -1))
        for j in heard.gone:
            lives.pop(j, None)
            theirs.pop(j, None)
        echo = tuple(sorted(said))
        if heard.verdict is not None:
            break
    return {i: held[i][1] for i in sorted(held)}


def exact_sum(values: Mapping[AgentId, Numbers]) -> Numbers:
    """Return the correctly rounded sum of each coordinate, which is identical at every agent."""
    return tuple(math.fsum(column) for column in zip(*(values[i] for i in sorted(values)), strict=True))


def _validator_like(value: Any) -> Callable[[Any], bool]:
    if type(value) is not tuple or not all(type(v) is float and math.isfinite(v) for v in value):
        raise ValueError(f"expected a tuple of finite floats, or a custom validator, got {value!r:.100}")

    return reals(len(value))


def _message_validator(accepts: Callable[[Any], bool]) -> Accepts:
    mark = ID, integer(0, 2**63 - 1)
    return row(exactly(int), many(row(*mark, accepts)), many(row(*mark)))
