"""An adapter that lets a round-based protocol run among asynchronous agents, by numbering its messages and
waiting for every neighbour's.

``together`` combines two protocols in the same messages. ``in_rounds`` gives one of them its own rounds when
the driver provides none, so that a round-based stopping rule can end an asynchronous run.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

from vicinal.node.protocol import Accepts, Heard, Say

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from vicinal.node.protocol import Factory, Protocol
    from vicinal.node.protocol.agent_config import AgentId

T = TypeVar("T")
Snapshot = tuple[int, Any, Any, Any, tuple[str, ...]]


def newest(old: T, new: T) -> T:
    """Return the newer of two estimates. An asynchronous agent may produce several estimates during one round
    of the ``windows`` stopping rule, which uses only the latest.
    """
    return new


def throughout(old: object, new: object) -> bool:
    """Return whether both convergence flags, ``old`` and ``new``, are set. An asynchronous agent may take
    several steps during one round of the ``counters`` stopping rule. It counts as converged in that round
    only if it had converged at every step.
    """
    return bool(old) and bool(new)


def in_rounds(
    protocol: Factory,
    neighbours: Sequence[AgentId],
    fold: Callable[[Any, Any], Any] = newest,
    resume: Snapshot | None = None,
    listeners: Sequence[AgentId] | None = None,
) -> Protocol:
    """Run a round-based protocol in asynchronous mode, where messages may be lost, duplicated or reordered.

    At every tick the agent sends (k, body of round k, body of round k-1). It advances to round k+1 once the
    newest message of *every* neighbour has reached round k. Neighbours are thus never more than one round
    apart, so only the newest message is needed, and a neighbour's round k+1 acknowledges round k. On a
    one-way edge the receiver acknowledges by sending its round number as a direct message.

    The inner protocol eventually receives exactly the messages that it would receive in rounds mode. Reports
    that the main protocol makes between two rounds are combined by ``fold``. Bodies must be broadcasts, and
    should be small because each is sent twice. The synchroniser's state must not be lost; it offers a
    snapshot whenever the inner protocol does.

    Args:
        protocol: factory of the round-based protocol.
        neighbours: the in-neighbours. A neighbour that is declared gone is no longer awaited.
        fold: (combined reports, next report) -> combined reports. Not called for a round's first report.
        resume: a snapshot, or None.
        listeners: the out-neighbours; by default the same as ``neighbours``.
    Raises:
        ValueError: if the protocol sends a direct message.
    """
    absent: tuple[AgentId, ...]
    if resume is None:
        round_, before, inner, report, absent = 0, None, None, None, ()
    else:
        round_, before, inner, report, absent = resume
    hears, heard_by = set(neighbours), set(neighbours if listeners is None else listeners)
    peers = [j for j in sorted(hears) if j not in absent]
    unheard = [j for j in sorted(heard_by - hears) if j not in absent]
    deaf = sorted(hears - heard_by)
    generator = protocol(inner)
    lost: tuple[AgentId, ...] = ()
    try:
        say = next(generator)
        while True:
            if say.to:
                raise ValueError(f"{say.kind!r} sends a private message; in_rounds supports only broadcasts")
            heard = yield Say(
                (round_, say.body, before),
                to=dict.fromkeys(deaf, round_),
                kind=f"rounds({say.kind})",
                accepts=_round_validator(round_, say.accepts),
                accepts_told=_is_round_number,
                report=say.report,
                record=say.record,
                snapshot=None if say.snapshot is None else (round_, before, say.snapshot, report, absent),
                survives=say.survives,
            )
            if heard.gone:
                lost = tuple(sorted({*lost, *heard.gone}))
                absent = tuple(sorted({*absent, *heard.gone}))
                peers = [j for j in peers if j not in heard.gone]
                unheard = [j for j in unheard if j not in heard.gone]
            if heard.report is not None:
                report = heard.report if report is None else fold(report, heard.report)
            # Validate the stored messages again. If a neighbour was one round ahead, its message for this
            # round arrived before this agent had the validator for it.
            readable = _round_validator(round_, say.accepts)
            bodies = {j: body for j, body in heard.said.items() if body[0] >= round_ and readable(body, j)}
            if not all(j in bodies for j in peers):
                continue
            if not all(heard.told.get(j, -1) >= round_ for j in unheard):
                continue
            said = {j: bodies[j][1 if bodies[j][0] == round_ else 2] for j in peers}
            try:
                following = generator.send(Heard(said, {}, lost, report=report, verdict=heard.verdict))
            except StopIteration as stop:
                return stop.value
            round_, before, say, report, lost = round_ + 1, say.body, following, None, ()
    finally:
        generator.close()


def _is_round_number(told: object, src: AgentId) -> bool:
    return type(told) is int and told >= 0


def _round_validator(round_: int, inner: Accepts | None) -> Accepts:
    def accepts(body: object, src: AgentId) -> bool:
        if type(body) is not tuple or len(body) != 3 or type(body[0]) is not int:
            return False
        match body[0] - round_:
            case 0:
                return inner is None or inner(body[1], src)
            case 1:
                return inner is None or inner(body[2], src)
            case ahead:
                # Accept messages of past rounds, which are then ignored. No neighbour can be two or more
                # rounds ahead.
                return ahead < 0

    return accepts
