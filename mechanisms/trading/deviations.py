"""Payoffs from misreporting needs while the others keep their final bids from a truthful run."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.trading.optimum import _demands, links_of, needs_of
from vicinal.mechanisms.trading.post import Post
from vicinal.mechanisms.trading.schema import trading_inputs, trading_results, trading_rules
from vicinal.mechanisms.trading.strategies import Need, claimed

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class TradingPostDeviations(DeviationModel):
    """Deviations in which an agent misreports which links it needs, and bids optimally for those links."""

    protocol = "vicinal.mechanisms.trading.agent:trading"
    strategies: ClassVar[Mapping[str, type[Any]]] = {"need": Need}

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff function for deviating while the others keep their final bids. An agent
        that only manages links always has the payoff 0.
        """
        links, needs = links_of(game.private), {i: own for i, own in needs_of(game).items() if own}
        bids = {i: dict(trading_results(results)[i]["costs"]) for i in needs}
        truth = Post(links, needs, trading_rules(game)["rho"], _demands(game))

        def held(agent: str) -> Payoff:
            def payoff(strategy: Strategy, round_: int) -> float:
                said = tuple(claimed(trading_inputs(game)[agent], strategy))
                post = Post(links, {**needs, agent: said}, truth.rho, truth.coefficients)
                return truth.utilities({**bids, agent: post.best(bids, agent).costs})[agent]

            return payoff

        return {agent: held(agent) if agent in needs else lambda strategy, round_: 0.0 for agent in agents}
