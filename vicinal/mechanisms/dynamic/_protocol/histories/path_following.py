"""Find an equilibrium of a finite game by following its smoothed equilibria as the smoothing goes to 0.

With much smoothing the solution is unique. For almost all weights, a path leads from it to a sequential
equilibrium. The path may turn back, so it is followed by arc length, with a predictor and Newton's corrector.
"""

import math
import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic._protocol.backward_recursion import PolicyTable
from vicinal.mechanisms.dynamic._protocol.beliefs import IMPOSSIBLE_PROBABILITY
from vicinal.mechanisms.dynamic._protocol.histories.newton import NewtonStep, SmoothedGame

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame

# The maximum number of histories of a game. Larger games have paths that are too long to follow.
MAX_HISTORIES = 400
# The number of paths to try, each with other weights.
MAX_PATHS = 3
# The number of steps after which a path is given up.
MAX_STEPS = 350
# The limits on a step, which is the largest relative change of a probability or of the smoothing.
SHORTEST_STEP = 1e-7
LONGEST_STEP = 2.0
# The iteration limit of the corrector.
MAX_CORRECTIONS = 6
# The corrector has converged once its relative change is at most this.
CORRECTOR_TOLERANCE = 1e-4
# A step is rejected if the cosine between the directions at its ends is smaller: it may have left the path.
MIN_COSINE = 0.7


@dataclass(frozen=True, slots=True, eq=False)
class _PathPoint:
    """A point on the path. ``position`` holds all probabilities and then the smoothing, and ``direction`` is
    the unit tangent in relative changes.
    """

    position: Array
    direction: Array
    newton: NewtonStep
    corrections: int


def trace_equilibrium(
    game: TypedGame, stages: int, tolerance: float
) -> Iterator[tuple[float, tuple[PolicyTable, ...] | None]]:
    """Search for strategies from which no deviation gains more than ``tolerance``, in units of reward.

    Yields:
        After each step, the largest regret and, if it is small enough, the tables. There is one table per
        stage, last stage first, with one row per history.
    """
    unit = game.largest_reward or 1.0
    smoothed = SmoothedGame(game, stages, unit)
    for seed in range(MAX_PATHS):
        for point in _follow_path(smoothed, _draw_weights(smoothed, seed)):
            flat = point.position[:-1]
            regret = unit * point.newton.regret
            tables = None
            if flat.min() <= IMPOSSIBLE_PROBABILITY:  # agents would no longer apply Bayes' rule
                break
            if regret * stages <= 0.5 * tolerance:  # a deviation gains at most the sum of the stages' regrets
                by_stage = zip(point.newton.values, smoothed.split_stages(flat), strict=True)
                tables = tuple(PolicyTable((unit * v).T.copy(), theta.T.copy()) for v, theta in by_stage)[
                    ::-1
                ]
            yield regret, tables


def _draw_weights(smoothed: SmoothedGame, seed: int) -> Array:
    """Return reproducible random weights. They break symmetries, at which the path would branch."""
    rng, game = random.Random(seed), smoothed.game
    players = np.repeat(
        [1.0 / (1 << 2 * ((i + seed) % len(game.agents))) for i in range(len(game.agents))],
        np.multiply(game.types, game.actions),
    )
    scales = np.concatenate([np.repeat(players, histories) for _, histories in smoothed.shapes])
    return np.array([scale * (0.5 + rng.random()) for scale in scales])


def _follow_path(smoothed: SmoothedGame, weights: Array) -> Iterator[_PathPoint]:
    """Yield points along the path, starting where the smoothing outweighs all payoffs."""
    smoothing = 4.0 * len(smoothed.shapes) / float(weights.min())
    point, step = _correct(smoothed, weights, np.append(smoothed.normalise(weights), smoothing)), 1.0
    for _ in range(MAX_STEPS):
        if point is None or step < SHORTEST_STEP:
            return
        change = point.direction * (step / np.abs(point.direction).max())
        next_point = _correct(smoothed, weights, _move(smoothed, point.position, change), 0.5 * step)
        if next_point is None or _dot(next_point.direction, point.direction) < MIN_COSINE:
            step *= 0.4
            continue
        point, step = next_point, min(LONGEST_STEP, step * (1.6 if next_point.corrections <= 3 else 1.0))
        yield point


def _correct(
    smoothed: SmoothedGame, weights: Array, position: Array, limit: float = 1.0
) -> _PathPoint | None:
    """Return the nearest point of the path, or None unless corrections start below ``limit`` and shrink."""
    for corrections in range(1, MAX_CORRECTIONS + 1):
        with np.errstate(all="ignore"):  # a singular system gives non-finite numbers, which are rejected
            newton = smoothed.linearise(position[:-1], position[-1] * weights)
        direction = -newton.orientation * np.append(newton.slope, 1.0)
        change = np.append(newton.correction, 0)
        if not (np.isfinite(direction).all() and np.isfinite(change).all()):
            return None
        direction /= np.abs(direction).max()
        direction /= math.sqrt(_dot(direction, direction))
        change -= _dot(change, direction) * direction
        size = float(np.abs(change).max())
        if size <= CORRECTOR_TOLERANCE:
            return _PathPoint(position, direction, newton, corrections)
        if size > limit:
            return None
        position, limit = _move(smoothed, position, change), 0.8 * size
    return None


def _move(smoothed: SmoothedGame, position: Array, change: Array) -> Array:
    """Apply relative changes. The factor approximates exp(change), whose bits would depend on the machine."""
    moved = position * (change + np.sqrt(1.0 + change * change))
    return np.append(smoothed.normalise(moved[:-1]), moved[-1])


def _dot(left: Array, right: Array) -> float:
    return math.fsum((left * right).tolist())
