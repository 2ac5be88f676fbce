"""Backward recursion over a grid of beliefs: one stage from the next (spec 09, sections 3, 4 and 7)."""

from __future__ import annotations

import itertools
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic.arrays import Array, total
from vicinal.mechanisms.dynamic.equilibrium import Slots, StageEquilibria, equilibrium
from vicinal.mechanisms.dynamic.outlook import StageGame, regret

if TYPE_CHECKING:
    from collections.abc import Sequence

    from vicinal.mechanisms.dynamic.rules import TypedGame
    from vicinal.mechanisms.dynamic.simplex import BeliefGrid


@dataclass(frozen=True, slots=True, eq=False)
class PolicyTable:
    """One stage, at every point of the grid.

    Attributes:
        values: (points, types of all agents one after the other): V.
        theta: (points, probabilities of all agents, types and actions one after the other).
    """

    values: Array
    theta: Array


def split(game: TypedGame, theta: Array) -> list[Array]:
    """Agent by agent the prescriptions (K, A, M) of (M, L)."""
    found, start = [], 0
    for k, a in zip(game.types, game.actions, strict=True):
        found.append(np.ascontiguousarray(theta[:, start : start + k * a].T).reshape(k, a, -1))
        start += k * a
    return found


def joined(parts: Sequence[Array]) -> Array:
    """The inverse of ``split``, and the same of values (K, M)."""
    return np.ascontiguousarray(np.concatenate([p.reshape(-1, p.shape[-1]) for p in parts]).T)


def evaluate(outlook: StageGame, pi: Sequence[Array], theta: Array) -> tuple[Array, Array]:
    """What these prescriptions are worth, (M, types of all), and the largest regret of any type, (M,)."""
    game = outlook.game
    gamma = split(game, theta)
    worth = outlook.worth(pi, gamma, range(len(pi)))
    values = [total(np.moveaxis(w * g, 1, 0)) for w, g in zip(worth, gamma, strict=True)]
    worst = [regret(w, g).max(axis=0) for w, g in zip(worth, gamma, strict=True)]
    return joined(values), np.max(worst, axis=0)


class Sweep:
    """Solves stage after stage.

    Agents that can be exchanged are solved for in one order of their beliefs only, and play alike where they
    are believed to be alike.

    Args:
        game: the rules. grid: of beliefs. tolerance: of an equilibrium, in units of a round's reward.
    """

    def __init__(self, game: TypedGame, grid: BeliefGrid, tolerance: float) -> None:
        self.game, self.grid, self.tolerance = game, grid, tolerance
        self.beliefs = grid.beliefs()
        where = np.array(np.unravel_index(np.arange(grid.size), grid.shape))
        self.order = np.argsort(where, axis=0, kind="stable") if game.alike else None
        ordered = np.sort(where, axis=0) if game.alike else where
        # The point at which the same agents have these beliefs in ascending order.
        self.source = sum(ordered[j] * grid.strides[j] for j in range(len(where)))
        classes: dict[tuple[int, ...], list[int]] = {}
        for point in np.unique(self.source).tolist():
            classes.setdefault(groups_of(where[:, point].tolist(), alike=game.alike), []).append(point)
        self.classes = {groups: np.array(points) for groups, points in classes.items()}
        self.last: dict[tuple[int, ...], StageEquilibria] = {}

    def back(self, outlook: StageGame) -> tuple[PolicyTable, Array]:
        """The stage before, and the residual at every point."""
        game, size = self.game, self.grid.size
        theta = np.zeros((size, sum(k * a for k, a in zip(game.types, game.actions, strict=True))))
        residual = np.zeros(size)
        for groups, points in self.classes.items():
            slots = Slots(outlook, groups)
            pi = [belief[:, points] for belief in self.beliefs]
            found = equilibrium(slots, pi, self.tolerance, self.last.get(groups))
            self.last[groups] = found
            theta[points] = joined(slots.split(found.flat))
            residual[points] = found.residual
        if self.order is not None:
            width = game.types[0] * game.actions[0]
            rank = np.argsort(self.order, axis=0, kind="stable")
            sorted_theta = theta[self.source].reshape(size, -1, width)
            theta = np.take_along_axis(sorted_theta, rank.T[:, :, None], axis=1).reshape(size, -1)
            residual = residual[self.source]
        values, _ = evaluate(outlook, self.beliefs, theta)
        return PolicyTable(values, theta), residual


def groups_of(keys: Sequence[object], *, alike: bool) -> tuple[int, ...]:
    """Agent -> its group: of neighbours in order with the same key."""
    if not alike:
        return tuple(range(len(keys)))
    starts = [k > 0 and bool(keys[k] != keys[k - 1]) for k in range(len(keys))]
    return tuple(itertools.accumulate(map(int, starts)))
