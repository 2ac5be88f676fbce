"""Translate a scenario's ``[faults]`` table into fault rates, outages and the virtual network's model."""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import fields, replace
from typing import TYPE_CHECKING

from vicinal.broker._faults.link_queues import LinkQueues
from vicinal.broker._faults.virtual_links import FaultyLinks, LinkFaultRates
from vicinal.broker.virtual import DEFAULT_DELAY
from vicinal.node.protocol._rules.world import WORLD
from vicinal.topologies._networks.bandwidth import is_status_topic
from vicinal.topologies._sections.fault_effects import OutageEvent

if TYPE_CHECKING:
    import random

    from vicinal.broker.virtual import Fate
    from vicinal.node.protocol.agent_config import AgentConfig, AgentId
    from vicinal.topologies.faults import AnyEvent, FaultsSection, LinkFaults


def build_delivery_model(
    faults: FaultsSection,
    events: Iterable[AnyEvent],
    *,
    free: bool = False,
    base: tuple[float, float] = DEFAULT_DELAY,
) -> FaultyLinks:
    """Return the model that decides which messages the simulated network drops, duplicates or delays,
    according to a scenario's faults.

    Args:
        faults: the fault probabilities and the slow agents.
        events: the output of ``vicinal.topologies.faults.schedule``. Only outages are used.
        free: whether agents run asynchronously. A slow agent then ticks less often (see ``apply_slowdowns``)
            and its messages get no extra delay.
        base: the (low, high) delay of the healthy network, in seconds.
    """
    rates, by_link = read_link_rates(faults)
    outages = [event.build_outage(event.at) for event in events if isinstance(event, OutageEvent)]
    until = faults.until if faults.until is not None else math.inf
    return FaultyLinks(rates, by_link, {} if free else faults.slow, outages, until, base)


def build_timed_delivery_model(faults: FaultsSection, events: Iterable[AnyEvent], *, free: bool) -> Fate:
    """Return the model of ``build_delivery_model``, with ``faults.latency`` if that is given.

    The agents' greetings at second 0 then take no time, so that all protocols start at that second.
    """
    if faults.latency is None:
        return build_delivery_model(faults, events, free=free)
    links = build_delivery_model(faults, events, free=free, base=(faults.latency, faults.latency))

    def sample_delays(rng: random.Random, src: str, dst: str, topic: str, now: float) -> Sequence[float]:
        delays = links(rng, src, dst, topic, now)
        return [0.0] * len(delays) if now == 0 and is_status_topic(topic) else delays

    return sample_delays


def spare_world(fate: Fate) -> Fate:
    """Return a delivery model in which actions and readings arrive at once: they are not network traffic."""
    return lambda rng, src, dst, topic, now: [0.0] if WORLD in (src, dst) else fate(rng, src, dst, topic, now)


def read_link_rates(faults: FaultsSection) -> tuple[LinkFaultRates, dict[tuple[str, str], LinkFaultRates]]:
    """Return the fault rates of all links, and those of the links that have their own."""

    def override(rates: LinkFaultRates, table: LinkFaults) -> LinkFaultRates:
        return rates.with_overrides(**{rate.name: getattr(table, rate.name) for rate in fields(rates)})

    common = LinkFaultRates(faults.loss, faults.duplicate, faults.reorder, faults.delay)
    by_link: dict[tuple[str, str], LinkFaultRates] = {}
    for table in faults.link_rates:  # a later table amends the earlier ones
        by_link |= {link: override(by_link.get(link, common), table) for link in table.links}
    return common, by_link


def build_link_queues(faults: FaultsSection | None) -> LinkQueues | None:
    """Return the queues of links with limited bandwidth, or None if there are no such links."""
    if faults is None or not faults.limits_bandwidth:
        return None
    by_link = {link: table.bandwidth for table in faults.link if table.bandwidth for link in table.links}
    return LinkQueues(faults.bandwidth, by_link)


def apply_slowdowns(
    configs: Mapping[AgentId, AgentConfig], faults: FaultsSection
) -> dict[AgentId, AgentConfig]:
    """Slow down the asynchronous agents that the scenario marks as slow. Return the agents' configurations,
    with each slow agent's time between steps multiplied by its slowdown factor.
    """
    return {
        name: replace(config, tick=config.tick * faults.slow[name])
        if config.tick is not None and name in faults.slow
        else config
        for name, config in configs.items()
    }
