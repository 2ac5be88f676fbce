"""Exchange messages in steps with a node's neighbours, for one interval of ``run_rounds``.

Each link carries numbered *steps*. An agent sends its next step once it has every neighbour's last, so no
neighbour can need more than its last two. A message names its sender's terms, or their digest as a *key*:

- ``("step", key, number, is_repeat, content)``. The content None says that the function has returned.
- ``("ask", terms, number)`` asks for a step. Asking for step 0 is also the greeting.
- ``("status", terms, asker's key, time, has_left_out)`` answers an ask that no step can answer, so an agent
  that is waiting for another interval is not taken for silent.
- ``("done", key)`` acknowledges the last step.

An agent counts a link in once it has had an answer over it, which shows that it works both ways. Step 0 says
so. The function begins only when all such links have brought step 0 too, so both ends of a link agree on it,
or one of them never sends a message of the function.
"""

import asyncio
import contextlib
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._functions.interval_terms import Terms, parse_terms

if TYPE_CHECKING:
    from vicinal.node._async.node import Node

# These shares of an interval are arbitrary.
WORKING_SHARE = 0.9  # in the rest, an agent that has run out of time can call again
_LINGER_SHARE = 0.05  # the longest that an agent with a result repeats its last step
_MIN_RETRY_SHARE = 0.001  # the range of the wait before an agent asks again
_MAX_RETRY_SHARE = 0.02
_MIN_GREETINGS = 10  # that a neighbour gets within `patience`; arbitrary
_MIN_WAIT = 1e-4  # seconds; a shorter wait might not move a clock that counts from 1970
_MAX_NAMED = 5  # neighbours in one error


@dataclass(slots=True)
class _Link:
    """What an agent knows of one neighbour in this interval.

    Attributes:
        heard_at: when it last sent something on the same terms, or None.
        has_answered: whether that was ever more than an ask.
        obstacle: why it does not take part although it is not silent, as a phrase.
        is_mismatched: whether that obstacle will stay until somebody corrects it.
        sent, arrived: the agent's last two steps, and the neighbour's unread ones, by number.
        needs_nothing: whether it has all steps of this agent, or has returned.
    """

    heard_at: float | None = None
    has_answered: bool = False
    obstacle: str | None = None
    is_mismatched: bool = False
    sent: dict[int, Any] = field(default_factory=dict)
    arrived: dict[int, Any] = field(default_factory=dict)
    needs_nothing: bool = False


class IntervalLinks:
    """An agent's links in one interval. Await the methods in their order, and ``exchange`` in each round.

    Attributes:
        active: the links to the neighbours that take part, and have not returned.
    """

    def __init__(self, node: Node, terms: Terms, turns: Sequence[str]) -> None:
        self._node = node
        self._terms = terms
        self._turns = turns
        self._header = tuple(terms)
        self._key = terms.digest()
        self._deadline = terms.start + WORKING_SHARE * terms.every
        self._links = {j: _Link() for j in node.neighbours}
        self.active = dict(self._links)
        self._step = 0
        self._retry = _MIN_RETRY_SHARE * terms.every
        self._max_retry = _MAX_RETRY_SHARE * terms.every

    async def wait_for_start(self) -> None:
        """Answer the neighbours until the interval begins."""
        while (seconds := self._terms.start - self._node.time()) > 0:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(max(seconds, _MIN_WAIT)):
                    async for sender, body in self._node:
                        self._take(sender, body)

    async def call_roll(self, patience: float | None) -> None:
        """Agree with the neighbours on who takes part, or raise ``TimeoutError``."""
        for j in self._links:
            self._ask(j)
        absent = await self._wait(lambda link: link.has_answered, self._ask, patience or math.inf)
        for j, link in absent.items():
            if link.is_mismatched:
                self._warn(j, link)
        hears_somebody = any(link.obstacle or link.heard_at is not None for link in absent.values())
        if (hears_somebody and len(absent) == len(self._links)) or self._node.time() >= self._deadline:
            raise self._explain_timeout(absent)
        self.active = {j: link for j, link in self._links.items() if j not in absent}
        await self.exchange(dict.fromkeys(self.active, "ready"))

    async def exchange(self, contents: Mapping[Any, object], *, are_equal: bool = False) -> dict[Any, Any]:
        """Send a step to each active neighbour, and return that of each. None says that it has returned.

        Raises:
            TimeoutError: at the end of the working time.
        """
        step = self._step
        self._send_step(contents, are_equal=are_equal)
        if not self.active:
            await asyncio.sleep(0)  # the other tasks must not starve
        missing = await self._wait(lambda link: step in link.arrived, self._ask)
        if missing or self._node.time() >= self._deadline:
            raise self._explain_timeout(missing)
        self._step += 1
        received = {j: link.arrived.pop(step) for j, link in self.active.items()}
        for j, content in received.items():
            if content is None:
                del self.active[j]
        return received

    async def leave(self) -> None:
        """Tell the neighbours that the function has returned, and briefly stay for what they may need."""
        self._send_step(dict.fromkeys(self.active), are_equal=True)
        await self._wait(
            lambda link: link.needs_nothing,
            lambda j: self._repeat(j, self._step),
            _LINGER_SHARE * self._terms.every,
        )

    # Sending

    def _send_step(self, contents: Mapping[Any, object], *, are_equal: bool) -> None:
        step = self._step
        if are_equal and contents and len(contents) == len(self._links):
            self._node.broadcast(("step", self._key, step, False, next(iter(contents.values()))))
        else:
            for j, content in contents.items():
                self._node.send(j, ("step", self._key, step, False, content))
        for j, content in contents.items():
            sent = self._links[j].sent
            sent[step] = content
            sent.pop(step - 2, None)

    def _repeat(self, j: Any, step: int) -> None:
        self._node.send(j, ("step", self._key, step, True, self._links[j].sent[step]))

    def _ask(self, j: Any) -> None:
        self._node.send(j, ("ask", self._header, self._step))

    def _send_status(self, j: Any, their_terms: Terms) -> None:
        has_left_out = j not in self.active and not self._links[j].sent
        self._node.send(j, ("status", self._header, their_terms.digest(), self._node.time(), has_left_out))

    # Receiving

    async def _wait(
        self, is_ready: Callable[[_Link], bool], remind: Callable[[Any], None], limit: float = math.inf
    ) -> dict[Any, _Link]:
        """Receive until all active links are ready, and return those that are not when the time is up.

        Args:
            remind: called now and then for each neighbour that is not ready.
            limit: the most seconds to listen. A pause of this process does not count, because the
                neighbours' messages have then not been read.
        """
        missing = {j: link for j, link in self.active.items() if not is_ready(link)}
        max_retry = min(self._max_retry, limit / _MIN_GREETINGS)
        retry = self._retry
        while missing and (left := min(limit, self._deadline - self._node.time())) > 0:
            seconds = max(min(retry, max_retry, left), _MIN_WAIT)
            try:
                async with asyncio.timeout(seconds):
                    while missing:
                        sender, body = await self._node.receive()
                        self._take(sender, body)
                        if sender in missing and is_ready(missing[sender]):
                            del missing[sender]
            except TimeoutError:
                limit -= seconds
                retry = 1.5 * seconds
                for j in missing:
                    remind(j)
        return missing

    def _take(self, sender: Any, body: object) -> None:
        if (link := self._links.get(sender)) is None:  # the agent's message to itself
            return
        match body:
            case "step", int(key), int(step), bool(is_repeat), content:
                if key == self._key:
                    self._take_step(sender, link, step, content, is_repeat=is_repeat)
            case "done", int(key):
                link.needs_nothing |= key == self._key
            case "ask", header, int(step) if terms := parse_terms(header):
                self._take_ask(sender, link, terms, step)
            case "status", header, int(key), float(time), bool(has_left_out) if terms := parse_terms(header):
                if terms == self._terms:
                    link.heard_at = self._node.time()
                    link.has_answered = True
                    link.obstacle = "has begun without hearing this agent" if has_left_out else None
                elif key == self._key:  # or else it answers an ask of an earlier interval
                    self._note_other_terms(link, terms, time)
            case _ if self._node.time() >= self._terms.start:
                link.obstacle = f"sends {body!r:.100}, which is no message of run_rounds"
                link.is_mismatched = True

    def _take_ask(self, sender: Any, link: _Link, terms: Terms, step: int) -> None:
        if terms == self._terms:
            link.heard_at = self._node.time()
        elif terms.start >= self._terms.start:  # an earlier one may have lain in the inbox for long
            self._note_other_terms(link, terms, terms.start)
        if terms == self._terms and step in link.sent:
            self._repeat(sender, step)
        else:
            self._send_status(sender, terms)

    def _take_step(self, sender: Any, link: _Link, step: int, content: object, *, is_repeat: bool) -> None:
        link.heard_at = self._node.time()
        link.has_answered = True
        is_new = self._step <= step <= self._step + 1 and step not in link.arrived
        if is_new:
            link.arrived[step] = content
        if is_repeat:  # a needless copy shows that the agent asks too soon for this network
            retry = self._retry / 2 if is_new else self._retry * 2
            self._retry = min(max(retry, _MIN_RETRY_SHARE * self._terms.every), self._max_retry)
        if content is None:
            link.needs_nothing = True
            if step <= self._step or step - 1 in link.arrived:
                self._node.send(sender, ("done", self._key))

    def _note_other_terms(self, link: _Link, terms: Terms, their_time: float) -> None:
        difference = self._terms.describe_difference(terms, their_time, self._node.time(), self._turns)
        link.obstacle = difference or "waits for a later interval, as after a restart or a late call"
        link.is_mismatched = difference is not None

    # Explaining

    def _warn(self, j: Any, link: _Link) -> None:
        text = f"run_rounds of agent {self._node.id} cannot include {j}, which {link.obstacle}"
        self._node._port.notify(f"run_rounds {self._node.id} {j}", Notice("mismatched-neighbour", text))

    def _explain_timeout(self, missing: Mapping[Any, _Link]) -> TimeoutError:
        place = f"in round {self._step - 1}" if self._step else "at the start"
        if not missing:
            return TimeoutError(
                f"agent {self._node.id} ran out of time {place}; the rounds may take {WORKING_SHARE:.0%} "
                f"of every={self._terms.every:g}"
            )
        causes = [f"{j}, which {self._explain_absence(link)}" for j, link in missing.items()]
        if len(causes) > _MAX_NAMED:
            causes[_MAX_NAMED:] = [f"{len(causes) - _MAX_NAMED:,} more"]
        return TimeoutError(f"agent {self._node.id} waited {place} for {'; and for '.join(causes)}")

    def _explain_absence(self, link: _Link) -> str:
        if link.obstacle:
            return link.obstacle
        if link.heard_at is None:
            return "is silent"
        if not link.has_answered:
            return "is heard, but does not answer in time"
        silence = self._node.time() - link.heard_at
        if silence > _MIN_GREETINGS / 2 * self._max_retry:
            return f"has been silent for {silence:.3g} s"
        return f"is waiting for others, or needs more time than every={self._terms.every:g} gives"
