"""Compute exactly how well types are learnt in an endless game, from the Markov chain of public beliefs."""

from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol import beliefs as public
from vicinal.mechanisms.dynamic._protocol.backward_recursion import split_player_arrays

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.mechanisms.dynamic._protocol.policy import EquilibriumPolicy, PublicBeliefs

# The maximum number of beliefs reachable from one prior. The games in Sinha's thesis stay below this limit.
MAX_REACHABLE_BELIEFS = 2000
MERGE_DECIMALS = 10  # beliefs that agree to this many decimals are merged


def probability_type_is_learnt(
    book: EquilibriumPolicy, prior: PublicBeliefs, types: tuple[int, ...], rounds: int, within: float
) -> Array:
    """Return, for each player, the probability that its type is learnt after ``rounds`` stages. A type is
    learnt if the public belief gives it a probability of at least 1 - ``within``.

    Args:
        book: the tables of an endless game with constant types.
        prior: the initial beliefs.
        types: the true types.
    """
    game = replace(book.game, prior=prior)
    reachable: list[PublicBeliefs] = [prior]
    index_of = {_rounded_beliefs(prior): 0}
    transitions: list[list[tuple[int, float]]] = []
    while len(transitions) < len(reachable):
        if len(reachable) > MAX_REACHABLE_BELIEFS:
            raise ValueError(f"more than {MAX_REACHABLE_BELIEFS} beliefs are reachable from {prior}")
        pi = reachable[len(transitions)]
        flat, _ = book.action_probabilities(0, pi)
        gamma = tuple(g[:, :, 0] for g in split_player_arrays(game, flat[None]))
        successors = []
        for profile in game.action_profiles():
            chance = float(np.prod([g[x, a] for g, x, a in zip(gamma, types, profile, strict=True)]))
            if chance <= 0.0:
                continue
            beliefs = tuple(map(np.array, pi))
            after = public.update_beliefs(game, beliefs, gamma, profile, book.terms.unexpected)
            next_beliefs = tuple(tuple(map(float, belief)) for belief in after)
            if _rounded_beliefs(next_beliefs) not in index_of:
                index_of[_rounded_beliefs(next_beliefs)] = len(reachable)
                reachable.append(next_beliefs)
            successors.append((index_of[_rounded_beliefs(next_beliefs)], chance))
        transitions.append(successors)
    chances = np.zeros(len(reachable))
    chances[0] = 1.0
    for _ in range(rounds):
        following = np.zeros(len(reachable))
        for k in np.flatnonzero(chances):
            for successor, chance in transitions[k]:
                following[successor] += chances[k] * chance
        chances = following
    known = np.array([[1.0 - pi[j][x] <= within for pi in reachable] for j, x in enumerate(types)])
    result: Array = known @ chances
    return result


def _rounded_beliefs(pi: PublicBeliefs) -> PublicBeliefs:
    return tuple(tuple(round(p, MERGE_DECIMALS) for p in belief) for belief in pi)
