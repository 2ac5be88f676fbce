"""Payoffs of unilateral deviations in the goods mechanisms, for ``vicinal deviate``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.interface.deviations import DeviationModel
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.goods.schema import goods_results

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results
    from vicinal.interface.strategies import Strategy

__all__ = ["GoodsDeviations"]


class GoodsDeviations(DeviationModel):
    """Deviations in which an agent sends messages other than its best responses.

    Args:
        life: the deviator's protocol as ``module:function``, called with (config, resume, strategy).
    """

    def __init__(self, life: str) -> None:
        self.protocol = life  # type: ignore[misc]  # set per instance

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff as a function of its strategy, with the others' final messages fixed."""
        from vicinal.mechanisms.goods._scales import search_reason
        from vicinal.mechanisms.goods.checking._searched import rebuild_seats, responding_contracts
        from vicinal.mechanisms.goods.checking.contracts_again import rebuild
        from vicinal.mechanisms.goods.checking.deviations import messages_of
        from vicinal.mechanisms.goods.strategies import claiming, message

        messages = messages_of(results)
        if search_reason(goods_rules(game.rules), game.private.values()):
            contracts = responding_contracts(rebuild_seats(game), goods_results(results))
        else:
            contracts = rebuild(game).contracts

        def held(agent: str) -> Payoff:
            contract: Any = contracts[agent]
            view = contract.view({j: messages[j] for j in game.graph.successors(agent)})

            def payoff(strategy: Strategy, round_: int) -> float:
                said = message(agent, strategy, contract, claiming(contract, strategy), view, round_)
                outcome = contract.outcome(said, view)
                return float(contract.utility.value(outcome.allocation)) - float(outcome.tax)

            return payoff

        return {agent: held(agent) for agent in agents}
