"""Compute an action's value: its immediate reward plus the future payoff at the beliefs that it leads to.

The belief update depends on the candidate prescription, so the stage game has no fixed payoff matrix.
"""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.beliefs import (
    TREMBLE_PROBABILITY,
    bayes_rule_terms,
    posterior_by_action,
    predict_next_type,
)
from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, multiply_in_order, sum_in_order

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.belief_grid import BeliefGrid
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame


@dataclass(frozen=True, slots=True, eq=False)
class StageGame:
    """One stage of a dynamic game, together with the expected payoffs from all later stages.

    Attributes:
        game: the dynamic game.
        grid: the grid of beliefs on which ``ahead`` is defined.
        ahead: (points, types of all agents) the expected values from the next stage on; None in the last
            stage.
        weight: the factor applied to this stage's rewards.
        unexpected: the update after an action of probability 0; see ``beliefs.posterior_by_action``.
        unit: the amount of reward that the tolerances of the search are relative to.
    """

    game: TypedGame
    grid: BeliefGrid
    ahead: Array | None
    weight: float
    unexpected: str
    unit: float = 1.0

    def action_values(self, pi: Sequence[Array], gamma: Sequence[Array], whom: Sequence[int]) -> list[Array]:
        """Return the expected payoff of every action for every type, including later stages. There is one
        array (types, actions, batch) for each player in ``whom``.

        Args:
            pi: the belief (types, batch) about each agent.
            gamma: each agent's prescription (types, actions, batch).
        """
        game = self.game
        game.charge_evaluation(gamma[0].shape[-1])
        chances = [bayes_rule_terms(p, g) for p, g in zip(pi, gamma, strict=True)]
        joint, action = [c[0] for c in chances], [c[1] for c in chances]
        values = [np.zeros_like(gamma[i]) for i in whom]
        for player_values, i in zip(values, whom, strict=True):
            self._add_immediate_rewards(player_values, i, joint, action)
        if self.ahead is None or not game.delta:
            return values
        posteriors = [
            posterior_by_action(pi[j], joint[j], action[j], self.unexpected) for j in range(len(pi))
        ]
        around = (
            [
                [axis.interpolation_weights(posteriors[j][a]) for a in range(game.actions[j])]
                for j, axis in enumerate(self.grid.axes)
            ]
            if game.has_constant_types
            else []
        )
        first = [sum(game.types[:i]) for i in range(len(pi))]
        for profile in game.action_profiles():
            if game.has_constant_types:
                near = [around[j][a] for j, a in enumerate(profile)]
            else:
                near = [
                    axis.interpolation_weights(predict_next_type(game, j, posteriors[j][profile[j]], profile))
                    for j, axis in enumerate(self.grid.axes)
                ]
            later = self.grid.interpolate(self.ahead, near)
            for player_values, i in zip(values, whom, strict=True):
                others = self._others_action_probability(action, i, profile)
                kernel = game.kernels[i]
                for x in range(game.types[i]):
                    if kernel is None:
                        future_value = later[:, first[i] + x]
                    else:
                        moves = kernel[profile][x]
                        future_value = sum_in_order(
                            moves[y] * later[:, first[i] + y] for y in range(game.types[i])
                        )
                    player_values[x, profile[i]] += others * (game.delta * future_value)
        return values

    def _add_immediate_rewards(
        self, player_values: Array, i: int, joint: Sequence[Array], action: Sequence[Array]
    ) -> None:
        game, rewards = self.game, self.game.rewards[i]
        if game.alone:
            for profile in game.action_profiles():
                others = self._others_action_probability(action, i, profile)
                for x in range(game.types[i]):
                    type_profile = tuple(x if j == i else 0 for j in range(len(game.agents)))
                    player_values[x, profile[i]] += others * (
                        self.weight * float(rewards[type_profile + profile])
                    )
            return
        for types in itertools.product(*map(range, game.types)):
            for profile in game.action_profiles():
                reward = self.weight * float(rewards[types + profile])
                if reward:
                    chance = [joint[j][types[j], a] for j, a in enumerate(profile) if j != i]
                    player_values[types[i], profile[i]] += (
                        multiply_in_order(chance) if chance else 1.0
                    ) * reward

    @staticmethod
    def _others_action_probability(
        action: Sequence[Array], i: int, profile: tuple[int, ...]
    ) -> Array | float:
        chance = [action[j][a] for j, a in enumerate(profile) if j != i]
        return multiply_in_order(chance) if chance else 1.0


def regret_by_type(worth: Array, gamma: Array) -> Array:
    """Return each type's regret, shaped (types, batch): the payoff of its best action minus the lowest payoff
    of any action that it plays.

    Rare actions count in full. They would pass a test of the mean regret, yet reveal the type as surely as
    frequent ones.
    """
    shortfall = worth.max(axis=1, keepdims=True) - worth
    regrets: Array = np.where(gamma > TREMBLE_PROBABILITY, shortfall, 0.0).max(axis=1)
    return regrets
