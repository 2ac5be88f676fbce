"""The policy tables of a game: verification, and look-up on and between the points of the belief grid."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.dynamic.equilibrium import Slots, equilibrium
from vicinal.mechanisms.dynamic.outlook import StageGame
from vicinal.mechanisms.dynamic.recursion import PolicyTable, evaluate, groups_of
from vicinal.mechanisms.dynamic.simplex import BeliefGrid, grid

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from vicinal.mechanisms.dynamic.arrays import Array
    from vicinal.mechanisms.dynamic.rules import TypedGame

# The size limit of one table, which must fit in one message.
MOST_BYTES = 900_000
# A belief within this distance of a grid point counts as that point.
ON = 1e-9

Beliefs = tuple[tuple[float, ...], ...]  # the distribution of each agent's type
More = tuple[tuple[float, ...], ...]  # each agent's extra grid points, added to the uniform grid


@dataclass(frozen=True, slots=True)
class SolverSettings:
    """The solver settings that all agents must share to select the same equilibrium.

    Attributes:
        endless: whether the horizon is infinite. One table then serves all stages, and rewards are weighted
            by 1 - delta so that values are per stage.
        stages: the number of stages to play.
        grid: the number of intervals of the uniform grid.
        unexpected: the update after an action of probability 0; see ``beliefs.posterior``.
        tolerance: the largest regret allowed.
        sweeps: the sweep limit for an endless game.
        refine: the limit on grid refinements at reachable beliefs.
        relative: whether all tolerances scale with the rewards; False with ``defaults = 1``.
    """

    endless: bool
    stages: int
    grid: int
    unexpected: str
    tolerance: float
    sweeps: int
    refine: int
    relative: bool = False

    @classmethod
    def of(cls, rules: Mapping[str, Any]) -> SolverSettings:
        """Read the settings from the public rules."""
        return cls(**{name: rules[name] for name in cls.__slots__ if name in rules})

    def scale(self, game: TypedGame) -> float:
        """Return the amount of reward that regrets and errors of values are measured against."""
        return game.scale if self.relative else max(1.0, game.scale)


@dataclass(frozen=True, slots=True)
class PolicyVerification:
    """The errors found by verifying the policy tables.

    Attributes:
        residual: the largest regret of any type at any grid point.
        at: the beliefs at that grid point.
        bellman: the largest difference between a stored value and the value of the prescriptions.
    """

    residual: float
    at: Beliefs
    bellman: float


@dataclass(frozen=True, slots=True, eq=False)
class PolicyBook:
    """The policy tables for all stages of a game.

    Attributes:
        game, terms: the game and the solver settings.
        more: the extra grid points, added to the uniform grid.
        tables: one table per stage, last stage first. An endless game has a single table.
        mark: a hash of the tables. Agents compare it, because different tie-breaking would break the
            equilibrium.
    """

    game: TypedGame
    terms: SolverSettings
    more: More
    tables: tuple[PolicyTable, ...]
    mark: str = field(init=False)

    def __post_init__(self) -> None:
        found = hashlib.sha256(repr(self.more).encode())
        for table in self.tables:
            found.update(table.values.astype("<f8").tobytes() + table.theta.astype("<f8").tobytes())
        object.__setattr__(self, "mark", found.hexdigest()[:16])

    @property
    def grid(self) -> BeliefGrid:
        """The grid of beliefs on which the tables are defined."""
        return grid(self.game.types, self.terms.grid, self.more)

    def ahead(self, stage: int) -> Array | None:
        """Return the continuation values after a stage (counted from 0), or None after the last stage."""
        if self.terms.endless:
            return self.tables[0].values
        left = self.terms.stages - 2 - stage
        return self.tables[left].values if left >= 0 else None

    def outlook(self, ahead: Array | None) -> StageGame:
        """Return the stage game with the continuation values ``ahead``."""
        return outlook(self.game, self.terms, self.grid, ahead)

    def verify(self) -> PolicyVerification:
        """Return the largest regret and the largest Bellman error over all tables."""
        beliefs = self.grid.beliefs()
        residual, at, bellman = -1.0, 0, 0.0
        for k, table in enumerate(self.tables):
            ahead = self.ahead(0 if self.terms.endless else self.terms.stages - 1 - k)
            values, regrets = evaluate(self.outlook(ahead), beliefs, table.theta)
            if float(regrets.max()) > residual:
                residual, at = float(regrets.max()), int(regrets.argmax())
            bellman = max(bellman, float(np.abs(values - table.values).max()))
        return PolicyVerification(
            residual, tuple(tuple(belief[:, at].tolist()) for belief in beliefs), bellman
        )

    def prescribed(self, stage: int, pi: Beliefs) -> tuple[Array, float]:
        """Return the equilibrium prescriptions at any beliefs.

        Grid points are looked up. Elsewhere the stage game is solved with interpolated continuation values,
        so the prescriptions are best responses there too.

        Args:
            stage: counted from 0.
            pi: the distribution of each agent's type.

        Returns:
            The action probabilities, flattened over agents, types and actions, and the largest regret.
        """
        key = (self.mark, 0 if self.terms.endless else stage, pi)
        if key not in _PLAYED:
            if len(_PLAYED) >= MOST_KEPT:
                _PLAYED.clear()
            (_PLAYED[key],) = self.solved(stage, [pi])
        return _PLAYED[key]

    def solved(self, stage: int, many: Sequence[Beliefs]) -> list[tuple[Array, float]]:
        """Compute ``prescribed`` for a batch of beliefs. The last bits may depend on the batch."""
        alike, found = self.game.alike, self._on_grid(stage, many)
        if len(found) == len(many):
            return [found[k] for k in range(len(many))]
        orders = [
            sorted(range(len(pi)), key=lambda i: (pi[i], i)) if alike else [*range(len(pi))] for pi in many
        ]
        batches: dict[tuple[int, ...], list[int]] = {}
        for k, (pi, order) in enumerate(zip(many, orders, strict=True)):
            if k in found:
                continue
            batches.setdefault(groups_of([pi[i] for i in order], alike=alike), []).append(k)
        for groups, members in batches.items():
            beliefs = [np.array([many[k][orders[k][j]] for k in members]).T for j in range(len(groups))]
            slots = Slots(self.outlook(self.ahead(stage)), groups)
            best = equilibrium(slots, beliefs, self.terms.tolerance)
            rules = slots.split(best.flat)
            for column, k in enumerate(members):
                place = {i: j for j, i in enumerate(orders[k])}
                flat = np.concatenate([rules[place[i]][:, :, column].ravel() for i in range(len(groups))])
                found[k] = flat, float(best.residual[column])
        return [found[k] for k in range(len(many))]

    def _on_grid(self, stage: int, many: Sequence[Beliefs]) -> dict[int, tuple[Array, float]]:
        """Look up the beliefs that are grid points, and return index -> (prescriptions, regret)."""
        at, off = np.zeros(len(many), np.int64), np.zeros(len(many))
        for j, axis in enumerate(self.grid.axes):
            places, weights = axis.between(np.array([pi[j] for pi in many]).T)
            nearest = np.argmax(weights, axis=0)
            place = np.array(places)[nearest, np.arange(len(many))]
            apart = np.abs(axis.points[place] - np.array([pi[j] for pi in many])).max(axis=1)
            at, off = at + place * self.grid.strides[j], np.maximum(off, apart)
        there = np.flatnonzero(off <= ON).tolist()
        if not there:
            return {}
        table = self.tables[0 if self.terms.endless else self.terms.stages - 1 - stage]
        beliefs = [np.array([many[k][j] for k in there]).T for j in range(len(self.game.agents))]
        theta = table.theta[at[there]]
        _, regrets = evaluate(self.outlook(self.ahead(stage)), beliefs, theta)
        return {k: (theta[n], float(regrets[n])) for n, k in enumerate(there)}


def outlook(game: TypedGame, terms: SolverSettings, where: BeliefGrid, ahead: Array | None) -> StageGame:
    """Return the stage game with the continuation values ``ahead``."""
    unit = game.scale if terms.relative and game.scale else 1.0
    return StageGame(game, where, ahead, 1.0 - game.delta if terms.endless else 1.0, terms.unexpected, unit)


# The size of the cache of solved beliefs. Agents in one process visit the same beliefs and share it.
MOST_KEPT = 20_000
_PLAYED: dict[tuple[str, int, Beliefs], tuple[Array, float]] = {}
