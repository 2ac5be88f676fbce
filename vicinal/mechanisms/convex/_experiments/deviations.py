"""Payoffs from misreporting costs while the other agents keep their final messages."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.convex._protocol.schema import typed_results
from vicinal.mechanisms.convex._protocol.strategies import OverstateCosts, claimed_cost_factor

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class ClearingDeviations(DeviationModel):
    """Deviations in which an agent schedules as if its costs were different."""

    protocol = "vicinal.mechanisms.convex._protocol.agent:clearing"
    strategies: ClassVar[Mapping[str, type[Strategy]]] = {"overstate": OverstateCosts}

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff as a function of its deviation, with prices fixed at their final
        values. These payoffs are upper bounds, because they omit the quadratic penalties in the tax.
        """
        from vicinal.errors import UserError
        from vicinal.mechanisms.convex._evaluation.planner import ConvexPlanner

        reported = typed_results(results)
        first = next(iter(reported.values()))
        if (status := first["status"]) != "optimal":
            raise UserError(f"the honest run is {status}; deviations need a scenario that has a solution")
        if "running" in first:
            raise UserError("schedules are rounded to min_power; deviations need a scenario without that key")
        planner = ConvexPlanner(game, reported)
        price = planner.read_prices(first) * planner.hours

        def payoff(agent: str, strategy: Strategy, round_: int) -> float:
            return -planner.best_response_expense(agent, price, claimed=claimed_cost_factor(strategy))

        return {agent: partial(payoff, agent) for agent in agents}
