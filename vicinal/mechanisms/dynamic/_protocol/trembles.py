"""Define what players believe after an action that should never occur, by giving that action a tiny
probability (a tremble) for each type.

A tremble is a probability too small to be sampled or to change a payoff. Bayes' rule turns the ratio of the
types' trembles into a belief, so the policy tables carry these beliefs and every agent verifies them.
"""

import itertools
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.beliefs import TREMBLE_PROBABILITY
from vicinal.mechanisms.dynamic._protocol.stage_game import StageGame

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array

# When a player takes an unexpected action, the others attribute it mainly to one of that player's types.
# These ratios say how likely each remaining type is to take the action, relative to that main type. Each pass
# of the equilibrium search tries one tuple of ratios.
_TREMBLE_RATIOS = ((), (0.0,), (0.0, 0.1, 0.3, 0.6))
_FINE_TREMBLE_RATIOS = (np.arange(1, 128) / 128.0) ** 2


def add_trembles(gamma: Array, weights: Array) -> Array:
    """Give a tiny probability to each action that no type plays, so that Bayes' rule applies after it.

    ``gamma`` holds the action probabilities, shaped (types, actions, batch); the result is a modified copy.
    The tiny probabilities are proportional to ``weights``, shaped (types, batch).
    """
    return np.where(gamma.any(axis=0), gamma, TREMBLE_PROBABILITY * weights[:, None])


def candidate_tremble_weights(types: Sequence[int]) -> Iterator[list[Array]]:
    """Yield candidate assumptions about which of a player's types would take an action that is never
    played in equilibrium.

    Each assumption gives every type a weight: its relative probability of taking such an action. The weights
    determine what the other players infer from the action.

    The batches go from coarse to fine. Each has one array (types, candidates) per player.
    """
    for ratios in _TREMBLE_RATIOS:
        options = [
            [np.zeros(k), *(np.where(np.arange(k) == x, 1.0, r) for r in ratios for x in range(k))]
            for k in types
        ]
        yield [
            np.array(player_weights).T for player_weights in zip(*itertools.product(*options), strict=True)
        ]
    # Finally, take one player at a time and try a fine grid of beliefs about which of its types takes an
    # unexpected action. A fine grid is needed if future payoffs change steeply with the belief, because then
    # only a narrow range of beliefs deters the action.
    for player, k in enumerate(types):
        for suspect in range(k):
            weights = [np.zeros((other, _FINE_TREMBLE_RATIOS.size)) for other in types]
            weights[player][:] = _FINE_TREMBLE_RATIOS
            weights[player][suspect] = 1.0
            yield weights


class TremblingStage(StageGame):
    """One stage of a game in which unplayed actions get tiny probabilities (trembles), so that Bayes' rule
    applies after every action.

    Each player's tremble weights are appended to the list of beliefs, so that the solver batches both alike.
    """

    def action_values(self, pi: Sequence[Array], gamma: Sequence[Array], whom: Sequence[int]) -> list[Array]:
        """Return each action's expected payoff. Unplayed actions first get tiny probabilities, so that Bayes'
        rule defines the beliefs after them.
        """
        player_count = len(gamma)
        return super().action_values(
            pi[:player_count], list(map(add_trembles, gamma, pi[player_count:])), whom
        )
