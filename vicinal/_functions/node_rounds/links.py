"""What an agent knows of its links in one interval of ``run_rounds``, and how it answers. Nothing here waits.

Each link carries numbered *steps*. An agent sends its next step once it has every neighbour's last, so no
neighbour can need more than its last two. A message names its sender's terms, or their digest as a *key*:

- ``("step", key, number, is_repeat, content)``. The content None says that the function has returned.
- ``("ask", terms, number)`` asks for a step. Asking for step 0 is also the greeting.
- ``("status", terms, asker's key, time, has_left_out)`` answers an ask that no step can answer, so an agent
  that is waiting for another interval is not taken for silent. An agent that gives up sends it unasked.
- ``("done", key)`` acknowledges the last step.
- ``("offer", key, number, copies)`` answers an ask for a large step, which may only be slow. If the offer
  arrives and the step has not, ``("want", key, number, copies)`` gets one more copy.

An agent counts a link in once it has had an answer over it, which shows that it works both ways. Step 0 says
so. The function begins only when all such links have brought step 0 too, so both ends of a link agree on it,
or one of them never sends a message of the function.

A node that has no list of neighbours first broadcasts its greeting, and has a link to whomever it hears.
"""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from vicinal._functions.node_rounds.terms import Terms, parse_terms

# The range of the wait before an agent asks again, as arbitrary shares of an interval.
_MIN_RETRY_SHARE = 0.001
MAX_RETRY_SHARE = 0.02
_LARGE_STEP = 4096  # bytes; arbitrary


class Sender(Protocol):
    """The part of a node through which the links send."""

    id: Any

    def send(self, to: Any, body: object) -> None: ...

    def broadcast(self, body: object) -> None: ...


@dataclass(slots=True)
class Link:
    """What an agent knows of one neighbour in this interval.

    Attributes:
        heard_at: when it last sent something on the same terms, or None.
        has_answered: whether it has shown that it hears this agent.
        mismatch: what keeps it from taking part until somebody corrects it, as a phrase.
        departure: why it will send no further step in this interval, as a phrase.
        was_skipped: whether it has called in an interval that this agent has skipped.
        sent, arrived: the agent's last two steps, and the neighbour's unread ones, by number.
        needs_nothing: whether it has all steps of this agent, or has returned.
        copies: the number of large steps that it has been sent again.
    """

    heard_at: float | None = None
    has_answered: bool = False
    mismatch: str | None = None
    departure: str | None = None
    was_skipped: bool = False
    sent: dict[int, Any] = field(default_factory=dict)
    arrived: dict[int, Any] = field(default_factory=dict)
    needs_nothing: bool = False
    copies: int = 0

    def is_silent(self) -> bool:
        """Return whether nothing shows that the neighbour is alive."""
        return self.heard_at is None and not (self.mismatch or self.departure or self.was_skipped)


class Links:
    """An agent's links in one interval.

    Args:
        neighbours: None if they are not listed.
        turns: the quantities that the agent computes.
        clock: returns the time on which the intervals are counted.
        measure: returns the bytes of a step's content.
        idle_since: the time at which the agent's previous call ended.

    Attributes:
        all: the link to each neighbour.
        active: the links to the neighbours that take part, and have not returned.
        is_gathering: whether an unlisted member that is heard now can still take part.
        step: the number of the step that the agent is exchanging.
        retry: the seconds that it should wait for a step before it asks.
    """

    def __init__(
        self,
        sender: Sender,
        neighbours: Iterable[Any] | None,
        terms: Terms,
        *,
        turns: Sequence[str],
        clock: Callable[[], float],
        measure: Callable[[object], int],
        idle_since: float = math.inf,
    ) -> None:
        self.terms = terms
        self.clock = clock
        self.all = {j: Link() for j in neighbours or ()}
        self.active = dict(self.all)
        self.is_gathering = self._are_unlisted = neighbours is None
        self.step = 0
        self.retry = _MIN_RETRY_SHARE * terms.every
        self._sender = sender
        self._turns = turns
        self._measure = measure
        self._idle_since = idle_since
        self._header = tuple(terms)
        self._key = terms.digest()

    def leave_out(self, absent: Iterable[Any]) -> None:
        """Go on without these neighbours."""
        for j in absent:
            del self.active[j]

    def finish_step(self) -> dict[Any, Any]:
        """Return the present step of each active neighbour, and go on to the next. All must have arrived."""
        received = {j: link.arrived.pop(self.step) for j, link in self.active.items()}
        self.step += 1
        for j, content in received.items():
            if content is None:
                del self.active[j]
        return received

    # Sending

    def send_step(self, contents: Mapping[Any, object], *, are_equal: bool = False) -> None:
        """Send the present step to each active neighbour, as one broadcast if possible."""
        step = self.step
        if are_equal and contents and (self._are_unlisted or len(contents) == len(self.all)):
            self._sender.broadcast(("step", self._key, step, False, next(iter(contents.values()))))
        else:
            for j, content in contents.items():
                self._sender.send(j, ("step", self._key, step, False, content))
        for j, content in contents.items():
            sent = self.all[j].sent
            sent[step] = content
            sent.pop(step - 2, None)

    def repeat(self, j: Any, step: int) -> None:
        """Send a step again."""
        self._sender.send(j, ("step", self._key, step, True, self.all[j].sent[step]))

    def ask(self, j: Any) -> None:
        """Ask a neighbour for the present step."""
        self._sender.send(j, ("ask", self._header, self.step))

    def greet_all(self) -> None:
        """Ask whoever is there for step 0."""
        self._sender.broadcast(("ask", self._header, 0))

    def give_up(self) -> None:
        """Tell the neighbours that the agent moves on. It will answer no ask until its next call."""
        later = self.terms._replace(start=self.terms.start + len(self._turns) * self.terms.every)
        for j in self.active:
            self._sender.send(j, ("status", tuple(later), self._key, self.clock(), False))

    # Receiving

    def take(self, sender: Any, body: object) -> None:
        """Note what a message says, and answer it."""
        if (link := self.all.get(sender)) is None:
            if sender == self._sender.id:
                return
            link = self.all[sender] = Link()
            if self.is_gathering:
                self.active[sender] = link
        match body:
            case "step", int(key), int(step), bool(is_repeat), content:
                if key == self._key:
                    self._take_step(sender, link, step, content, is_repeat=is_repeat)
            case "done", int(key):
                link.needs_nothing |= key == self._key
            case "ask", header, int(step) if terms := parse_terms(header):
                self._take_ask(sender, link, terms, step)
            case "status", header, int(key), float(time), bool(has_left_out) if terms := parse_terms(header):
                if terms == self.terms:
                    self._take_answer(link, has_left_out=has_left_out)
                elif key == self._key:  # or else it answers an ask of an earlier interval
                    self._note_other_terms(link, terms, time)
            case "offer", int(key), int(step), int(copies):
                if key == self._key and step == self.step and step not in link.arrived:
                    self._sender.send(sender, ("want", key, step, copies))
            case "want", int(key), int(step), int(copies):
                if key == self._key and step in link.sent and copies == link.copies:
                    link.copies += 1  # so that the wants of earlier offers bring no further copy
                    self.repeat(sender, step)
            case _ if self.clock() >= self.terms.start:
                link.mismatch = f"sends {body!r:.100}, which is no message of run_rounds"

    def _take_ask(self, sender: Any, link: Link, terms: Terms, step: int) -> None:
        if terms == self.terms:
            link.heard_at = self.clock()
        elif terms.start >= self.terms.start:
            self._note_other_terms(link, terms, terms.start)
        elif terms._replace(start=self.terms.start) == self.terms:  # it may have lain in the inbox for long
            link.was_skipped |= terms.start > self._idle_since
        if terms != self.terms or step not in link.sent:
            has_left_out = sender not in self.active and not link.sent
            self._sender.send(sender, ("status", self._header, terms.digest(), self.clock(), has_left_out))
        elif self._measure(link.sent[step]) > _LARGE_STEP:
            self._sender.send(sender, ("offer", self._key, step, link.copies))
        else:
            self.repeat(sender, step)

    def _take_answer(self, link: Link, *, has_left_out: bool) -> None:
        link.heard_at = self.clock()
        link.has_answered = True
        link.mismatch = None
        if has_left_out:
            link.departure = "has begun without hearing this agent"

    def _take_step(self, sender: Any, link: Link, step: int, content: object, *, is_repeat: bool) -> None:
        link.heard_at = self.clock()
        if step == 0:  # a later one may be the broadcast of a node that does not list this one
            link.has_answered = True
            link.mismatch = None
        is_new = self.step <= step <= self.step + 1 and step not in link.arrived
        if is_new:
            link.arrived[step] = content
        if is_repeat:  # a needless copy shows that the agent asks too soon for this network
            retry = self.retry / 2 if is_new else self.retry * 2
            every = self.terms.every
            self.retry = min(max(retry, _MIN_RETRY_SHARE * every), MAX_RETRY_SHARE * every)
        if content is None:
            link.needs_nothing = True
            if step <= self.step or step - 1 in link.arrived:
                self._sender.send(sender, ("done", self._key))

    def _note_other_terms(self, link: Link, terms: Terms, their_time: float) -> None:
        link.mismatch = self.terms.describe_difference(terms, their_time, self.clock(), self._turns)
        if link.mismatch is None:
            link.departure = "waits for a later interval, as after a restart, a timeout or a late call"
