"""A market contract for a complete graph; see docs/tutorial/index.md."""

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
        """Return the first message: a row of demands and a row of guesses, with one column per good."""
        return np.zeros((2, self.utility.goods))

    def accepts(self, body, src):
        """Check the type and shape of a neighbour's message, which is untrusted input."""
        return type(body) is np.ndarray and body.dtype == np.float64 and body.shape == (2, self.utility.goods)

    def view(self, messages):
        """Return the others' total demand, the guess of this agent's demand, and the demand to guess."""
        demands = sum(messages[j][0] for j in self.others)
        return demands, messages[self.guessed_by][1].copy(), messages[self.guesses][0].copy()

    def price(self, view, mine):
        demands, guess_of_mine, _ = view
        return (demands + guess_of_mine) / self.delta

    def best_response(self, view):
        """Demand the amount at which marginal utility equals the price, and guess
        correctly.
        """
        demands, guess_of_mine, target = view
        x = self.utility.demand(self.price(view, guess_of_mine))
        return np.array([x + demands / len(self.others) - self.share, target])

    def outcome(self, message, view):
        """Return allocation, price and tax. The tax covers use above an equal share
        and guessing errors.
        """
        demands, _, target = view
        x = message[0] - demands / len(self.others) + self.share
        price = self.price(view, message[0])
        penalty = np.square(message[1] - target).sum()
        return Outcome(x, price, float(price @ (x - self.share) + penalty))

    # The following methods measure convergence in the maximum norm.

    def residual(self, reply, message, view):
        return self.size(reply - message)

    def size(self, message):
        return float(np.abs(message).max())

    def spread(self, remembered):
        return remembered(OWN)
