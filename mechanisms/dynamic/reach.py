"""Everything that play can come to, and the best that an agent can do there against the others' equilibrium.

Public beliefs follow from public actions and prescriptions, whoever deviates. So an agent faces a decision
problem whose state are the public beliefs and its own type: its best strategy of all, however clever, is
found by going back through the beliefs that can be reached.
"""

from __future__ import annotations

import itertools
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.dynamic import beliefs as public
from vicinal.mechanisms.dynamic.recursion import split

if TYPE_CHECKING:
    from collections.abc import Callable

    from vicinal.mechanisms.dynamic.arrays import Array
    from vicinal.mechanisms.dynamic.book import Beliefs, PolicyBook

# Beliefs that are looked at in all; play that can come to more is not judged.
MOST = 4000
# Beliefs that differ by less are one: rounding.
SAME = 12


@dataclass(frozen=True, slots=True, eq=False)
class BeliefNode:
    """Beliefs that can be reached.

    Attributes:
        pi: agent by agent. gamma: the prescriptions there, agent by agent (K, A).
        then: action profile -> where the next stage begins.
    """

    pi: Beliefs
    gamma: tuple[Array, ...]
    then: dict[tuple[int, ...], int]


@dataclass(frozen=True, slots=True, eq=False)
class ReachableBeliefs:
    """All of them, stage by stage from the prior on; after the last stage beliefs without prescriptions.

    Attributes:
        regret: the largest residual of a prescription.
    """

    book: PolicyBook
    stages: list[list[BeliefNode]]
    last: list[Beliefs]
    after: Array
    regret: float

    @property
    def beliefs(self) -> list[Beliefs]:
        """Those at which somebody's future is read off a table."""
        every = [node.pi for stage in self.stages for node in stage]
        return [*every, *self.last] if self.book.terms.endless else every

    @property
    def off(self) -> float:
        """How far one of them is from the grid at most; what is on it has exact values."""
        worst = 0.0
        for j, axis in enumerate(self.book.grid.axes):
            own = np.unique(np.array([pi[j] for pi in self.beliefs]), axis=0)
            apart = np.abs(own[:, None] - axis.points[None]).max(axis=2).min(axis=1)
            worst = max(worst, float(apart.max()))
        return worst

    def worth(self, i: int, choose: Callable[[Array, Array, int, int], float]) -> Array:
        """What an agent expects from the start on, by type, (K,).

        Args:
            i: the agent's place.
            choose: (value of every action, prescriptions of all its types (K, A), type, stage) -> what the
                agent gets there.
        """
        game, first = self.book.game, sum(self.book.game.types[:i])
        ahead = self.after[:, first : first + game.types[i]]
        for stage in reversed(range(len(self.stages))):
            here = np.zeros((len(self.stages[stage]), game.types[i]))
            for n, node in enumerate(self.stages[stage]):
                q = self._actions(node, i, ahead)
                for x in range(game.types[i]):
                    here[n, x] = choose(q[x], node.gamma[i], x, stage)
            ahead = here
        result: Array = ahead[0]
        return result

    def allowed(self) -> float:
        """What a strategy can gain at most, by regrets and errors of values at all these beliefs.

        Where a type regrets r, and the table is off by e from what the prescriptions are worth, the best
        strategy is above the table by no more than r + e, and the rule below it by no more than e, beside
        delta times the same of the next stage.
        """
        found, ahead = 0.0, self.after
        for stage in reversed(range(len(self.stages))):
            here = _read(self.book, stage, [node.pi for node in self.stages[stage]])
            worst, first = 0.0, 0
            for i, types in enumerate(self.book.game.types):
                own = slice(first, first + types)
                for n, node in enumerate(self.stages[stage]):
                    q = self._actions(node, i, ahead[:, own])
                    rule = (q * node.gamma[i]).sum(axis=1)
                    regret, off = q.max(axis=1) - rule, np.abs(rule - here[n, own])
                    worst = max(worst, float((regret + 2.0 * off).max()))
                first += types
            found, ahead = worst + self.book.game.delta * found, here
        return found

    def _actions(self, node: BeliefNode, i: int, ahead: Array) -> Array:
        """(K, A): what every action of every type is worth."""
        game, weight = self.book.game, self.book.outlook(None).weight
        q = np.zeros((game.types[i], game.actions[i]))
        others = [j for j in range(len(game.agents)) if j != i]
        for profile in game.profiles():
            chance = [np.array(node.pi[j]) * node.gamma[j][:, profile[j]] for j in others]
            likely = float(np.prod([c.sum() for c in chance]))
            kernel = game.kernels[i]
            future = ahead[node.then[profile]]
            q[:, profile[i]] += likely * game.delta * (future if kernel is None else kernel[profile] @ future)
            for types in itertools.product(*(range(game.types[j]) for j in others)):
                p = float(np.prod([c[x] for c, x in zip(chance, types, strict=True)]))
                if p:
                    for x in range(game.types[i]):
                        at = [0] * len(game.agents)
                        at[i] = x
                        for j, y in zip(others, types, strict=True):
                            at[j] = y
                        q[x, profile[i]] += p * weight * float(game.rewards[i][(*at, *profile)])
        return q


def reach(book: PolicyBook) -> ReachableBeliefs | None:
    """Follow every action profile from the prior on.

    If that leads to more than MOST beliefs: None; of an endless game the stages before, since its table says
    what follows.
    """
    game, terms = book.game, book.terms
    level: list[Beliefs] = [game.prior]
    stages: list[list[BeliefNode]] = []
    seen, regret = 0, 0.0
    for stage in range(terms.stages):
        seen += len(level)
        if seen > MOST:
            if terms.endless and stages:
                break
            return None
        found = book.solved(stage, level)
        following: dict[Beliefs, int] = {}
        nodes: list[BeliefNode] = []
        next_level: list[Beliefs] = []
        for pi, (flat, residual) in zip(level, found, strict=True):
            regret = max(regret, residual)
            gamma = tuple(g[:, :, 0] for g in split(game, flat[None]))
            then = {}
            for profile in game.profiles():
                moved = public.after(game, tuple(map(np.array, pi)), gamma, profile, terms.unexpected)
                beliefs = tuple(tuple(map(float, belief)) for belief in moved)
                key = tuple(tuple(round(p, SAME) for p in belief) for belief in beliefs)
                if key not in following:
                    following[key] = len(next_level)
                    next_level.append(beliefs)
                then[profile] = following[key]
            nodes.append(BeliefNode(pi, gamma, then))
        stages.append(nodes)
        level = next_level
    return ReachableBeliefs(book, stages, level, _read(book, len(stages), level), regret)


def _read(book: PolicyBook, stage: int, beliefs: list[Beliefs]) -> Array:
    """What the tables say that a stage and all later ones are worth there, (M, K of all)."""
    table = book.ahead(stage - 1)
    if table is None:
        return np.zeros((len(beliefs), sum(book.game.types)))
    around = [axis.between(np.array([pi[j] for pi in beliefs]).T) for j, axis in enumerate(book.grid.axes)]
    return book.grid.read(table, around)


def played(q: Array, gamma: Array, x: int, stage: int) -> float:
    """By the rule."""
    return float(q @ gamma[x])


def best(q: Array, gamma: Array, x: int, stage: int) -> float:
    """The best of all strategies."""
    return float(q.max())


def gain(everything: ReachableBeliefs) -> float:
    """The most that any type of any agent gains by the best strategy over the rule, from the start on."""
    gains = [
        everything.worth(i, best) - everything.worth(i, played)
        for i in range(len(everything.book.game.agents))
    ]
    return max(0.0, *(float(g.max()) for g in gains))
