"""Payoffs from misreporting needs while the others keep their final bids from a truthful run."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.trading._evaluation.central_post import CentralTradingPost
from vicinal.mechanisms.trading._evaluation.optimum import demands_per_job, link_capacities, reachable_needs
from vicinal.mechanisms.trading._protocol.schema import trading_inputs, trading_results, trading_rules
from vicinal.mechanisms.trading._protocol.strategies import MisreportNeeds, claimed_links

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class TradingPostDeviations(DeviationModel):
    """Deviations in which an agent misreports which links it needs, and bids optimally for those links."""

    protocol = "vicinal.mechanisms.trading._protocol.agent:run_trading_agent"
    strategies: ClassVar[Mapping[str, type[Any]]] = {"need": MisreportNeeds}

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff function for deviating while the others keep their final bids. An agent
        that only manages links always has the payoff 0.
        """
        links = link_capacities(game.private)
        needs = {i: needed for i, needed in reachable_needs(game).items() if needed}
        bids = {i: dict(trading_results(results)[i]["costs"]) for i in needs}
        truth = CentralTradingPost(links, needs, trading_rules(game)["rho"], demands_per_job(game))

        def held(agent: str) -> Payoff:
            def payoff(strategy: Strategy, round_: int) -> float:
                claimed = tuple(claimed_links(trading_inputs(game)[agent], strategy))
                post = CentralTradingPost(links, {**needs, agent: claimed}, truth.rho, truth.coefficients)
                return truth.utilities({**bids, agent: post.best(bids, agent).costs})[agent]

            return payoff

        return {agent: held(agent) if agent in needs else lambda strategy, round_: 0.0 for agent in agents}
