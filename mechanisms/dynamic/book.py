"""What is played at every belief, as agents hold it: verified, and read between the points of its grid."""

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

# Of a table, which is told in one message.
MOST_BYTES = 900_000
# Beliefs that are closer to a grid point lie on it.
ON = 1e-9

Beliefs = tuple[tuple[float, ...], ...]  # agent by agent the pmf of its type
More = tuple[tuple[float, ...], ...]  # agent by agent grid points beside the even ones


@dataclass(frozen=True, slots=True)
class SolverSettings:
    """What makes an equilibrium one and the same at all agents, beside the game.

    Attributes:
        endless: whether the game goes on after its stages; there is then one table for all of them, and
            rewards count 1 - delta each, so values are those of a round.
        stages: that are played. grid: steps of the even grid.
        unexpected: as ``vicinal.mechanisms.dynamic.beliefs.posterior`` has it.
        tolerance: of a regret. sweeps: at most, of an endless game.
        refine: how often the grid is refined at most at the beliefs that play can come to.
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
        """Out of the public rules."""
        return cls(**{name: rules[name] for name in cls.__slots__ if name in rules})

    def scale(self, game: TypedGame) -> float:
        """Return the amount of reward that regrets and errors of values are measured against."""
        return game.scale if self.relative else max(1.0, game.scale)


@dataclass(frozen=True, slots=True)
class PolicyVerification:
    """What somebody finds who verifies.

    Attributes:
        residual: T1, the largest regret of any type at any grid point; at: the beliefs there, agent by agent.
        bellman: T2, how far the values are from what the prescriptions are worth.
    """

    residual: float
    at: Beliefs
    bellman: float


@dataclass(frozen=True, slots=True, eq=False)
class PolicyBook:
    """The tables of a game.

    Attributes:
        game, terms: whose they are. more: grid points beside the even ones.
        tables: the last stage first; one of an endless game.
        mark: a fingerprint of them, bit for bit: two agents that break ties otherwise play no equilibrium.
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
        """Of beliefs."""
        return grid(self.game.types, self.terms.grid, self.more)

    def ahead(self, stage: int) -> Array | None:
        """The values after a stage, counted from 0."""
        if self.terms.endless:
            return self.tables[0].values
        left = self.terms.stages - 2 - stage
        return self.tables[left].values if left >= 0 else None

    def outlook(self, ahead: Array | None) -> StageGame:
        """A stage with these values after it."""
        return outlook(self.game, self.terms, self.grid, ahead)

    def verify(self) -> PolicyVerification:
        """T1 and T2 (spec 09, section 7) of all tables; the worst of each."""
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
        """What is played at any beliefs. On the grid it is what the table says; elsewhere the inner fixed
        point is solved again, with values read between the grid points: so nobody regrets anything there
        either.

        Args:
            stage: from 0. pi: agent by agent the pmf of its type.
        Returns:
            Probabilities of all agents, types and actions, one after the other; and the residual.
        """
        key = (self.mark, 0 if self.terms.endless else stage, pi)
        if key not in _PLAYED:
            if len(_PLAYED) >= MOST_KEPT:
                _PLAYED.clear()
            (_PLAYED[key],) = self.solved(stage, [pi])
        return _PLAYED[key]

    def solved(self, stage: int, many: Sequence[Beliefs]) -> list[tuple[Array, float]]:
        """``prescribed`` at many beliefs at once; the last bits may hang on which are together."""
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
        """Which of these the table has, and what it says."""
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
    """A stage of a game with these values after it."""
    unit = game.scale if terms.relative and game.scale else 1.0
    return StageGame(game, where, ahead, 1.0 - game.delta if terms.endless else 1.0, terms.unexpected, unit)


# Agents of one process come to the same beliefs: what was solved there is kept, for so many of them.
MOST_KEPT = 20_000
_PLAYED: dict[tuple[str, int, Beliefs], tuple[Array, float]] = {}
