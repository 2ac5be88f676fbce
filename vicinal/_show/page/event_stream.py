"""Server-sent events that keep browsers up to date during a live run."""

import asyncio
import base64
import contextlib
import json
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    from vicinal._show.page.frames import FrameBuffer
    from vicinal._show.page.run_follower import RunFollower

# Seconds between updates to the browser. Runs with more than MANY_AGENTS use the longer interval,
# PUSH_EVERY_MANY, because each of their updates is 100 kB or more.
PUSH_EVERY = 1 / 11
PUSH_EVERY_MANY = 1 / 5
MANY_AGENTS = 200
# A browser that falls this many updates behind is told to reload all data.
MAX_QUEUED_UPDATES = 30
# The most seconds between two events, by which a browser tells a quiet run from a server that hangs.
KEEP_ALIVE = 2.0
# The seconds that a server which is about to stop gives browsers to fetch the end. The number is arbitrary.
HAND_OVER_SECONDS = 5.0


class UpdateBroadcaster:
    """Broadcaster of a run's updates to all connected browsers.

    Args:
        follower: the run.
    """

    def __init__(self, follower: RunFollower) -> None:
        self.follower = follower
        self._queues: set[asyncio.Queue[str | None]] = set()
        self._sent_version = -1
        self._is_closed = False
        has_many_agents = len(follower.scene.agents) > MANY_AGENTS
        self._push_interval = PUSH_EVERY_MANY if has_many_agents else PUSH_EVERY

    async def push_periodically(self) -> None:
        """Send updates periodically until cancelled."""
        while True:
            await asyncio.sleep(self._push_interval)
            self.queue_changes()

    def queue_changes(self) -> None:
        """Queue the latest changes for every browser. No update is built if none is connected."""
        message = self._build_update() if self._queues else ""
        for queue in self._queues:
            if queue.full():
                # This browser cannot keep up. Discard its stale updates and ask it to reload.
                while not queue.empty():
                    queue.get_nowait()
                queue.put_nowait(_format_event("again", {}))
            elif message:
                queue.put_nowait(message)

    async def hand_over_end(self) -> None:
        """Wait until the open tabs have the end of a run that is over, but at most ``HAND_OVER_SECONDS``.

        They get the event ``closing``, fetch what they lack, and then close their streams.
        """
        told: set[asyncio.Queue[str | None]] = set()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(HAND_OVER_SECONDS):
                while self._queues:
                    if not self.follower.live:
                        for queue in self._queues - told:
                            await queue.put(_format_event("closing", {}))
                            told.add(queue)
                    await asyncio.sleep(self._push_interval)

    def close(self) -> None:
        """End all event streams, also later ones, so that the server logs no errors about aborting them."""
        self._is_closed = True
        for queue in self._queues:
            while not queue.empty():
                queue.get_nowait()
            queue.put_nowait(None)

    async def events(self) -> AsyncIterator[str]:
        """Yield the events for one browser until it disconnects."""
        if self._is_closed:
            return
        queue: asyncio.Queue[str | None] = asyncio.Queue(MAX_QUEUED_UPDATES)
        if not self._queues:
            # Discard pending changes. The browser fetches all data anyway when it receives the first event,
            # "hello".
            self.follower.frames.take_changed_range()
        self._queues.add(queue)
        try:
            yield _format_event("hello", {})
            while True:
                try:
                    async with asyncio.timeout(KEEP_ALIVE):
                        message = await queue.get()
                except TimeoutError:
                    message = _format_event("alive", {})
                if message is None:
                    return
                yield message
        finally:
            self._queues.discard(queue)

    def _build_update(self) -> str:
        follower, frames = self.follower, self.follower.frames
        update: dict[str, Any] = {}
        if follower.version != self._sent_version:
            self._sent_version = follower.version
            update["run"] = follower.status_to_json()
        if (changed := frames.take_changed_range()) is not None:
            begin, end = changed
            update |= frame_bounds(frames) | {
                "begin": begin,
                "end": end,
                "data": base64.b64encode(frames.encode_range(begin, end)).decode(),
                "ranges": frames.encode_extremes(begin, end),
                **_list_absent_agents(follower, begin, end),
            }
        elif not update:
            return ""
        return _format_event("news", {"generation": frames.generation, **update})


def _format_event(name: str, content: dict[str, object]) -> str:
    return f"event: {name}\ndata: {json.dumps(content, allow_nan=False)}\n\n"


def frame_bounds(frames: FrameBuffer) -> dict[str, object]:
    return {
        "generation": frames.generation,
        "names": frames.names,
        "used": frames.used,
        "stride": frames.stride,
        "infinite": frames.count_infinite_frames(),
        **({"held": True} if frames.has_held_errors else {}),
        "began": frames.began or 0.0,
        "epoch": frames.epoch,
        "round": _find_newest_round(frames),
        **({"lead": frames.lead} if frames.lead else {}),
    }


def _find_newest_round(frames: FrameBuffer) -> int:
    return int(frames.latest.max(initial=frames.blank_rounds - 1)) - frames.lead


def _list_absent_agents(follower: RunFollower, begin: int, end: int) -> dict[str, object]:
    """Under churn, return for each of these frames the indices of the agents absent in its shown round."""
    if follower.absences is None:
        return {}
    frames = follower.frames
    rounds = np.arange(begin + 1, end + 1) * frames.stride - frames.lead
    # A frame holds the outcome of the round before. That of a result has no round after it.
    newest = _find_newest_round(frames) + (follower.result is None)
    is_absent = follower.absences.tabulate(frames.agents, rounds.clip(max=newest))
    return {"absent": [np.flatnonzero(column).tolist() for column in is_absent.T]}


def initial_page_data(follower: RunFollower) -> dict[str, object]:
    """Return the data that a browser loads first: the run's description, graph and status. The per-round
    measurements are fetched separately.
    """
    scene = follower.scene
    return {
        **scene.facts,
        "ids": scene.agents,
        "links": scene.edges,
        "places": scene.places.round(4).tolist(),
        "own": scene.loaded._runs_function,
        "private": scene.private is not None,
        "sketch": follower.status_to_json(),
    }


def encode_frames(follower: RunFollower) -> bytes:
    """Encode a run's downsampled measurements for the browser, as a 4-byte header length, a JSON header and
    the float32 values.

    The header is sent with the data because the dimensions may change between two requests.
    """
    frames = follower.frames
    thresholds = [frames.thresholds.get(k) for k in range(len(frames.agents))]
    ranges = frames.encode_extremes(0, frames.used)
    fields = {**frame_bounds(frames), "capacity": frames.capacity, "thresholds": thresholds, "ranges": ranges}
    fields["omitted"] = frames.describe_omitted()
    fields |= _list_absent_agents(follower, 0, frames.used)
    header = json.dumps(fields, allow_nan=False).encode()
    header += b" " * (-(len(header) + 4) % 4)  # align the float32 data to 4 bytes
    return len(header).to_bytes(4, "little") + header + frames.encode_range(0, frames.used)
