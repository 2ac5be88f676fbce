"""The memory and message sizes of the goods mechanisms. The constants come from benchmarks/memory.py."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint
from vicinal.mechanisms.goods import _settings

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def count(spec: Scenario, size: ProblemSize) -> ProblemSize:
    """Add the parameters of the utilities. The bundled families have at least two for each good."""
    listed = spec.utilities.family not in ("quadratic", "quadratic-form", "log-cosh")
    return size if listed else replace(size, numbers=2 * size.agents * spec.environment.goods)


def may_search(spec: Scenario, size: ProblemSize) -> bool:
    """Return whether the agents use the price search, or might use it if their utilities are unknown."""
    if not _settings.may_search(spec):
        return False
    if not size.private:
        return True
    from vicinal.interface import plugins
    from vicinal.mechanisms.goods._scales import search_reason

    rules = plugins.family(spec.mechanism.name).rules(spec)
    return search_reason(rules, size.private.values()) is not None


def estimate_tables(spec: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the mechanisms in which each agent has a route to every agent and relays all demands."""
    agents, goods = size.agents, spec.environment.goods
    advice = 'mechanism.name = "summary" sends and stores only sums of demands'
    if agents <= 3:
        advice = "split the goods among several runs"
    if may_search(spec, size):
        return Footprint(
            agent=80 * agents + 800 * goods, message=8 * goods, columns=2 * goods + 2, advice=advice
        )
    table = 8 * (agents + 1) * goods
    return Footprint(
        agent=160 * agents + 11 * table, first_message=table, columns=2 * goods + 2, advice=advice
    )


def estimate_summary(spec: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the summary mechanism, whose messages have a row for each neighbour in the spanning tree."""
    goods = spec.environment.goods
    is_tree = size.edges == 2 * (size.agents - 1)
    rows = 1 if _settings.may_search(spec) else 1 + (size.degree if is_tree else 1)
    return Footprint(
        agent=8000 + 2000 * goods,
        lockstep_agent=2000 + 780 * goods,
        message=8 * rows * goods,
        columns=2 * goods + 2,
        advice="split the goods among several runs, or use fewer agents or neighbours per agent",
    )
