"""Strategies and beliefs as a finite automaton, and its distance from an equilibrium.

The last axis of every array is that of the states. As in Sinha's thesis, ``pi`` holds the beliefs and
``theta`` the action probabilities.
"""

import itertools
import math
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from vicinal.mechanisms.dynamic._protocol import beliefs as public
from vicinal.mechanisms.dynamic._protocol.backward_recursion import split_player_arrays
from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, Index, multiply_in_order, sum_in_order
from vicinal.mechanisms.dynamic._protocol.stage_game import regret_by_type

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

# Beliefs within this distance differ only by rounding.
SAME_BELIEF = 1e-11


class Automaton(NamedTuple):
    """What the players believe and do in each state. State 0 is the start.

    Attributes:
        pi: (types of all players, states) the public beliefs.
        theta: (probabilities, states) the action probabilities, flattened over players, types and actions.
        values: the expected payoffs, in the layout of ``pi``.
        mu: the belief in each type after each action of its player, in the layout of ``theta``.
        successors: (action profiles, states) the next state, or -1 if it is not known.
    """

    pi: Array
    theta: Array
    values: Array
    mu: Array
    successors: Index


def by_type(game: TypedGame, flat: Array) -> list[Array]:
    """Split an array in the layout of ``pi`` into one (types, states) for each player."""
    return [flat[a:b] for a, b in itertools.pairwise(itertools.accumulate(game.types, initial=0))]


def by_action(game: TypedGame, flat: Array) -> list[Array]:
    """Split an array in the layout of ``theta`` into one (types, actions, states) for each player."""
    return split_player_arrays(game, flat.T)


def flatten(parts: Iterable[Array]) -> Array:
    """Undo ``by_type`` or ``by_action``."""
    return np.concatenate([part.reshape(-1, part.shape[-1]) for part in parts])


def repeat_by_action(game: TypedGame, pi: Array) -> Array:
    """Give an array in the layout of ``pi`` that of ``theta``, with equal entries for all actions."""
    return np.repeat(pi, np.repeat(game.actions, game.types), axis=0)


def drop_small(game: TypedGame, flat: Array, small: float, axis: int) -> Array:
    """Drop the small entries of action probabilities (axis 1) or posteriors (axis 0), and normalise."""
    parts = [np.where((g > small) | (g == g.max(axis, keepdims=True)), g, 0.0) for g in by_action(game, flat)]
    return flatten(g / np.expand_dims(sum_in_order(g.swapaxes(0, axis)), axis) for g in parts)


def posteriors(game: TypedGame, pi: Array, theta: Array, rule: str, proposed: Array | None = None) -> Array:
    """Apply Bayes' rule, and the update ``rule`` after an action of probability 0.

    There, ``FREE_UPDATE`` takes the ``proposed`` posterior. So does ``SOLVED_UPDATE``, unless that would
    revive a type that was ruled out.
    """
    parts = []
    for i, (belief, gamma) in enumerate(zip(by_type(game, pi), by_action(game, theta), strict=True)):
        joint, action = public.bayes_rule_terms(belief, gamma)
        posterior = public.posterior_by_action(belief, joint, action, rule).swapaxes(0, 1)
        if proposed is not None and rule in (public.FREE_UPDATE, public.SOLVED_UPDATE):
            proposal = by_action(game, proposed)[i]
            revives = ((proposal > 0) & (belief[:, None] == 0)).any(axis=0)
            is_allowed = ~revives | (rule == public.FREE_UPDATE)
            posterior = np.where((action == 0) & is_allowed, proposal, posterior)
        parts.append(posterior)
    return flatten(parts)


def next_beliefs(game: TypedGame, mu: Array) -> Array:
    """Return the beliefs (types, action profiles, states) that follow the posteriors ``mu``."""
    parts = by_action(game, mu)
    after = [
        flatten(public.predict_next_type(game, j, parts[j][:, a], profile) for j, a in enumerate(profile))
        for profile in game.action_profiles()
    ]
    return np.stack(after, axis=1)


def action_values(game: TypedGame, pi: Array, theta: Array, later: Array) -> list[Array]:
    """Return each player's payoffs per stage (types, actions, states), given those of the next state in
    ``later`` (types, action profiles, states).
    """
    game.charge_evaluation(pi.shape[1])
    joint = by_action(game, repeat_by_action(game, pi) * theta)
    values = [np.zeros_like(part) for part in joint]
    for i, ahead in enumerate(by_type(game, later)):
        others = [j for j in range(len(joint)) if j != i]
        rewards = (1.0 - game.delta) * np.moveaxis(game.rewards[i], i, -1)
        for n, profile in enumerate(game.action_profiles()):
            future = game.delta * ahead[:, n]
            if (kernel := game.kernels[i]) is not None:
                future = sum_in_order(kernel[profile].T[:, :, None] * future[:, None])
            for types in itertools.product(*(range(game.types[j]) for j in others)):
                chance = multiply_in_order(joint[j][types[k], profile[j]] for k, j in enumerate(others))
                values[i][:, profile[i]] += chance * (rewards[types + profile][:, None] + future)
    return values


def best_payoffs(q: list[Array]) -> Array:
    """Return each type's payoff from its best action, given the ``action_values``."""
    return flatten(worth.max(axis=1) for worth in q)


def prescribed_payoffs(game: TypedGame, q: list[Array], theta: Array) -> Array:
    """Return each type's payoff from following ``theta``, given the ``action_values``."""
    return flatten(sum_in_order(part.swapaxes(0, 1)) for part in by_action(game, flatten(q) * theta))


def measure_errors(game: TypedGame, automaton: Automaton, rule: str) -> tuple[Array, float]:
    """Return each state's regret and the largest Bellman error. No deviation, from any state and of any
    length, gains more than (regret + 2 error) / (1 - delta).

    The error is infinite unless all probabilities are distributions, and the beliefs follow from the prior
    by Bayes' rule and the update ``rule``.
    """
    pi, theta, values, mu, successors = automaton
    q = action_values(game, pi, theta, values[:, successors])
    regrets = flatten(map(regret_by_type, q, by_action(game, theta))).max(axis=0)
    gaps = [pi[:, 0] - np.concatenate(game.prior), next_beliefs(game, mu) - pi[:, successors]]
    gaps += [mu - posteriors(game, pi, theta, rule, mu)]
    gaps += [theta - drop_small(game, theta, 0.0, axis=1), mu - drop_small(game, mu, 0.0, axis=0)]
    if not all(np.abs(gap).max() <= SAME_BELIEF for gap in gaps):
        return regrets, math.inf
    return regrets, float(np.abs(prescribed_payoffs(game, q, theta) - values).max())
