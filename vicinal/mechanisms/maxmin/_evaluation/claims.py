"""Collect the links that agents claimed to need, and compute the allocation that follows from such claims."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal.mechanisms.maxmin._protocol.allocation_rules import (
    allocate_from_cross_reports,
    allocate_from_own_reports,
)
from vicinal.mechanisms.maxmin._protocol.schema import typed_inputs, typed_rules
from vicinal.mechanisms.trading._evaluation.dominant_shares import allocate_dominant_fair_jobs
from vicinal.mechanisms.trading._evaluation.optimum import link_capacities

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.mechanisms.maxmin._protocol.schema import MaxminResultData

type Reports = dict[str, dict[str, frozenset[str]]]


def allocate_from_claims(game: Game, reports: Reports) -> dict[str, float]:
    """Return the bandwidth allocated to each agent, given the links that the agents claim to need."""
    rules, private = typed_rules(game.rules), typed_inputs(game.private)
    links = link_capacities(game.private)
    if "coefficients" in rules:
        coefficients = {i: private[i].get("coefficients", {}) for i in reports}
        return allocate_dominant_fair_jobs(
            links, {i: {j: coefficients[i].get(j, 1.0) for j in claims[i]} for i, claims in reports.items()}
        )
    if rules["truth"] == "dominant":
        return allocate_from_own_reports(links, {i: claims[i] for i, claims in reports.items()})
    return allocate_from_cross_reports(links, reports)


def collect_claims(results: Mapping[str, MaxminResultData]) -> Reports:
    """Return the agents' claims: entry [i][k] is the set of links that agent i says agent k needs. Only
    claims by agents that need links themselves are included.
    """
    return {
        i: {k: frozenset(links) for k, links in result["reports"].items()}
        for i, result in results.items()
        if result["allocation"] and result["reports"]
    }
