"""What a flat does: it plays the market until all have converged (docs/tutorial/5-protocol.md)."""

from dataclasses import dataclass

from market import Market

from vicinal.interface.learning import Cournot
from vicinal.mechanisms.game.play import repeated_play
from vicinal.node import utilities
from vicinal.node.consensus.counters import counters
from vicinal.node.protocol import together


@dataclass
class Bought:
    amount: float
    price: float
    tax: float
    rounds: int


def trade(part, resume=None):
    """Play the market until all are at rest. Everybody hears everybody: the graph is one hop wide."""
    rules = part.rules
    utility = utilities.build(part.private)
    market = Market(part.agent, part.in_neighbours, utility, rules["capacity"], rules["delta"])
    played = yield from together(
        lambda snapshot: repeated_play(market, Cournot(), rules["threshold"], resume=snapshot),
        lambda snapshot: counters(1, snapshot),
        resume,
    )
    outcome = played.outcome
    return Bought(float(outcome.allocation[0]), float(outcome.price[0]), outcome.tax, played.rounds)
