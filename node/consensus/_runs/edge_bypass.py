"""Continue asynchronous consensus without edges that have gone silent, if the graph stays connected.

An agent that misses a neighbour floods a request, and the neighbour floods a reply. A reply that arrives over
other edges in use proves that the silent edge is no bridge. The agent then proposes a new *view*, a numbered
set of bypassed edges. The largest view wins, and agents restart from their inputs on adopting it, so mass
that was lost on the edge does not bias the result. Every view is connected: a false suspicion costs only
time, and a partition is waited for. The graph must be undirected.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal.node.consensus._primitives.result import ConsensusAgentResult
from vicinal.node.protocol import Heard, Say
from vicinal.node.protocol._stepping.declarations import ResultWithBypassedEdges
from vicinal.node.protocol.plain_data import to_plain_data
from vicinal.node.protocol.shapes import COUNT, FLAG, ID, TEXT, many, optional, reals, row

if TYPE_CHECKING:
    from vicinal.node.protocol import AgentConfig, AgentId, Protocol

Edge = tuple[str, str]
type BypassView = tuple[int, tuple[Edge, ...]]

# An agent suspects that an edge is broken after this many of its own steps (ticks) without a message. The
# timeout grows by this amount whenever the set of bypassed edges changes, so an edge that is merely slow
# eventually stops being suspected.
SILENT_TICKS_LIMIT = 40
_VIEW = row(COUNT, many(row(ID, ID)))
# A probe tests whether a silent neighbour can be reached by another path. Its fields are (probing agent,
# silent neighbour, whether this is the reply).
_PROBES = many(row(ID, ID, FLAG))
_SHARED_RESULT_FIELDS = ("value", "agents", "diameter", "exact", "satisfied", "stopped", "stalled")


@dataclass(frozen=True, slots=True)
class BypassResult(ConsensusAgentResult, ResultWithBypassedEdges):
    """A consensus result that was computed without the edges that went silent. ``diameter`` is that of the
    remaining graph.
    """

    bypassed: tuple[Edge, ...] = ()
    ignored_relays: bool = False


class EdgeMonitor:
    """One agent's record of which edges have stopped delivering messages, and which of them are bypassed."""

    def __init__(self, config: AgentConfig, state: Any) -> None:
        self._me, self._neighbours = config.agent, config.in_neighbours
        self.tick: int
        self.view: BypassView
        self.tick, self.view, probes, latest_ticks = state or (0, (0, ()), (), ())
        # When an edge goes silent, an agent floods a probe to reach its neighbour by another path. This maps
        # each probe or reply to the local step at which it arrived.
        self.probes = dict(probes)
        # Used to detect silent edges. Maps each neighbour to (its latest step number, the local step at which
        # that number arrived).
        self._latest_ticks = dict.fromkeys(self._neighbours, (-1, 0)) | dict(latest_ticks)

    def pack(self) -> tuple[object, ...]:
        """Return the state as plain values."""
        return self.tick, self.view, tuple(self.probes.items()), tuple(self._latest_ticks.items())

    def usable_neighbours(self) -> tuple[AgentId, ...]:
        """Return the neighbours whose edges to this agent are not currently bypassed."""
        return tuple(j for j in self._neighbours if self._edge(j) not in self.view[1])

    def is_silent(self, j: AgentId) -> bool:
        """Return whether a neighbour has sent nothing new for too long."""
        return self._is_old(self._latest_ticks[j][1])

    def update(
        self,
        messages: Mapping[AgentId, tuple[int, BypassView, tuple[tuple[str, str, bool], ...], object, object]],
    ) -> None:
        """Process one tick's messages, and adopt or propose a new set of bypassed edges if needed."""
        self.tick += 1
        me = self._me
        used = self.usable_neighbours()
        number, edges = self.view
        views = [self.view]
        for j, (tick, view, probes, _, _) in messages.items():
            if tick != self._latest_ticks[j][0]:
                self._latest_ticks[j] = (tick, self.tick)
            views.append(view)
            for probe in probes if view == self.view and j in used else ():
                if probe != (me, j, True):
                    self.probes.setdefault(probe, self.tick)
        for j in self._neighbours:
            if (j, me, False) in self.probes:
                self.probes.setdefault((j, me, True), self.tick)
            if j in used and self.is_silent(j):
                self.probes.setdefault((me, j, False), self.tick)
                if (me, j, True) in self.probes:
                    views.append((number + 1, tuple(sorted((*edges, self._edge(j))))))
            elif j not in used and not self.is_silent(j) and any(map(self._is_old, self.probes.values())):
                # This bypassed edge works again. Restore it, since it may be the only way around another
                # silent edge.
                views.append((number + 1, tuple(edge for edge in edges if edge != self._edge(j))))
        if max(views) != self.view:
            self.view, self.probes = max(views), {}

    def _is_old(self, tick: int) -> bool:
        return self.tick - tick > SILENT_TICKS_LIMIT * (1 + self.view[0])

    def _edge(self, j: AgentId) -> Edge:
        return min(self._me, j), max(self._me, j)


def run_bypassing_silent_edges(
    start: Callable[[AgentConfig, Any], Protocol], config: AgentConfig, resume: Any
) -> Protocol:
    """Run the consensus protocol that ``start`` creates, leaving out edges that have gone silent. Restart it
    whenever the set of omitted edges (the view) changes.

    An agent's last message carries its result. A neighbour adopts it if it cannot finish by itself, because
    an edge was cut or the view changed during the last rounds.
    """
    monitor = EdgeMonitor(config, resume and resume[-1])
    final = optional(
        row(reals(len(config.private["value"])), COUNT, COUNT, FLAG, FLAG, optional(COUNT), optional(TEXT))
    )
    envelope = row(COUNT, _VIEW, _PROBES, final, lambda body: True)

    state = resume and resume[:-1]
    result = None
    while result is None:
        attempt = _Attempt(monitor.view, monitor.usable_neighbours(), envelope)
        view = attempt.view
        protocol = start(
            replace(config, in_neighbours=attempt.neighbours, out_neighbours=attempt.neighbours), state
        )
        say = next(protocol)
        state = None
        while result is None and view == monitor.view:
            heard = yield replace(
                say,
                body=(monitor.tick, view, tuple(monitor.probes), None, say.body),
                accepts=partial(attempt.accepts, say),
                snapshot=say.snapshot and (*say.snapshot, monitor.pack()),
            )
            try:
                say = protocol.send(attempt.unwrap_usable_messages(say, heard))
            except StopIteration as end:
                result = end.value
                break
            monitor.update(heard.messages)
            if adopted := _adopt_result(monitor, heard, config.rules["primitive"]):
                result, view = adopted
                say = Say(kind=say.kind)
    shared = tuple(getattr(result, name) for name in _SHARED_RESULT_FIELDS)
    yield Say((monitor.tick + 1, view, (), shared, say.body), to=say.to, kind=say.kind, accepts=envelope)
    return BypassResult(**to_plain_data(result), bypassed=view[1]) if view[1] else result


@dataclass(frozen=True, slots=True)
class _Attempt:
    """One run of the consensus protocol, under one set of bypassed edges.

    A message is an envelope (tick, view, probes, result or None, the consensus protocol's body).

    Attributes:
        neighbours: those whose edges are in use.
        is_envelope: the validator of envelopes.
    """

    view: BypassView
    neighbours: tuple[AgentId, ...]
    is_envelope: Callable[[Any], bool]

    def accepts(self, say: Say, envelope: Any, src: AgentId) -> bool:
        """Return whether an envelope is valid, and so is its body if this attempt would use it."""
        if not self.is_envelope(envelope):
            return False
        if src not in self.neighbours or not self._has_body_of_this_view(envelope):
            return True
        return say.accepts is None or say.accepts(envelope[4], src)

    def unwrap_usable_messages(self, say: Say, heard: Heard) -> Heard:
        """Return what the consensus protocol receives in answer to ``say``."""
        bodies = {j: heard.messages[j][4] for j in self.neighbours if self._is_usable(say, heard, j)}
        return Heard(bodies, {j: body for j, body in heard.direct.items() if j in bodies})

    def _is_usable(self, say: Say, heard: Heard, j: AgentId) -> bool:
        envelope = heard.messages.get(j)
        if envelope is None or not self._has_body_of_this_view(envelope):
            return False
        if self.view[0] == 0:
            return True
        # The message may have arrived under an earlier view, in which it was ignored and not validated.
        if not self.accepts(say, envelope, j):
            return False
        direct = heard.direct.get(j)
        return direct is None or say.accepts_direct is None or say.accepts_direct(direct, j)

    def _has_body_of_this_view(self, envelope: Any) -> bool:
        return envelope[1] == self.view and envelope[4] is not None


def _adopt_result(
    monitor: EdgeMonitor, heard: Heard, primitive: str
) -> tuple[ConsensusAgentResult, BypassView] | None:
    """Return the result and the view of a finished neighbour, if this agent cannot finish by itself."""
    adopted = None
    for j, (_, view, _, shared, body) in heard.messages.items():
        if shared is None:
            continue
        fields = dict(zip(_SHARED_RESULT_FIELDS, shared, strict=True))
        # If the stopping rule ended a neighbour's run and that neighbour is now silent, this agent cannot
        # proceed. If the neighbour merely reached max_rounds, this agent can go on until it does so too.
        is_blocked = fields["stopped"] is not None and monitor.is_silent(j)
        if is_blocked or body is None or view != monitor.view:
            adopted = ConsensusAgentResult(primitive, rounds=monitor.tick, **fields), view
    return adopted
