"""An independent best response in a game of two players, by recursion over all histories."""

import itertools

import numpy as np

from vicinal.mechanisms.dynamic._protocol.beliefs import update_beliefs
from vicinal.mechanisms.dynamic._protocol.solver import cached_solver


def policy_of(loaded):
    """Return the strategies that the two agents of a loaded scenario play."""
    return cached_solver(loaded.rules, sorted(loaded.game().private)).solve_policy()


def largest_gain(book):
    """Return the most that any type gains by any strategy. The product's beliefs serve only to look up its
    strategies: payoffs are weighted by the probability of the opponent's type and past actions.
    """
    game = book.game

    def payoffs(history, pi, reach):
        """Return each player's (equilibrium, best) payoffs by type."""
        if len(history) == book.terms.stages:
            return [np.zeros((2, k)) for k in game.types]
        flat, _ = book.action_probabilities(len(history), pi, history)
        parts = np.split(flat, [game.types[0] * game.actions[0]])
        gamma = tuple(part.reshape(k, -1) for part, k in zip(parts, game.types, strict=True))
        worth = [np.zeros((2, *rule.shape)) for rule in gamma]
        for profile in itertools.product(*map(range, game.actions)):
            moves = [
                np.eye(k) if kernel is None else kernel[profile]
                for k, kernel in zip(game.types, game.kernels, strict=True)
            ]
            weights = [reach[i] * gamma[i][:, profile[i]] for i in (0, 1)]
            after = update_beliefs(game, tuple(map(np.array, pi)), gamma, profile, book.terms.unexpected)
            later = payoffs(
                (*history, profile), tuple(map(tuple, after)), [weights[i] @ moves[i] for i in (0, 1)]
            )
            rewards = game.rewards[0][:, :, *profile], game.rewards[1][:, :, *profile].T
            for i in (0, 1):
                worth[i][..., profile[i]] += rewards[i] @ weights[1 - i] + game.delta * later[i] @ moves[i].T
        return [np.array([(q[0] * rule).sum(1), q[1].max(1)]) for q, rule in zip(worth, gamma, strict=True)]

    found = payoffs((), game.prior, list(map(np.array, game.prior)))
    return max(float((best - usual).max()) for usual, best in found)
