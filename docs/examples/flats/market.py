"""A market for agents that all hear each other: docs/tutorial/4-mechanism.md."""

import numpy as np

from vicinal.interface.contract import OWN, Outcome


class Market:
    def __init__(self, agent, others, utility, capacity, delta):
        self.utility, self.others, self.delta = utility, others, delta
        self.share = capacity / (len(others) + 1)
        circle = sorted([agent, *others])
        me = circle.index(agent)
        self.guessed_by, self.guesses = circle[me - 1], circle[(me + 1) % len(circle)]

    def opening(self):
        """The first message: two rows, demand and guess, with a column for each good."""
        return np.zeros((2, self.utility.goods))

    def accepts(self, body, src):
        """Whether what a neighbour said is a message at all; anything may come over a network."""
        return type(body) is np.ndarray and body.dtype == np.float64 and body.shape == (2, self.utility.goods)

    def view(self, said):
        """What counts of the neighbours' messages: all demands, the guess of mine, the demand I guess."""
        demands = sum(said[j][0] for j in self.others)
        return demands, said[self.guessed_by][1].copy(), said[self.guesses][0].copy()

    def price(self, view, mine):
        demands, guess_of_mine, _ = view
        return (demands + guess_of_mine) / self.delta

    def best_response(self, view):
        """The message that is best for me: ask for what is worth its price, and guess right."""
        demands, guess_of_mine, target = view
        x = self.utility.demand(self.price(view, guess_of_mine))
        return np.array([x + demands / len(self.others) - self.share, target])

    def outcome(self, message, view):
        """What I get, at what price, and what I pay: for more than an equal share, and for guessing wrong."""
        demands, _, target = view
        x = message[0] - demands / len(self.others) + self.share
        price = self.price(view, message[0])
        return Outcome(x, price, float(price @ (x - self.share) + np.square(message[1] - target).sum()))

    # What it is to be at rest: differences in the maximum norm.

    def residual(self, reply, message, view):
        return self.size(reply - message)

    def size(self, message):
        return float(np.abs(message).max())

    def spread(self, remembered):
        return remembered(OWN)
