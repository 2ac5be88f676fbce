"""Compute an agent's payoff in a network mechanism if it deviates while all other agents keep their final
messages from an honest run.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.deviations import DeviationModel
from vicinal.interface.strategies import STRATEGIES
from vicinal.interface.strategies.strategy import StrategyContext, checked
from vicinal.mechanisms.network.contracts.contract import gather
from vicinal.mechanisms.network.contracts.valuations import demand
from vicinal.mechanisms.network.judging._contracts import contracts_of
from vicinal.mechanisms.network.prices import best_response
from vicinal.mechanisms.network.schema import network_results
from vicinal.mechanisms.network.strategies import ReportedValuation, prices_in

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.interface.deviations import Payoff
    from vicinal.interface.game import Game, Results, Rules
    from vicinal.interface.strategies import Strategy
    from vicinal.mechanisms.network.contracts.contract import NetworkContract, Quotes

# The reference run, in which no agent cheats, uses this tight tolerance so that its final messages are close
# to an exact equilibrium.
ACCURACY = 1e-9


class NetworkDeviations(DeviationModel):
    """Describes how an agent can cheat in a network mechanism: by altering the demand and prices that an
    honest agent would send.

    A misreported utility changes the demand at the equilibrium price. The deviator quotes the best prices for
    that demand, unless its strategy also alters them.
    """

    protocol = "vicinal.mechanisms.network.strategies:quoting"
    # The strategy "price-take" is not offered, because honest agents already take prices as given.
    strategies: Mapping[str, type[Any]] = {n: kind for n, kind in STRATEGIES.items() if n != "price-take"}

    def stopping(self, rules: Rules) -> Rules:
        """Return stopping settings for runs with cheating agents. Such runs stop when demand nearly matches
        capacity, because the usual proof of accuracy needs honest agents.
        """
        tolerance = min(ACCURACY, rules["stopping"]["tolerance"])
        return {**rules["stopping"], "rule": "observed", "tolerance": tolerance}

    def unilateral_payoffs(self, game: Game, results: Results, agents: Sequence[str]) -> Mapping[str, Payoff]:
        """Return each agent's payoff as a function of its strategy, if the others keep their final
        messages.
        """
        contracts = contracts_of(game)
        tables = gather(
            {i: {n: tuple(q) for n, q in r["quotes"].items()} for i, r in network_results(results).items()}
        )
        every = best_response.limits(contracts, tables)

        def held(agent: str) -> Payoff:
            contract = contracts[agent]
            own = {name: tables[name] for name in contract.channels}
            rest, price = (
                best_response.rest_of(contract, every),
                float(network_results(results)[agent]["price"]),
            )

            def payoff(strategy: Strategy, round_: int) -> float:
                seen = StrategyContext(agent, round_, np.array([price]), contract.valuation)
                y = _asked(contract, strategy, price, seen)
                quotes = _bent(contract, best_response.with_demand(contract, own, rest, y), strategy, seen)
                return best_response.payoff(contract, own, rest, quotes)

            return payoff

        return {agent: held(agent) for agent in agents}

    def naive(self, game: Game, liars: Mapping[str, Any]) -> Mapping[str, float]:
        """Return the agents' payoffs when the agents in ``liars`` cheat in a baseline mechanism, plain dual
        price iteration. Return {} if the baseline does not support this game or these strategies.
        """
        from vicinal.mechanisms.network.judging import naive_prices

        modelled = tuple(STRATEGIES[name] for name in naive_prices.STRATEGIES)
        if not all(isinstance(strategy, modelled) for strategy in liars.values()):
            return {}
        return naive_prices.payoffs(game, liars) if naive_prices.applies(game) else {}


def _asked(contract: NetworkContract, strategy: Strategy, price: float, seen: StrategyContext) -> float:
    lie = strategy.lie(False)
    valuation = contract.valuation if lie.truth else ReportedValuation(contract.valuation, lie)
    wanted = np.array([max(demand(valuation, price, 0.0, contract.highest), contract.lowest)])
    return max(float(checked(strategy.ask(wanted.copy(), seen), wanted, "ask")[0]), contract.lowest)


def _bent(contract: NetworkContract, quotes: Quotes, strategy: Strategy, seen: StrategyContext) -> Quotes:
    bent = {}
    for name, quote in quotes.items():
        last = 1 + prices_in(contract, quote)
        owed = np.array(quote[1:last])
        said = np.maximum(checked(strategy.repeat(owed.copy(), seen), owed, "repeat"), 0.0)
        bent[name] = (quote[0], *said.tolist(), *quote[last:])
    return bent
