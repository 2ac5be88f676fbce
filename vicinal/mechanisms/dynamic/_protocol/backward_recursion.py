"""Solve a game on a grid of beliefs by backward recursion, from the last stage to the first."""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, sum_in_order
from vicinal.mechanisms.dynamic._protocol.stage_equilibrium import (
    StageEquilibria,
    StrategyLayout,
    find_stage_equilibria,
)
from vicinal.mechanisms.dynamic._protocol.stage_game import StageGame, regret_by_type

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.belief_grid import BeliefGrid
    from vicinal.mechanisms.dynamic._protocol.typed_game import TypedGame


@dataclass(frozen=True, slots=True, eq=False)
class PolicyTable:
    """The expected payoffs and equilibrium action probabilities of one stage, at every belief on the grid.

    Attributes:
        values: (points, types of all agents) the value function V.
        theta: (points, probabilities) the action probabilities, flattened over agents, types and actions.
    """

    values: Array
    theta: Array


def split_player_arrays(game: TypedGame, theta: Array) -> list[Array]:
    """Split a matrix of all players' action probabilities into one array per player.

    ``theta`` has one row per belief. Each result has the shape (types, actions, beliefs).
    """
    arrays, start = [], 0
    for k, a in zip(game.types, game.actions, strict=True):
        arrays.append(np.ascontiguousarray(theta[:, start : start + k * a].T).reshape(k, a, -1))
        start += k * a
    return arrays


def stack_player_arrays(parts: Sequence[Array]) -> Array:
    """Join the players' arrays of action probabilities or payoffs into one matrix with a row per belief. The
    last axis of each array indexes the beliefs. This is the inverse of ``split_player_arrays``.
    """
    return np.ascontiguousarray(np.concatenate([p.reshape(-1, p.shape[-1]) for p in parts]).T)


def payoffs_and_regret(outlook: StageGame, pi: Sequence[Array], theta: Array) -> tuple[Array, Array]:
    """Return the expected payoffs and the largest regret at each belief, if the players use the action
    probabilities ``theta``.

    The payoffs have the shape (beliefs, types of all players), and the regrets (beliefs,).
    """
    game = outlook.game
    gamma = split_player_arrays(game, theta)
    action_values = outlook.action_values(pi, gamma, range(len(pi)))
    values = [sum_in_order(np.moveaxis(w * g, 1, 0)) for w, g in zip(action_values, gamma, strict=True)]
    worst = [regret_by_type(w, g).max(axis=0) for w, g in zip(action_values, gamma, strict=True)]
    return stack_player_arrays(values), np.max(worst, axis=0)


class BackwardStageSolver:
    """A solver for successive stages of the backward recursion.

    A symmetric game is solved only for sorted beliefs, and agents with equal beliefs get the same strategy.

    Args:
        game, grid: the game and its grid of beliefs.
        tolerance: the largest regret allowed, relative to the reward of one stage.
    """

    def __init__(self, game: TypedGame, grid: BeliefGrid, tolerance: float) -> None:
        self.game = game
        self.grid = grid
        self.tolerance = tolerance
        self.beliefs = grid.beliefs()
        coordinates = np.array(np.unravel_index(np.arange(grid.size), grid.shape))
        self.order = np.argsort(coordinates, axis=0, kind="stable") if game.alike else None
        ordered = np.sort(coordinates, axis=0) if game.alike else coordinates
        # Avoid solving equivalent beliefs twice. In a symmetric game, permuting the players gives an
        # equivalent grid point, so the point with sorted beliefs represents them all. In other games, each
        # point represents itself.
        self.source = sum(ordered[j] * grid.strides[j] for j in range(len(coordinates)))
        classes: dict[tuple[int, ...], list[int]] = {}
        for point in np.unique(self.source).tolist():
            classes.setdefault(symmetry_groups(coordinates[:, point].tolist(), alike=game.alike), []).append(
                point
            )
        self.classes = {groups: np.array(points) for groups, points in classes.items()}
        self.last: dict[tuple[int, ...], StageEquilibria] = {}

    def solve_stage(self, outlook: StageGame) -> tuple[PolicyTable, Array]:
        """Solve one stage. Return its strategies and payoffs, and the regret, at every belief on the grid."""
        game, size = self.game, self.grid.size
        theta = np.zeros((size, sum(k * a for k, a in zip(game.types, game.actions, strict=True))))
        residual: Any = np.zeros(size)
        for groups, points in self.classes.items():
            layout = StrategyLayout(outlook, groups)
            pi = [belief[:, points] for belief in self.beliefs]
            equilibria = find_stage_equilibria(layout, pi, self.tolerance, self.last.get(groups))
            self.last[groups] = equilibria
            theta[points] = stack_player_arrays(layout.split_by_player(equilibria.flat))
            residual[points] = equilibria.residual
        if self.order is not None:
            width = game.types[0] * game.actions[0]
            rank = np.argsort(self.order, axis=0, kind="stable")
            sorted_theta = theta[self.source].reshape(size, -1, width)
            theta = np.take_along_axis(sorted_theta, rank.T[:, :, None], axis=1).reshape(size, -1)
            residual = residual[self.source]
        values, _ = payoffs_and_regret(outlook, self.beliefs, theta)
        return PolicyTable(values, theta), residual


def symmetry_groups(keys: Sequence[object], *, alike: bool) -> tuple[int, ...]:
    """Return a group number for each player. Players in one group share a strategy.

    In a symmetric game (``alike``), consecutive players with equal keys form a group. Otherwise each player
    has its own.
    """
    if not alike:
        return tuple(range(len(keys)))
    starts = [k > 0 and bool(keys[k] != keys[k - 1]) for k in range(len(keys))]
    return tuple(itertools.accumulate(map(int, starts)))
