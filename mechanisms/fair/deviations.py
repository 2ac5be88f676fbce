"""The deviation model of fair sharing."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.fair.strategies import STRATEGIES

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy


class FairSharingDeviations(DeviationModel):
    """A liar reports another type than its own; the others' reports stay, for nobody can answer one.

    Args:
        life: what it plays, as ``module:function`` of (part, resume, strategy).
    """

    def __init__(self, life: str) -> None:
        self.protocol = life  # type: ignore[misc]  # of this mechanism

    @property
    def strategies(self) -> Mapping[str, type[Strategy]]:
        """Other types, and those of another utility."""
        return STRATEGIES

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """By what the others reported."""
        from vicinal.mechanisms.fair.judge import payoff

        return {i: payoff(game, results, i) for i in agents}
