"""Payoffs from misreporting needs while the other agents' reports stay fixed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.maxmin.shares import by_dominance, by_witnesses
from vicinal.mechanisms.trading._dominant_shares import allocate
from vicinal.mechanisms.trading.optimum import links_of
from vicinal.mechanisms.trading.strategies import Need, claimed

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy

Reports = dict[str, dict[str, frozenset[str]]]


def amounts(game: Game, reports: Reports) -> dict[str, float]:
    """Return the bandwidth allocated to each agent, given the links that the agents claim to need."""
    links = links_of(game.private)
    if "coefficients" in game.rules:
        given = {i: game.private[i].get("coefficients", {}) for i in reports}
        return allocate(links, {i: {j: given[i].get(j, 1.0) for j in said[i]} for i, said in reports.items()})
    if game.rules["truth"] == "dominant":
        return by_dominance(links, {i: said[i] for i, said in reports.items()})
    return by_witnesses(links, reports)


def reports_of(results: Results) -> Reports:
    """Return the agents' claims: entry [i][k] is the set of links that agent i says agent k needs. Only
    claims by agents that need links themselves are included.
    """
    return {
        i: {k: frozenset(links) for k, links in result["reports"].items()}
        for i, result in results.items()
        if result["allocation"] and result["reports"]
    }


class MaxminDeviations(DeviationModel):
    """Deviations in which an agent misreports its own needs."""

    protocol = "vicinal.mechanisms.maxmin.agent:maxmin"
    strategies: ClassVar[Mapping[str, type[Any]]] = {"need": Need}

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff function for misreporting its needs while the others' reports stay
        fixed. An agent that only manages links always has the payoff 0.
        """
        reports = reports_of(results)

        def held(agent: str) -> Payoff:
            def payoff(strategy: Strategy, round_: int) -> float:
                said = frozenset(claimed(game.private[agent], strategy))
                got = amounts(game, {**reports, agent: {**reports[agent], agent: said}})[agent]
                return got if said >= game.private[agent]["needs"].keys() else 0.0

            return payoff

        return {agent: held(agent) if agent in reports else lambda strategy, round_: 0.0 for agent in agents}
