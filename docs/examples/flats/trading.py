"""The protocol that each flat runs; see docs/tutorial/index.md."""

from dataclasses import dataclass

from market import Market

from vicinal.interface.learning import Cournot
from vicinal.mechanisms import together
from vicinal.mechanisms.game.play import repeated_play
from vicinal.node import utilities
from vicinal.node.consensus.counters import counters


@dataclass
class Purchase:
    amount: float
    price: float
    tax: float
    rounds: int


def trade(config, resume=None):
    """Send best responses until all agents have converged. The graph is complete:
    its diameter is 1.
    """
    rules = config.rules
    utility = utilities.build(config.private)
    capacity = rules["capacity"]
    delta = rules["delta"]
    threshold = rules["threshold"]
    market = Market(config.agent, config.in_neighbours, utility, capacity, delta)
    played = yield from together(
        lambda saved: repeated_play(market, Cournot(), threshold, resume=saved),
        lambda saved: counters(1, saved),
        resume,
    )
    outcome = played.outcome
    amount = float(outcome.allocation[0])
    return Purchase(amount, float(outcome.price[0]), outcome.tax, played.rounds)
