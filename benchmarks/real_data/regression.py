"""The logistic regression that vicinal and DISROPT both solve. It imports neither of them."""

from typing import Any

import numpy as np

AGENTS = 8
STEP = 5.0
_ROWS = 100


class LogisticLoss:
    """One agent's regularised loss on random rows, into which the labels are multiplied."""

    def __init__(self, agent: int, entries: int) -> None:
        self._rows = np.random.default_rng(agent).standard_normal((_ROWS, entries)) / 32

    def subgradient(self, x: Any) -> Any:
        """Return the gradient. DISROPT asks for it by this name."""
        return 0.01 * x - (1 - np.tanh(self._rows @ x / 2)) @ self._rows / (2 * _ROWS)
