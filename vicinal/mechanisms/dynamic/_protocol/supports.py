"""Enumerate support patterns, which say what actions each type of each player may play. The solver tries one
pattern after another and returns the first equilibrium that it finds.

A *slot* is one type of an agent, or of a group of symmetric agents. A pattern lists the actions that each
slot may play. Patterns are ordered by their number of free probabilities, then lexicographically by their
mixed slots, then by the game's order of actions, with the last slot varying fastest.
"""

import functools
import itertools
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from vicinal.mechanisms.dynamic._protocol.exact_arrays import Array, Index

# The order in which the equilibrium search tries actions. There is one tuple of actions for each type of each
# player. Symmetric players use the same tuples.
type AllowedSupports = tuple[tuple[int, ...], ...]


@dataclass(frozen=True, slots=True, eq=False)
class SupportPatterns:
    """All support patterns with the same number of unknown mixing probabilities, in search order. A support
    pattern says which actions each type of each player may play.

    Attributes:
        base: (patterns, probabilities) the probabilities when all free variables are 0.
        up, down: (patterns, unknowns) the index of the probability that each unknown raises, and lowers.
    """

    base: Array
    up: Index
    down: Index

    def __len__(self) -> int:
        return len(self.base)

    def build_action_probabilities(self, which: Index, free: Array) -> Array:
        """Build the complete action probabilities of a batch of candidate strategies, one column per
        candidate.

        ``which`` selects each candidate's support pattern, and ``free`` (unknowns, batch) gives its mixing
        probabilities.
        """
        flat = np.ascontiguousarray(self.base[which].T)
        columns = np.arange(len(which))
        for v in range(len(free)):
            flat[self.up[which, v], columns] += free[v]
            flat[self.down[which, v], columns] -= free[v]
        return flat


@functools.lru_cache(maxsize=64)
def enumerate_support_patterns(tried: AllowedSupports) -> tuple[SupportPatterns, ...]:
    """Return all ways to choose the actions that each type plays. They are grouped by the number of unknown
    mixing probabilities, starting with pure strategies.
    """
    starts = [0, *itertools.accumulate(map(len, tried))]
    supports = [
        [(a,) for a in order]
        + [s for size in range(2, len(order) + 1) for s in itertools.combinations(range(len(order)), size)]
        for order in tried
    ]
    classes: dict[int, list[tuple[tuple[int, ...], tuple[int, ...]]]] = {}
    for choice in itertools.product(*(range(len(s)) for s in supports)):
        sizes = [len(supports[k][c]) for k, c in enumerate(choice)]
        mixed = tuple(k for k, size in enumerate(sizes) if size > 1)
        classes.setdefault(sum(sizes) - len(sizes), []).append((mixed, choice))
    pattern_classes = []
    for m in sorted(classes):
        ordered = sorted(classes[m])
        base = np.zeros((len(ordered), starts[-1]))
        up, down = np.zeros((2, len(ordered), m), np.int64)
        for row, (_, choice) in enumerate(ordered):
            v = 0
            for k, c in enumerate(choice):
                first, *others = supports[k][c]
                base[row, starts[k] + first] = 1.0
                for a in others:
                    up[row, v], down[row, v] = starts[k] + a, starts[k] + first
                    v += 1
        pattern_classes.append(SupportPatterns(base, up, down))
    return tuple(pattern_classes)
