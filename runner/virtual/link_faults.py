"""Translate a scenario's ``[faults]`` table into a delivery model for the virtual network."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.broker.faults import Barrier, FaultyLinks, Rates
from vicinal.topologies.faults import Cut, Partition

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from vicinal.node.protocol.part import AgentConfig, AgentId
    from vicinal.topologies.faults import AnyEvent, Faults


def fate_of(faults: Faults, events: Iterable[AnyEvent], *, free: bool = False) -> FaultyLinks:
    """Return the model that decides which messages the simulated network drops, duplicates or delays,
    according to a scenario's faults.

    Args:
        faults: the fault probabilities and the slow agents.
        events: the output of ``vicinal.topologies.faults.schedule``. Only cuts and partitions are used.
        free: whether agents run asynchronously. A slow agent then ticks less often (see ``slowed``) and its
            messages get no extra delay.
    """
    rates = Rates().with_overrides(
        loss=faults.loss, duplicate=faults.duplicate, reorder=faults.reorder, delay=faults.delay
    )
    by_link = {
        link: rates.with_overrides(
            loss=other.loss, duplicate=other.duplicate, reorder=other.reorder, delay=other.delay
        )
        for other in faults.link
        for link in other.links
    }
    barriers = []
    for event in events:
        if isinstance(event, Cut):
            barriers.append(Barrier(event.at, event.at + event.lasts, frozenset(event.links)))
        elif isinstance(event, Partition):
            side = {agent: k for k, group in enumerate(event.groups) for agent in group}
            barriers.append(Barrier(event.at, event.at + event.lasts, side=side))
    until = faults.until if faults.until is not None else math.inf
    return FaultyLinks(rates, by_link, {} if free else faults.slow, barriers, until)


def slowed(parts: Mapping[AgentId, AgentConfig], faults: Faults) -> dict[AgentId, AgentConfig]:
    """Slow down the asynchronous agents that the scenario marks as slow. Return the agents' configurations,
    with each slow agent's time between steps multiplied by its slowdown factor.
    """
    return {
        name: replace(part, tick=part.tick * faults.slow[name])
        if part.tick is not None and name in faults.slow
        else part
        for name, part in parts.items()
    }
