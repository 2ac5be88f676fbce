"""Define how an agent can misreport its type in fair sharing, and compute its payoff from doing so."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.fair._protocol.schema import fair_results
from vicinal.mechanisms.fair._protocol.strategies import STRATEGIES

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class FairSharingDeviations(DeviationModel):
    """A deviation model in which one agent misreports its type. The other agents cannot react, because all
    agents report their types simultaneously.

    Args:
        life: the deviator's protocol, as ``module:function`` taking (config, resume, strategy).
    """

    # Each strategy either reports a false type directly or acts on a distorted utility.
    strategies: Mapping[str, type[Strategy]] = STRATEGIES

    def __init__(self, life: str) -> None:
        self.protocol = life  # type: ignore[misc]  # set per instance

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff as a function of its strategy, if the others keep their
        reported types.
        """
        from vicinal.mechanisms.fair._evaluation.judge import payoff_function

        return {i: payoff_function(game, fair_results(results), i) for i in agents}
