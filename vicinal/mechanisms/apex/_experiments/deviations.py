"""Define how an agent can deviate in APEX, and compute its payoff from doing so."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal.errors import UserError
from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.apex._protocol.schema import TOTAL_RULE, typed_results
from vicinal.mechanisms.apex._protocol.strategies import STRATEGIES, ApexStrategy
from vicinal.node._user_code.imports import import_object

if TYPE_CHECKING:
    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results, Rules


class ApexDeviations(DeviationModel):
    """Deviations in APEX: misreported preferences and altered bids.

    Args:
        life: the deviator's protocol, as ``module:function``.
        again: the class that replays a run, as ``module:Class``.
    """

    strategies: Mapping[str, type[ApexStrategy]] = STRATEGIES

    def __init__(self, life: str, again: str) -> None:
        self.protocol, self._replay_class = life, again  # type: ignore[misc]  # set per instance

    def stopping(self, rules: Rules) -> Rules:
        """Return the stopping rule for runs with deviating agents.

        Raises:
            UserError: for the rule ``total``, which has no bids to deviate from.
        """
        if rules.get("rule") == TOTAL_RULE:
            expected = "a bidding rule; to try a misreport under this rule, run it with other scores"
            raise UserError(f'mechanism.rule: got "total"; expected {expected}')
        return super().stopping(rules)

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return for each agent a function that gives its utility per round under a deviation strategy.

        The agent reports the strategy's preferences and makes the best affordable bids, while the others
        repeat their bids.
        """
        private_inputs = {i: game.private[i] for i in results}
        bids = {i: r["bids"] for i, r in typed_results(results).items()}
        replay = import_object(self._replay_class)(game.rules, private_inputs, bids)

        def payoff_function(agent: str) -> Payoff:
            return lambda strategy, round_: replay.deviation_payoff(
                agent, strategy if isinstance(strategy, ApexStrategy) else ApexStrategy(0.0)
            )

        return {agent: payoff_function(agent) for agent in agents}
