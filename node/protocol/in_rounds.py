"""An adapter that lets a round-based protocol run among asynchronous agents, by numbering its messages and
waiting for every neighbour's.

``together`` combines two protocols in the same messages. ``in_rounds`` gives one of them its own rounds when
the driver provides none, so that a round-based stopping rule can end an asynchronous run.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from vicinal.node._values.node_order import sort_nodes
from vicinal.node.protocol import Accepts, Heard, Say

if TYPE_CHECKING:
    from vicinal.node.protocol import Factory, Protocol
    from vicinal.node.protocol.agent_config import AgentId

Snapshot = tuple[int, Any, Any, Any, tuple[str, ...]]
_KIND_PREFIX = "rounds("


def newest[T](old: T, new: T) -> T:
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
    round_, previous_body, inner_state, report, absent = (
        (0, None, None, None, ()) if resume is None else resume
    )
    peers = _Peers(neighbours, neighbours if listeners is None else listeners, absent)
    generator = protocol(inner_state)
    gone_this_round: tuple[AgentId, ...] = ()
    try:
        say = next(generator)
        while True:
            if say.to:
                raise ValueError(f"{say.kind!r} sends a private message; in_rounds supports only broadcasts")
            accepts = _round_validator(round_, say.accepts)
            snapshot = (round_, previous_body, say.snapshot, report, peers.absent)
            heard = yield Say(
                (round_, say.body, previous_body),
                to=dict.fromkeys(peers.only_senders, round_),
                kind=f"{_KIND_PREFIX}{say.kind})",
                accepts=accepts,
                accepts_direct=_is_round_number,
                report=say.report,
                record=say.record,
                snapshot=None if say.snapshot is None else snapshot,
                survives=say.survives,
            )
            if heard.gone:
                gone_this_round = tuple(sort_nodes({*gone_this_round, *heard.gone}))
                peers.stop_awaiting(heard.gone)
            if heard.report is not None:
                report = heard.report if report is None else fold(report, heard.report)
            bodies = peers.collect_round(round_, heard, accepts)
            if bodies is None:
                continue
            previous_body = say.body
            try:
                say = generator.send(
                    Heard(bodies, {}, gone_this_round, report=report, decision=heard.decision)
                )
            except StopIteration as stop:
                return stop.value
            round_ += 1
            report = None
            gone_this_round = ()
    finally:
        generator.close()


def needs_every_message(kind: str) -> bool:
    """Return whether messages of this kind contain those of ``in_rounds``, which awaits all neighbours."""
    return _KIND_PREFIX in kind


class _Peers:
    """The neighbours that must reach a round before an agent may leave it.

    Attributes:
        absent: the neighbours that have been declared gone, ascending.
        only_senders: the in-neighbours that do not receive the agent's broadcasts. They get its round number
            as a direct message.
    """

    def __init__(
        self, senders: Sequence[AgentId], listeners: Sequence[AgentId], absent: tuple[AgentId, ...]
    ) -> None:
        self.absent = absent
        self.only_senders = sort_nodes(set(senders) - set(listeners))
        self._senders = sort_nodes(set(senders) - set(absent))
        self._only_listeners = sort_nodes(set(listeners) - set(senders) - set(absent))

    def stop_awaiting(self, gone: Sequence[AgentId]) -> None:
        """Go on without these neighbours."""
        self.absent = tuple(sort_nodes({*self.absent, *gone}))
        self._senders = [j for j in self._senders if j not in gone]
        self._only_listeners = [j for j in self._only_listeners if j not in gone]

    def collect_round(self, round_: int, heard: Heard, accepts: Accepts) -> dict[AgentId, Any] | None:
        """Return each in-neighbour's body of a round, or None until every neighbour has reached it."""
        # Validate the stored messages again. If a neighbour was one round ahead, its message for this round
        # arrived before this agent had the validator for it.
        reached = {j: body for j, body in heard.messages.items() if body[0] >= round_ and accepts(body, j)}
        if any(j not in reached for j in self._senders):
            return None
        if any(heard.direct.get(j, -1) < round_ for j in self._only_listeners):
            return None
        return {j: reached[j][1 if reached[j][0] == round_ else 2] for j in self._senders}


def _is_round_number(message: object, src: AgentId) -> bool:
    return type(message) is int and message >= 0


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
