"""The scaling of inputs, the test for convergence and the measurements, shared by both synchrony modes."""

from __future__ import annotations

import math
import sys
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.node.consensus._gossip.mixers import array_of
from vicinal.node.protocol import Say

if TYPE_CHECKING:
    from collections.abc import Generator, Iterable

    from vicinal.node.protocol import AgentConfig, Heard
    from vicinal.node.protocol.numbers import Vector

BLOCK = 25_000  # numbers averaged at a time; five arrays of this length fit into a message
MOST_RECORDED = 16  # longer vectors are recorded and displayed by their norm
ROUNDING = 1e-10  # a smaller spread, relative to the range, is attributed to rounding if it stops shrinking


def enclose(values: Vector | None) -> Vector | None:
    """Return the rows (values, -values), whose maxima over agents give the range. None is a veto."""
    return None if values is None else np.array((values, -values))


def merge(own: Vector | None, others: Iterable[Vector | None]) -> Vector | None:
    """Return the range that contains all given ranges, or None if any of them is a veto."""
    for other in others:
        own = None if own is None or other is None else np.maximum(own, other)
    return own


def flood_range(config: AgentConfig, values: Vector, diameter: int) -> Generator[Say, Heard, Any]:
    """Return the range of each coordinate, followed by that of the weights, after D rounds."""
    bounds = enclose(np.append(values, config.private.get("weight", 1.0)))
    accepts = array_of(2, len(values) + 1)
    for _ in range(diameter):
        heard = yield Say(bounds, kind="range", accepts=accepts)
        bounds = merge(bounds, heard.messages.values())
    return bounds


class Scale:
    """The map of each coordinate onto [-1/2, 1/2], which makes rounding independent of units and offsets.

    Attributes:
        mass: the agent's weighted values, followed by its weight relative to the largest.
        tolerance: the allowed spread of each scaled coordinate.
    """

    def __init__(self, config: AgentConfig, values: Vector, bounds: Vector) -> None:
        high, low, stopping = bounds[0, :-1], -bounds[1, :-1], config.rules["stopping"]
        if bounds[0, -1] <= 0.0:
            raise ValueError("all connected agents have weight 0, so their mean is undefined")
        self._middle, self._width = 0.5 * (low + high), np.where(high > low, high - low, 1.0)
        weight = config.private.get("weight", 1.0) / bounds[0, -1]
        self.mass: Vector = weight * np.append((values - self._middle) / self._width, 1.0)
        self.tolerance = stopping["tolerance"] / (1.0 if stopping.get("relative") else self._width)

    def estimate(self, mass: Vector) -> Vector | None:
        """Return the scaled estimate, or None while the agent holds no weight."""
        size = len(self._middle)
        return mass[:size] / mass[size] if mass[size] > 1e-280 else None

    def restore(self, estimate: Vector) -> Vector:
        """Convert a scaled estimate to the unit of the inputs."""
        return self._middle + estimate * self._width


class SpreadTest:
    """The decision at the end of each window. All agents hold the same range, so they decide alike.

    Attributes:
        state: the number of windows, the smallest spread, the window that had it, whether the estimates have
            converged, and the reason for a stall or None.
    """

    def __init__(self, config: AgentConfig, scale: Scale, agents: int, state: Any = None) -> None:
        self._tolerance = scale.tolerance
        period = len(config.rules.get("graphs", ()))
        self._patience = 32 * max(1, period) / config.rules.get("edge_probability", 1.0)
        # A sequence that connected the agents at the start may no longer do so after one has left.
        self._limit = self._patience * agents if period else math.inf
        self.state: tuple[int, float, int, bool, str | None]
        self.state = state or (0, sys.float_info.max, 0, False, None)

    @property
    def ended(self) -> bool:
        """Whether the agents stop."""
        return self.state[3] or self.state[4] is not None

    def decide(self, bounds: Vector | None) -> None:
        """Evaluate the range that the estimates had at the start of the window."""
        if self.ended:
            return
        window, best, since, converged, stalled = self.state
        if bounds is not None:
            spread = bounds[0] + bounds[1]
            converged = bool((spread <= self._tolerance).all())
            if spread.max() < best:
                best, since = float(spread.max()), window
        if not converged and best <= ROUNDING and window > 2 * since + self._patience:
            stalled = "values change only by rounding and do not meet the tolerance; raise stopping.tolerance"
        elif not converged and window > 2 * since + self._limit:
            stalled = "estimates stay apart; check that mechanism.graphs connects the remaining agents"
        self.state = (window + 1, best, since, converged, stalled)


def norm(values: Any) -> float:
    """Return the Euclidean norm, without overflow and independently of the BLAS library."""
    sizes = np.abs(values)
    largest = float(sizes.max()) or 1.0
    return largest * math.sqrt(np.square(sizes / largest).sum())


def measure(values: Vector) -> dict[str, float]:
    """Return the measurements of an estimate: its coordinates, or the norm of a long one."""
    if len(values) > MOST_RECORDED:
        return {"norm": norm(values)}
    if len(values) == 1:
        return {"estimate": float(values[0])}
    return {f"estimate.{k}": value for k, value in enumerate(values.tolist())}
