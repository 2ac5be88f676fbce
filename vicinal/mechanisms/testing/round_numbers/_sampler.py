"""Helpers that sample small test problems with simple numbers, and compute their answers by bisection."""

import itertools
import random
from collections.abc import Callable
from typing import Any

SHAPES = ("random", "corner", "ties", "zeros", "two agents")
MONEY_UNITS = ((1.0, 1e9), (1.0, 1e-6))
AMOUNT_UNITS = ((1e9, 1.0), (1e-6, 1.0))


class CaseSampler:
    """The agent ids and the seeded random generator from which one test problem is built."""

    def __init__(self, mechanism: str, shape: str, seed: int) -> None:
        self.mechanism, self.shape = mechanism, shape
        self.name = f"{mechanism}, {shape}, seed {seed}"
        self.random = random.Random(self.name)
        self.agents = ["a1", "a2"] if shape == "two agents" else ["a1", "a2", "a3", "a4"]

    def draw_integer(self, low: int, high: int) -> float:
        """Return a whole number from ``low`` to ``high``."""
        return float(self.random.randint(low, high))

    def draw_integer_per_agent(self, low: int, high: int) -> dict[str, float]:
        """Return a random whole number for each agent. In the problem variant ``ties``, all get the
        same one.
        """
        if self.shape == "ties":
            return dict.fromkeys(self.agents, self.draw_integer(low, high))
        return {agent: self.draw_integer(low, high) for agent in self.agents}

    def build_scenario(
        self, environment: dict[str, Any], *, hub: bool = False, **settings: Any
    ) -> dict[str, Any]:
        """Return a scenario for this test problem. By default the communication graph is a path. If ``hub``
        is true, the users of each shared link form a star instead.
        """
        path = {"nodes": self.agents, "edges": [list(edge) for edge in itertools.pairwise(self.agents)]}
        return {
            "topology": {"links": "hub"} if hub else path,
            "environment": environment,
            "mechanism": {"name": self.mechanism, **settings},
        }


def bisect_decreasing(function: Callable[[float], float], low: float, high: float) -> float:
    """Return the first point at which a nonincreasing function is at most 0, or else ``high``."""
    for _ in range(52):
        middle = (low + high) / 2
        low, high = (middle, high) if function(middle) > 0 else (low, middle)
    return high
