"""Represent the belief after an unexpected action by trembles in the prescription.

A tremble is a probability too small to be sampled or to change a payoff. Bayes' rule turns the ratio of the
types' trembles into a belief, so the policy tables carry these beliefs and every agent verifies them.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic.beliefs import _TREMBLE
from vicinal.mechanisms.dynamic.outlook import StageGame

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from vicinal.mechanisms.dynamic.arrays import Array

# In each pass, how often the other types tremble relative to one suspected type.
_RATIOS = ((), (0.0,), (0.0, 0.1, 0.3, 0.6))
_FINE = (np.arange(1, 128) / 128.0) ** 2


def add_trembles(gamma: Array, weights: Array) -> Array:
    """Return a prescription (K, A, M) with trembles of weights (K, M) on the actions that no type plays."""
    return np.where(gamma.any(axis=0), gamma, _TREMBLE * weights[:, None])


def list_weights(types: Sequence[int]) -> Iterator[list[Array]]:
    """Yield each player's weights (K, C) in C combinations, from coarse to fine."""
    for ratios in _RATIOS:
        options = [
            [np.zeros(k), *(np.where(np.arange(k) == x, 1.0, r) for r in ratios for x in range(k))]
            for k in types
        ]
        yield [np.array(own).T for own in zip(*itertools.product(*options), strict=True)]
    # Where continuation values are steep, few beliefs deter a deviation. Scan one player at a time.
    for player, k in enumerate(types):
        for suspect in range(k):
            weights = [np.zeros((other, _FINE.size)) for other in types]
            weights[player][:] = _FINE
            weights[player][suspect] = 1.0
            yield weights


class TremblingStage(StageGame):
    """A stage game whose list of beliefs is followed by each player's weights, so that both are batched."""

    def worth(self, pi: Sequence[Array], gamma: Sequence[Array], whom: Sequence[int]) -> list[Array]:
        """Return the action values under the beliefs that the trembles induce."""
        players = len(gamma)
        return super().worth(pi[:players], list(map(add_trembles, gamma, pi[players:])), whom)
