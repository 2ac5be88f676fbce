"""Compute a player's payoff if it changes its bid while the other players' bids stay fixed."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal.interface.deviations import DeviationModel
from vicinal.interface.strategies import STRATEGIES
from vicinal.mechanisms.proportional._evaluation.equilibrium import MarketPlayers
from vicinal.mechanisms.proportional._protocol.agent import RESOURCE
from vicinal.mechanisms.proportional._protocol.bidding import build_player
from vicinal.mechanisms.proportional._protocol.market import payoff_of_bid
from vicinal.mechanisms.proportional._protocol.schema import market_inputs, market_results
from vicinal.mechanisms.proportional._protocol.strategies import DeviatingResponses

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class MarketDeviations(DeviationModel):
    """Deviations in which a player bids something other than its best response."""

    protocol = "vicinal.mechanisms.proportional._protocol.strategies:deviating_market_protocol"
    strategies: Mapping[str, type[Any]] = {
        name: STRATEGIES[name]
        for name in ("scale", "shift", "exaggerate", "constant", "price-take", "randomise")
    }

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each player's payoff as a function of its strategy, if the others keep their final bids."""
        market = MarketPlayers.from_game(game).market

        def held(agent: str) -> Payoff:
            private_input, result = market_inputs(game)[agent], market_results(results)[agent]
            if private_input["role"] == RESOURCE:
                return lambda strategy, round_: 0.0
            player = build_player(private_input, market)
            others = float(result["total"]) - float(result["bid"])

            def payoff_of(strategy: Strategy, round_: int) -> float:
                responses = DeviatingResponses(player, strategy, agent)
                responses.round = round_ - 1
                bid = responses.best_bid(others)
                return payoff_of_bid(player, float(result["bid"]) if bid is None else bid, others)

            return payoff_of

        return {agent: held(agent) for agent in agents}
