"""Payoffs from misreporting needs while the other agents' reports stay fixed."""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.maxmin._evaluation.claims import allocate_from_claims, collect_claims
from vicinal.mechanisms.maxmin._protocol.schema import typed_input, typed_results
from vicinal.mechanisms.trading._protocol.strategies import MisreportNeeds, claimed_links

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class MaxminDeviations(DeviationModel):
    """Deviations in which an agent misreports its own needs."""

    protocol = "vicinal.mechanisms.maxmin._protocol.agent:maxmin"
    strategies: ClassVar[Mapping[str, type[Strategy]]] = {"need": MisreportNeeds}

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff function for misreporting its needs while the others' reports stay
        fixed. An agent that only manages links always has the payoff 0.
        """
        reports = collect_claims(typed_results(results))

        def payoff(agent: str, strategy: Strategy, round_: int) -> float:
            if agent not in reports:
                return 0.0
            claimed = frozenset(claimed_links(game.private[agent], strategy))
            amount = allocate_from_claims(game, {**reports, agent: {**reports[agent], agent: claimed}})[agent]
            return amount if claimed >= typed_input(game.private[agent])["needs"].keys() else 0.0

        return {agent: partial(payoff, agent) for agent in agents}
