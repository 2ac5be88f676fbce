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
    """Send best responses until all agents have converged. The graph is complete: its diameter is 1."""
    rules = config.rules
    utility = utilities.build(config.private)
    market = Market(config.agent, config.in_neighbours, utility, rules["capacity"], rules["delta"])
    played = yield from together(
        lambda snapshot: repeated_play(market, Cournot(), rules["threshold"], resume=snapshot),
        lambda snapshot: counters(1, snapshot),
        resume,
    )
    outcome = played.outcome
    return Purchase(float(outcome.allocation[0]), float(outcome.price[0]), outcome.tax, played.rounds)
