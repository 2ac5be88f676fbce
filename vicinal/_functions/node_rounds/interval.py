"""Wait for the neighbours' steps in one interval of ``run_rounds``, and say why they have not come."""

import asyncio
import contextlib
import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from vicinal._functions.node_rounds.links import MAX_RETRY_SHARE, Link, Links

if TYPE_CHECKING:
    from vicinal.node._async.node import Node

# These shares of an interval are arbitrary.
WORKING_SHARE = 0.9  # in the rest, an agent that has run out of time can call again
_LINGER_SHARE = 0.05  # the longest that an agent with a result repeats its last step
_MIN_GREETINGS = 10  # that a neighbour gets within `patience`; arbitrary
_BROADCAST_GREETINGS = 2  # either end's will do, so a link has twice as many chances; arbitrary
_MIN_WAIT = 1e-4  # seconds; a shorter wait might not move a clock that counts from 1970
_MAX_NAMED = 5  # neighbours in one error
_SKIPPED = (
    "has called in an interval that this agent skipped; pass the period of the calls as every=, and do not "
    "sleep between them"
)


class Interval:
    """An agent's part in one interval. Await the methods in their order, and ``exchange`` in each round."""

    def __init__(self, node: Node, links: Links) -> None:
        self.links = links
        self._node = node
        self._clock = links.clock
        self._every = links.terms.every
        self._deadline = links.terms.start + WORKING_SHARE * self._every
        self._max_retry = MAX_RETRY_SHARE * self._every

    async def wait_for_start(self) -> None:
        """Answer the neighbours until the interval begins."""
        while (seconds := self.links.terms.start - self._clock()) > 0:
            await self._listen(seconds)

    async def call_roll(self, patience: float | None) -> None:
        """Agree with the neighbours on who takes part, or raise ``TimeoutError``."""
        links = self.links
        if links.is_gathering and patience:
            await self._gather_members(patience / 2)
            patience /= 2
        called = len(links.active)
        for j, link in links.active.items():
            if not (self._node._has_any_neighbours and link.has_answered):  # a broadcast has greeted it
                links.ask(j)
        absent = await self._wait(lambda link: link.has_answered, links.ask, patience)
        for j, link in absent.items():
            self._warn_of_absence(j, link)
        hears_somebody = not all(link.is_silent() for link in absent.values())
        is_the_odd_one = hears_somebody and len(absent) == called
        if is_the_odd_one or (absent and patience is None) or self._clock() >= self._deadline:
            raise self._give_up(absent)
        links.leave_out(absent)
        await self.exchange(dict.fromkeys(links.active, "ready"))

    async def exchange(self, contents: Mapping[Any, object], *, are_equal: bool = False) -> dict[Any, Any]:
        """Send a step to each active neighbour, and return that of each. None says that it has returned.

        Raises:
            TimeoutError: at the end of the working time, or once a neighbour has moved on without its step.
        """
        links, step = self.links, self.links.step
        links.send_step(contents, are_equal=are_equal)
        if not links.active:
            await asyncio.sleep(0)  # the other tasks must not starve
        missing = await self._wait(lambda link: step in link.arrived, links.ask)
        if missing or self._clock() >= self._deadline:
            raise self._give_up(missing)
        return links.finish_step()

    async def leave(self) -> None:
        """Tell the neighbours that the function has returned, and briefly stay for what they may need."""
        links = self.links
        links.send_step(dict.fromkeys(links.active), are_equal=True)
        await self._wait(
            lambda link: link.needs_nothing,
            lambda j: links.repeat(j, links.step),
            _LINGER_SHARE * self._every,
        )

    async def _gather_members(self, seconds: float) -> None:
        for _ in range(_BROADCAST_GREETINGS):
            self.links.greet_all()
            await self._listen(seconds / _BROADCAST_GREETINGS)
        self.links.is_gathering = False

    async def _listen(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(seconds, _MIN_WAIT)):
                async for sender, body in self._node:
                    self.links.take(sender, body)

    async def _wait(
        self, is_ready: Callable[[Link], bool], remind: Callable[[Any], None], limit: float | None = None
    ) -> dict[Any, Link]:
        """Receive until all active links are ready, and return those that are not when the time is up.

        Args:
            remind: called now and then for each neighbour that is not ready.
            limit: the most seconds to listen. A pause of this process does not count, because the
                neighbours' messages have then not been read. Without a limit, the agent needs all, so the
                wait also ends when one of them has moved on.
        """
        links = self.links
        missing = {j: link for j, link in links.active.items() if not is_ready(link)}
        needs_all = limit is None
        if needs_all and (departed := {j: link for j, link in missing.items() if link.departure}):
            return departed
        limit = math.inf if limit is None else limit
        max_retry = min(self._max_retry, limit / _MIN_GREETINGS)
        retry = links.retry
        while missing and (left := min(limit, self._deadline - self._clock())) > 0:
            seconds = max(min(retry, max_retry, left), _MIN_WAIT)
            try:
                async with asyncio.timeout(seconds):
                    while missing:
                        sender, body = await self._node.receive()
                        links.take(sender, body)
                        if sender in missing and is_ready(missing[sender]):
                            del missing[sender]
                        elif needs_all and sender in missing and missing[sender].departure:
                            return {sender: missing[sender]}
            except TimeoutError:
                limit -= seconds
                retry = 1.5 * seconds
                for j in missing:
                    remind(j)
        return missing

    def _warn_of_absence(self, j: Any, link: Link) -> None:
        if link.mismatch or link.was_skipped:
            text = f"run_rounds of agent {self._node.id} cannot include {j}, which {self._explain(link)}"
            self._node._report_mismatch(f"run_rounds {j}" if link.mismatch else "skipped interval", text)

    def _give_up(self, missing: Mapping[Any, Link]) -> TimeoutError:
        """Return the error, and spare the neighbours a wait for the end of the working time."""
        if self._clock() < self._deadline:
            self.links.give_up()
        step = self.links.step
        place = f"in round {step - 1}" if step else "at the start"
        if not missing:
            return TimeoutError(
                f"agent {self._node.id} ran out of time {place}; the rounds may take {WORKING_SHARE:.0%} "
                f"of every={self._every:g}"
            )
        causes = [f"{j}, which {self._explain(link)}" for j, link in missing.items()]
        if len(causes) > _MAX_NAMED:
            causes[_MAX_NAMED:] = [f"{len(causes) - _MAX_NAMED:,} more"]
        return TimeoutError(f"agent {self._node.id} waited {place} for {'; and for '.join(causes)}")

    def _explain(self, link: Link) -> str:
        """Return why a neighbour is missing, as a phrase."""
        if link.mismatch:
            return link.mismatch
        if link.was_skipped and not link.has_answered:
            return _SKIPPED
        if link.departure:
            return link.departure
        if link.heard_at is None:
            return "is silent"
        if not link.has_answered:
            return "is heard, but does not answer in time, as if it did not list this agent"
        silence = self._clock() - link.heard_at
        if silence > _MIN_GREETINGS / 2 * self._max_retry:
            return f"has been silent for {silence:.3g} s"
        return f"is waiting for others, or needs more time than every={self._every:g} gives"
