"""Layouts for small graphs. Positions have shape (n, 2) and are centred on the origin."""

from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

    NodePositions = NDArray[np.float64]

STRESS_ITERATIONS = (
    300  # The number of iterations of the stress layout. A layout of 60 nodes converges much sooner.
)


def circular_layout(n: int) -> NodePositions:
    """Place n nodes evenly on the unit circle, clockwise from the top."""
    angle = 2 * np.pi * np.arange(n) / n
    return np.column_stack([np.sin(angle), -np.cos(angle)])


def stress_layout(distances: NodePositions) -> NodePositions:
    """Return 2D positions for a graph's nodes whose distances approximate the hop distances. The layout is
    rotated so that its long side lies along the x axis.

    Stress majorisation (SMACOF) with weights 1/d^2 starts from classical scaling.

    Args:
        distances: (n, n) hop counts; symmetric, finite, and zero only on the diagonal.
    """
    n = len(distances)
    centring = np.eye(n) - 1 / n
    values, vectors = np.linalg.eigh(-0.5 * centring @ distances**2 @ centring)
    positions = vectors[:, -2:] * np.sqrt(np.maximum(values[-2:], 1e-6))
    weights = 1 / (distances + np.eye(n)) ** 2 - np.eye(n)
    # The Laplacian is singular for shifts of all nodes. Adding 1/n cures that, and moves no centred layout.
    inverse = np.linalg.inv(np.diag(weights.sum(1)) - weights + 1 / n)
    for _ in range(STRESS_ITERATIONS):
        gaps = np.linalg.norm(positions[:, None] - positions[None], axis=2)
        pull = -weights * distances / np.maximum(gaps, 1e-9)
        positions = inverse @ (pull - np.diag(pull.sum(1))) @ positions
    positions = positions - positions.mean(0)
    return np.asarray(positions @ np.linalg.svd(positions, full_matrices=False)[2].T)
