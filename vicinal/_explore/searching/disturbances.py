"""Rewrite what rates and holds did in one run as one event per message, which shrinking can delete."""

import contextlib
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal._explore.errors import Failure
from vicinal._explore.searching.step_kinds import StepClassifier
from vicinal._explore.simulating.links import INSTANT
from vicinal._explore.simulating.seeded_run import SeededRun
from vicinal.topologies.faults import event_end_time

if TYPE_CHECKING:
    from vicinal._explore.setup import Setup
    from vicinal.topologies.faults import FaultsSection


@dataclass
class _Journey:
    """What happened to one message.

    Attributes:
        delays: the whole delay of each copy that has left, with any time in a hold.
    """

    sender: str
    receiver: str
    payload: bytes
    sent: float
    healthy_delay: float = 0.0
    is_lost: bool = False
    delays: list[float] = field(default_factory=list)


def list_disturbances(setup: Setup, seed: int, faults: FaultsSection) -> list[dict[str, Any]]:
    """Return a cut for each message that the rates lose, and a hold for each that is late or duplicated.

    In place of the rates and the holds of ``faults``, these events give nearly the same run. It can differ if
    a link carries several messages of one kind at once, so the caller must try it.
    """
    world = _RecordingRun(setup, seed, faults)
    with contextlib.suppress(Failure):  # the caller knows that this run fails
        world.run()
    last_release = max((event_end_time(entry) for entry in faults.event if entry.kind == "hold"), default=0.0)
    has_loss = bool(faults.loss) or any(entry.loss for entry in faults.link)
    classifier = StepClassifier(setup.configs)
    events = []
    for journey in world.journeys.values():
        if not journey.is_lost:
            waits = [delay - journey.healthy_delay for delay in journey.delays]
            if not waits:  # it was still held when the run failed
                waits = [last_release - journey.sent]
            events += _build_holds(journey, waits, classifier.find_word(journey.payload), fifo=setup.fifo)
        elif has_loss and journey.sent < (faults.until or math.inf):
            events.append({"kind": "cut", **_locate(journey), "lasts": 3 * INSTANT})
    return events


def _locate(journey: _Journey) -> dict[str, Any]:
    # A hold changes the last bits of all later times. Beginning a nanosecond early allows for that.
    start = max(0.0, math.floor(journey.sent * 1e9 - 0.5) / 1e9)
    return {"at": start, "links": [[journey.sender, journey.receiver]]}


def _build_holds(
    journey: _Journey, waits: list[float], word: str | None, *, fifo: bool
) -> list[dict[str, Any]]:
    hold = {"kind": "hold", **_locate(journey), "word": word, "count": 1}
    lead = journey.sent - hold["at"]
    original, *copies = sorted(waits)
    holds = []
    if not fifo:  # the copies come first, because a message that is held reaches no further trap
        holds = [{**hold, "lasts": lead + max(wait, INSTANT), "duplicate": True} for wait in copies]
    if original > 0:
        holds.append({**hold, "lasts": lead + original})
    return holds


class _RecordingRun(SeededRun):
    def __init__(self, setup: Setup, seed: int, faults: FaultsSection) -> None:
        super().__init__(setup, seed, faults)
        self.journeys: dict[tuple[str, str, bytes, float], _Journey] = {}

    def transmit(self, sender: str, receiver: str, payload: bytes) -> None:
        if not self.can_receive(receiver, payload):  # it is lost with any faults of links
            super().transmit(sender, receiver, payload)
            return
        journey = _Journey(sender, receiver, payload, self.clock.now)
        self.journeys[sender, receiver, payload, journey.sent] = journey
        caught_before = self.traps.caught
        super().transmit(sender, receiver, payload)
        journey.healthy_delay = self.links.latest_healthy_delay
        journey.is_lost = not journey.delays and self.traps.caught == caught_before

    def _send(self, sender: str, receiver: str, payload: bytes, sent: float, delay: float) -> None:
        super()._send(sender, receiver, payload, sent, delay)
        self.journeys[sender, receiver, payload, sent].delays.append((self.clock.now - sent) + delay)
