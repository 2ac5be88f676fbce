"""Lies of agents that report a type: another one."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from vicinal.interface.strategies.bundled import Scale, Shift
from vicinal.interface.strategies.strategy import Strategy

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


class Misreport(Strategy):
    """Report the type that is ``size`` steps higher, or lower if it is negative; honest at 0. Where nudges
    are allowed it asks for the one that suits the lie best."""

    honest = 0.0
    sizes = (-1.0, 0.0, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if size != int(size):
            raise ValueError(f"size {size:g}: expected a whole number of steps between types")
        super().__init__(size, seed)


class Nudge(Strategy):
    """Report the truth and ask for ``size`` times the largest nudge beside the share; -1 to 1, honest
    at 0."""

    honest = 0.0
    sizes = (-0.99, -0.5, 0.0, 0.5, 0.99, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not -1.0 <= size <= 1.0:
            raise ValueError(f"size {size:g}: expected a number from -1 to 1")
        super().__init__(size, seed)


STRATEGIES: Mapping[str, type[Strategy]] = {
    "misreport": Misreport,
    "nudge": Nudge,
    "scale": Scale,
    "shift": Shift,
}


def reported(strategy: Any, kind: int, types: Sequence[float]) -> int:
    """The number of the type that an agent with this strategy says it is.

    One that plays another utility says the type that is nearest to it; of two as near the lower one.
    """
    if isinstance(strategy, Misreport):
        return min(max(kind + int(strategy.size), 0), len(types) - 1)
    lie = strategy.lie(False)
    claimed = lie.scale * types[kind] + lie.shift
    return min(range(len(types)), key=lambda k: (abs(types[k] - claimed), k))


def nudged(strategy: Any, kind: int, said: int, most: float) -> float:
    """What an agent with this strategy asks for beside its share, having said that it is of that type.

    Args:
        most: the bound of nudges; 0 where there are none.
    """
    if isinstance(strategy, Nudge):
        return strategy.size * most
    return 0.999 * most * ((kind > said) - (kind < said))
