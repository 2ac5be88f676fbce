"""Compute an agent's payoff from misreporting while the other agents repeat their honest bids."""

import math
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.direct import MisreportDeviations, instantiate_mechanism, run_agent
from vicinal.interface.strategies import Strategy
from vicinal.mechanisms.apex._protocol.bidding import MIN_BID
from vicinal.mechanisms.apex._token_budgets import split_budgets
from vicinal.mechanisms.apex.generic._optimiser_menu import OptimiserMenu

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.node.protocol import AgentConfig, Protocol

_BISECTIONS = 24


def _replay_honest_bids(game: Game) -> list[list[float]]:
    """Return each agent's bids in the honest run, by ascending id."""
    from vicinal.interface._agents.simulation import simulate_game

    bids: dict[str, list[float]] = {agent: [] for agent in sorted(game.private)}

    def collect(config: AgentConfig) -> Protocol:
        protocol, agent_bids = run_agent(config), bids[config.agent]
        say = next(protocol)
        while True:
            if say.record and "bid" in say.record:
                agent_bids.append(say.record["bid"])
            if len(agent_bids) == game.rules["rounds"]:
                return None
            say = protocol.send((yield say))

    simulate_game(game, collect)
    return list(bids.values())


class FixedBidMisreports(MisreportDeviations):
    """A deviation model in which one agent misreports its input and the others keep their bids.

    The deviating agent randomises between two constant bids, with probabilities that just use up its budget.
    """

    @staticmethod
    def _compute_payoff(game: Game, agent: str, strategy: Strategy, round_: int) -> float:
        problem: Any = instantiate_mechanism(game.rules)
        inputs = {i: game.private[i]["value"] for i in sorted(game.private)}
        true = inputs[agent]
        if type(strategy) is not Strategy:
            inputs[agent] = problem.misreport(true, strategy.size)
        menu = OptimiserMenu(problem, inputs, agent, problem.optimiser_error)
        unit, shares = split_budgets(problem.token_budgets)
        budget = shares.get(agent, 1.0)
        for bids in zip(*_replay_honest_bids(game), strict=True):
            menu.compute_next_outcome([bid / unit for bid in bids])

        def evaluate(bid: float) -> list[float]:
            outcomes = enumerate(menu.outcome_with_bid(t, bid) for t in range(problem.rounds))
            rows = [(problem.utility(true, menu.share(x)), menu.vcg_charge(t, x, bid)) for t, x in outcomes]
            return [float(mean) for mean in np.mean(rows, axis=0)]

        low, high = MIN_BID, problem.cap
        for _ in range(_BISECTIONS):
            bid = math.sqrt(low * high)
            low, high = (bid, high) if evaluate(bid)[1] <= budget else (low, bid)
        utilities, prices = zip(evaluate(low), evaluate(high), strict=True)
        return float(np.interp(budget, prices, utilities))
