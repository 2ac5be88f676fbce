"""Deviation strategies for fair sharing."""

from collections.abc import Mapping, Sequence

from vicinal.interface.strategies.bundled import Scale, Shift
from vicinal.interface.strategies.strategy import Strategy


class MisreportType(Strategy):
    """Report a type that is ``size`` places above the true one in the list of types.
    A negative size reports a lower type, and size 0 is honest. If agents may request a change to their share
    (a nudge), also request the most profitable one.
    """

    honest = 0.0
    sizes = (-1.0, 0.0, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if size != int(size):
            raise ValueError(f"size {size:g}: expected a whole number of steps between types")
        super().__init__(size, seed)


class RequestNudge(Strategy):
    """Report the true type, but request ``size`` times the largest allowed change to the agent's share.
    The size ranges from -1 to 1, and size 0 is honest.
    """

    honest = 0.0
    sizes = (-0.99, -0.5, 0.0, 0.5, 0.99, 1.0)

    def __init__(self, size: float, seed: int = 0) -> None:
        if not -1.0 <= size <= 1.0:
            raise ValueError(f"size {size:g}: expected a number from -1 to 1")
        super().__init__(size, seed)


STRATEGIES: Mapping[str, type[Strategy]] = {
    "misreport": MisreportType,
    "nudge": RequestNudge,
    "scale": Scale,
    "shift": Shift,
}


def reported_type_index(strategy: Strategy, kind: int, types: Sequence[float]) -> int:
    """Return the index of the type that an agent with this strategy reports.

    A strategy that distorts the utility reports the nearest type, or the lower one in a tie.
    """
    if isinstance(strategy, MisreportType):
        return min(max(kind + int(strategy.size), 0), len(types) - 1)
    misreport = strategy.lie(False)
    claimed = misreport.scale * types[kind] + misreport.shift
    return min(range(len(types)), key=lambda k: (abs(types[k] - claimed), k))


def requested_nudge(strategy: Strategy | int | None, kind: int, said: int, most: float) -> float:
    """Return how much of the good an agent requests on top of its share, if its true type is ``kind`` and it
    reports ``said``.

    Args:
        most: the bound on the amount; 0 if nudges are disabled.
    """
    if isinstance(strategy, RequestNudge):
        return strategy.size * most
    return 0.999 * most * ((kind > said) - (kind < said))
