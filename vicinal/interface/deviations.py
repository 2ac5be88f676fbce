"""The base class that describes how agents can deviate from a mechanism."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

if TYPE_CHECKING:
    from vicinal.interface.game import Game, Results, Rules
    from vicinal.node.protocol import AgentId


class DeviationModel:
    """What an agent may do instead of what the rule says, for ``vicinal deviate``.

    Class attributes:
        life: ``module:function`` of (part, resume, strategy).
        strategies: name -> class with sizes and an honest one (``vicinal.interface.strategies.Strategy``).
    """

    protocol: ClassVar[str]

    @property
    def strategies(self) -> Mapping[str, type[Any]]:
        """What can be tried; by default what all families share."""
        from vicinal.interface.strategies import STRATEGIES

        return STRATEGIES

    def stopping(self, rules: Rules) -> Rules:
        """The stopping rule that runs with liars in them have."""
        return dict(rules["stopping"])

    def unilateral_payoffs(
        self, game: Game, results: Results, agents: Sequence[AgentId]
    ) -> Mapping[AgentId, Payoff]:
        """Agent -> what a strategy pays it while all others keep their last messages."""
        raise NotImplementedError

    def naive(self, game: Game, liars: Mapping[AgentId, Any]) -> Mapping[AgentId, float]:
        """Payoffs of the same lies where no mechanism stands in their way; empty: there is no such
        baseline."""
        return {}


Payoff = Callable[[Any, int], float]  # (strategy, round) -> v_i(x_i) - t_i
