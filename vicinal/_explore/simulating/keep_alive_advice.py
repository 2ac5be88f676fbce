"""Advice for a run that ends before its MQTT clients can have noticed a dead connection."""

import math
from typing import TYPE_CHECKING

from vicinal.topologies.faults import event_end_time

if TYPE_CHECKING:
    from vicinal._explore.simulating.seeded_run import SeededRun

# A client pings after one keep-alive of silence, and gives up after another. The third is for reconnecting.
_KEEP_ALIVES_TO_RECOVER = 3


def advise_on_keep_alive(world: SeededRun) -> str:
    """Return a line for a failure of ``eventually`` if too little time has followed the faults, or ""."""
    keep_alives = world.tcp.mqtt.keep_alives
    if not keep_alives:
        return ""
    agent = max(keep_alives, key=keep_alives.__getitem__)
    needed = _KEEP_ALIVES_TO_RECOVER * keep_alives[agent]
    last_fault = _find_end_of_faults(world)
    if last_fault is None:
        return ""
    calm = world.clock.now - last_fault
    if not 0 <= calm < needed:
        return ""
    duration = needed + max(needed, math.ceil(last_fault))
    return (
        f"\nThe keep-alive of agent {agent} is {keep_alives[agent]} s, so replacing a dead connection can "
        f"take {needed} s, but the run ended {calm:.1f} s after its last fault. If that is the cause, "
        f"shorten the keep-alive, or set duration={duration}, with a quiet period of at least {needed} s"
    )


def _find_end_of_faults(world: SeededRun) -> float | None:
    """Return the time by which all faults have ended or become permanent, or None if there were none."""
    ends = []
    for event in world.events:
        end = event_end_time(event)
        ends.append(event.at if end == math.inf else end)
    faults = world.faults
    if faults.until is not None and (faults.loss or faults.delay or faults.link):
        ends.append(faults.until)
    return max(ends, default=None)
