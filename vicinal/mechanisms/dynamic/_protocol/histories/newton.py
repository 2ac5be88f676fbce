"""Linearise the smoothed equilibrium conditions of a finite game, and solve them stage by stage.

In the smoothed game, every action's probability times its payoff shortfall equals ``smoothing`` times a fixed
weight, as in an interior-point method. All actions are then played, so Bayes' rule always applies, and a
type's expected regret is at most ``smoothing`` times the sum of its weights.

Arrays have the histories of one stage on their last axis. After profile p, history n of N becomes p N + n.
A *jet* is an array whose first axis holds a value followed by its derivatives. Only arithmetic that is
bit-identical on every machine is used; see ``exact_arrays``.
"""

import functools
import itertools
import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, sum_in_order

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame


@dataclass(frozen=True, slots=True, eq=False)
class NewtonStep:
    """The linearisation at one point. Changes are relative, and flattened over all stages.

    Attributes:
        correction: the change of the probabilities that meets the conditions at the same smoothing.
        slope: the change of the probabilities per change of the smoothing.
        orientation: the sign of the Jacobian's determinant, which flips where the path of solutions turns.
        regrets: for each stage, the largest expected regret of any type at each history.
        values, beliefs: for each stage, the expected payoffs and the public beliefs, each shaped (types of
            all players, histories).
    """

    correction: Array
    slope: Array
    orientation: float
    regrets: list[Array]
    values: list[Array]
    beliefs: list[Array]

    @property
    def regret(self) -> float:
        """The largest expected regret of any type at any history."""
        return float(np.concatenate(self.regrets).max(initial=0.0))


def count_histories(game: TypedGame, stages: int) -> list[int]:
    """Return the number of possible histories before each stage."""
    return [math.prod(game.actions) ** stage for stage in range(stages)]


class SmoothedGame:
    """A finite game's smoothed equilibrium conditions, with rewards in multiples of ``unit``.

    Attributes:
        shapes: for each stage, the shape (probabilities, histories) of its strategies.
    """

    def __init__(self, game: TypedGame, stages: int, unit: float) -> None:
        self.game = game
        self._chosen = np.array(game.action_profiles()).T
        profiles = self._chosen.shape[1]
        self._rewards = [reward.reshape(*game.types, profiles) / unit for reward in game.rewards]
        # (type, next type, profile, 1) for each player whose type changes.
        self._kernels = [
            None if kernel is None else kernel.reshape(profiles, k, k).transpose(1, 2, 0)[..., None]
            for kernel, k in zip(game.kernels, game.types, strict=True)
        ]
        self._sizes = [k * a for k, a in zip(game.types, game.actions, strict=True)]
        self.shapes = [(sum(self._sizes), count) for count in count_histories(game, stages)]

    def split_stages(self, flat: Array) -> list[Array]:
        """Split a vector over all stages into one array (probabilities, histories) per stage."""
        pieces = _split(flat[None], [rows * columns for rows, columns in self.shapes])
        return [piece.reshape(shape) for piece, shape in zip(pieces, self.shapes, strict=True)]

    def normalise(self, flat: Array) -> Array:
        """Scale each type's action probabilities so that they sum to 1."""
        rules = (rule for stage in self.split_stages(flat) for rule in self._split_players(stage[None]))
        return np.concatenate([(rule / _sum(rule, 2)[:, :, None]).ravel() for rule in rules])

    def linearise(self, flat: Array, barrier: Array) -> NewtonStep:
        """Compute Newton's step at the probabilities ``flat``; ``barrier`` is smoothing times weights.

        A backward pass expresses each history's changes by those of its beliefs, and a forward pass inserts
        the beliefs' changes. The cost is therefore linear in the number of histories.
        """
        strategies, barriers = self.split_stages(flat), self.split_stages(barrier)
        beliefs = [np.concatenate(self.game.prior)[:, None]]
        for strategy in strategies[:-1]:
            joint = self._joint(beliefs[-1][None], strategy[None])
            beliefs.append(self._next_beliefs(joint)[0].reshape(len(beliefs[0]), -1))
        unknowns, types = len(strategies[0]), len(beliefs[0])
        # Differentiate by the probabilities' relative changes, the beliefs, the smoothing's relative change,
        # and the length of Newton's step.
        seeds = np.eye(1 + unknowns + types + 2)[:, :, None]
        continuation: Array | None = None
        responses = []
        transitions = []
        values = []
        regrets = []
        orientation = 1.0
        for strategy, belief, weights in zip(strategies[::-1], beliefs[::-1], barriers[::-1], strict=True):
            rule = strategy * (seeds[:, :1] + seeds[:, 1 : 1 + unknowns])
            joint = self._joint(belief * seeds[:, :1] + seeds[:, 1 + unknowns : -2], rule)
            following = later = None
            if continuation is not None:
                following = self._next_beliefs(joint)
                continuation = continuation.reshape(-1, *following.shape[1:])
                later = sum_in_order(following[:, b, None] * continuation[1 + b] for b in range(types))
                later[0] = continuation[0]
                later[-2:] += continuation[-2:]
            action_values = self._action_values(joint, later)
            errors, value, worst = self._conditions(
                rule, action_values, weights * (seeds[:, :1] + seeds[:, -2:-1])
            )
            errors[-1] += errors[0]
            response, sign = _eliminate(errors[1:])
            continuation = np.concatenate([value[:1], _substitute(value[1:], response)])
            responses.append(response)
            transitions.append(
                None if following is None else _substitute(following[1:], response[:, :, None])
            )
            values.append(value[0])
            regrets.append(worst)
            orientation *= sign
        changes, moved = [], np.zeros((2, types, 1))
        for response, transition in zip(responses[::-1], transitions[::-1], strict=True):
            changes.append(_substitute(response, moved).reshape(2, -1))
            if transition is not None:
                moved = _substitute(transition, moved[:, :, None]).reshape(2, types, -1)
        slope, correction = np.concatenate(changes, axis=1)
        return NewtonStep(correction, slope, orientation, regrets[::-1], values[::-1], beliefs)

    def _split_players(self, rule: Array) -> list[Array]:
        pieces = zip(_split(rule, self._sizes), self.game.types, self.game.actions, strict=True)
        return [piece.reshape(len(rule), k, a, -1) for piece, k, a in pieces]

    def _joint(self, belief: Array, rule: Array) -> list[Array]:
        """Return each player's jet (types, profiles, histories) of P(type, its action in the profile)."""
        pieces = zip(_split(belief, self.game.types), self._split_players(rule), self._chosen, strict=True)
        return [
            _multiply(player_joint[:, :, None], gamma)[:, :, chosen] for player_joint, gamma, chosen in pieces
        ]

    def _next_beliefs(self, joint: Sequence[Array]) -> Array:
        """Return the jet (types of all players, profiles, histories) of the next stage's beliefs."""
        beliefs = []
        for player_joint, kernel in zip(joint, self._kernels, strict=True):
            total = _sum(player_joint, 1)[:, None]
            posterior = player_joint / total[0]
            posterior[1:] -= posterior[0] * (total[1:] / total[0])
            beliefs.append(posterior if kernel is None else _sum(posterior[:, :, None] * kernel, 1))
        return np.concatenate(beliefs, axis=1)

    def _action_values(self, joint: Sequence[Array], later: Array | None) -> list[Array]:
        """Return each player's jet (types, actions, histories) of expected payoffs. ``later`` holds the
        payoffs after each profile.
        """
        game, values = self.game, []
        for i, kernel in enumerate(self._kernels):
            others = [player_joint for j, player_joint in enumerate(joint) if j != i]
            rewards = np.moveaxis(self._rewards[i], i, -2)[..., None]
            chances = {
                types: functools.reduce(
                    _multiply, (player_joint[:, x] for player_joint, x in zip(others, types, strict=True))
                )
                for types in itertools.product(*(range(player_joint.shape[1]) for player_joint in others))
            }
            profile_values = sum_in_order(
                chance[:, None] * rewards[types] for types, chance in chances.items()
            )
            if later is not None:
                continuation = _split(later, game.types)[i]
                continuation = continuation if kernel is None else _sum(continuation[:, None] * kernel, 2)
                profile_values = profile_values + _multiply(
                    game.delta * sum_in_order(chances.values())[:, None], continuation
                )
            by_action = [_sum(profile_values[:, :, self._chosen[i] == a], 2) for a in range(game.actions[i])]
            values.append(np.stack(by_action, axis=2))
        return values

    def _conditions(
        self, rule: Array, action_values: Sequence[Array], barrier: Array
    ) -> tuple[Array, Array, Array]:
        """Return the jets of the conditions' errors and of the payoffs, and each history's largest regret."""
        errors = []
        values = []
        regrets = []
        for gamma, q, weights in zip(
            self._split_players(rule), action_values, self._split_players(barrier), strict=True
        ):
            # Differentiate as if the probabilities were normalised, and let ``excess`` keep their sum at 1.
            excess = _sum(gamma, 2)
            excess[0] = 0.0
            value = _sum(_multiply(gamma, q), 2)
            value -= value[0] * excess
            shortfall = (value + excess + _sum(weights, 2))[:, :, None] - q
            errors.append((_multiply(gamma, shortfall) - weights).reshape(len(rule), -1, rule.shape[-1]))
            values.append(value)
            regrets.append(q[0].max(axis=1) - value[0])
        return (
            np.concatenate(errors, axis=1),
            np.concatenate(values, axis=1),
            np.concatenate(regrets).max(axis=0),
        )


def _split(jet: Array, sizes: Sequence[int]) -> list[Array]:
    return [jet[:, a:b] for a, b in itertools.pairwise(itertools.accumulate(sizes, initial=0))]


def _sum(jet: Array, axis: int) -> Array:
    """Return a new array with the sum along one axis, added in a fixed order."""
    return sum_in_order(jet[(slice(None),) * axis + (k,)] for k in range(jet.shape[axis])).copy()


def _multiply(left: Array, right: Array) -> Array:
    product: Array = left[0] * right
    product[1:] += left[1:] * right[0]
    return product


def _substitute(derivatives: Array, response: Array) -> Array:
    """Apply the chain rule. The first variables of ``derivatives`` depend on the remaining ones, with the
    derivatives ``response`` (remaining, first, ...).
    """
    first = response.shape[1]
    return sum_in_order([derivatives[first:], *(response[:, k, None] * derivatives[k] for k in range(first))])


def _eliminate(derivatives: Array) -> tuple[Array, float]:
    """Solve linear equations (variables, equations, histories) for their first variables, by Gauss-Jordan
    elimination. Return the response for ``_substitute``, and the sign of the product of all determinants.
    """
    size = derivatives.shape[1]
    history_indices = np.arange(derivatives.shape[2])
    flips = 0
    system = derivatives / np.abs(derivatives[:size]).max(axis=0)
    for k in range(size):
        pivot = k + np.abs(system[k, k:]).argmax(axis=0)
        row = system[k:, pivot, history_indices]
        system[k:, pivot, history_indices] = system[k:, k].copy()
        flips += int(np.count_nonzero((pivot != k) != (row[0] < 0.0)))
        row = row / row[0]
        system[k:] -= row[:, None] * system[k]
        system[k:, k] = row
    return -system[size:], -1.0 if flips % 2 else 1.0
