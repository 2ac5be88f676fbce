"""Payoffs of players that misreport their valuation or cost in a market on a network."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal.interface.deviations import DeviationModel
from vicinal.interface.strategies import STRATEGIES
from vicinal.mechanisms.proportional._protocol.schema import market_results

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class NetworkMarketDeviations(DeviationModel):
    """Deviations in which a player bids as if its valuation or cost function were scaled or shifted."""

    protocol = "vicinal.mechanisms.proportional._protocol.strategies:misreporting_network_protocol"
    strategies: Mapping[str, type[Any]] = {name: STRATEGIES[name] for name in ("scale", "shift")}

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each player's payoff as a function of its strategy, if the others keep their final bids."""
        from vicinal.mechanisms.proportional._evaluation.planner import build_traders
        from vicinal.mechanisms.proportional._protocol.strategies import ReportedCurve

        traders = build_traders(game)

        def payoff(agent: str, strategy: Strategy, round_: int) -> float:
            if agent not in traders:
                return 0.0  # an agent that only prices an edge has no payoff
            result = market_results(results)[agent]
            others = {e: max(0.0, result["totals"][e] - b) for e, b in result["bids"].items()}
            lie = strategy.lie(False)
            return float(
                traders[agent].misreport_payoff(
                    lambda curve: curve if lie.truth else ReportedCurve(curve, lie), others
                )
            )

        return {agent: partial(payoff, agent) for agent in agents}
