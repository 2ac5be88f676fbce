"""Lotteries over assignments that a regulariser makes smooth: bistochastic matrices, many of them at once.

The problem is max <W, x> + sum f(x) with rows and columns that sum to 1; f is strictly concave, so there is
one answer. Its dual has a price for each row and column, and Newton's method finds them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Batch = NDArray[np.float64]

KINDS = ("entropy", "log", "inv")
# What rows and columns may miss.
ACCURATE = 1e-9
_GOAL, _ROUGH, _STEPS, _HALVINGS = 1e-12, 1e-2, 200, 60
# Small regularisers are reached from large ones, so many times smaller in each stage.
_STAGE = 2.0


def solve(weights: Batch, kind: str, beta: float) -> tuple[Batch, Batch]:
    """The answers (B, n, n) to problems (B, n, n), and their values (B,).

    Args:
        kind: f is -beta x log x (``entropy``), beta log x (``log``) or -beta/x (``inv``).
    Raises:
        ArithmeticError: if rows and columns do not come to 1.
    """
    count, n, _ = weights.shape
    stage = max(beta, float(np.ptp(weights)))
    b: Batch = np.zeros((count, n))
    a = _rows(weights, b, kind, stage)
    while True:
        a, b = _newton(weights, a, b, kind, stage, _GOAL if stage == beta else _ROUGH)
        if stage == beta:
            break
        stage = max(beta, stage / _STAGE)
        if kind == "entropy":
            a = _rows(weights, b, kind, stage)
    x, _, value = _at(weights, a, b, kind, beta)
    off = max(float(np.abs(x.sum(axis=axis) - 1.0).max()) for axis in (1, 2))
    if not off <= ACCURATE:
        raise ArithmeticError(f"row and column sums differ from 1 by {off:.2g}; expected at most {ACCURATE}")
    return x, value


def _rows(weights: Batch, b: Batch, kind: str, beta: float) -> Batch:
    """Prices of rows to begin with: with entropy those that are right for these of columns."""
    net = weights - b[:, None, :]
    top = net.max(axis=2)
    if kind != "entropy":
        first: Batch = top + beta * weights.shape[1] ** (1 if kind == "log" else 2)
        return first
    whole: Batch = top + beta * (np.log(np.exp((net - top[:, :, None]) / beta).sum(axis=2)) - 1.0)
    return whole


def _at(weights: Batch, a: Batch, b: Batch, kind: str, beta: float) -> tuple[Batch, Batch, Batch]:
    """x, its slope in the net weight, and the dual value; infinite where there is none."""
    net = weights - a[:, :, None] - b[:, None, :]
    sums = a.sum(axis=1) + b.sum(axis=1)
    with np.errstate(all="ignore"):
        if kind == "entropy":
            x = np.exp(net / beta - 1.0)
            slope, parts = x / beta, beta * x
        elif kind == "log":
            x = -beta / net
            slope, parts = x * x / beta, beta * (np.log(x) - 1.0)
        else:
            x = np.sqrt(-beta / net)
            slope, parts = x**3 / (2.0 * beta), -2.0 * beta / x
        value = sums + parts.sum(axis=(1, 2))
    good = np.isfinite(value) & (True if kind == "entropy" else (net < 0.0).all(axis=(1, 2)))
    return x, slope, np.where(good, value, np.inf)


def _newton(weights: Batch, a: Batch, b: Batch, kind: str, beta: float, goal: float) -> tuple[Batch, Batch]:
    x, slope, value = _at(weights, a, b, kind, beta)
    last = np.inf
    for _ in range(_STEPS):
        rows, columns = x.sum(axis=2) - 1.0, x.sum(axis=1) - 1.0
        off = max(float(np.abs(rows).max()), float(np.abs(columns).max()))
        if off <= goal or 0.1 * ACCURATE >= off >= 0.5 * last:  # rounding lets it come no nearer
            break
        last = off
        bend = slope.sum(axis=2)
        scaled = slope / bend[:, :, None]
        # The last column keeps its price: only differences matter.
        schur = -np.einsum("bij,bik->bjk", slope, scaled)
        diagonal = np.arange(schur.shape[1])
        # Near an assignment whole groups of prices may move together at no cost: a ridge keeps them where
        # they are.
        schur[:, diagonal, diagonal] += slope.sum(axis=1) * (1.0 + 1e-9)
        right = columns - np.einsum("bij,bi->bj", scaled, rows)
        db: Batch = np.zeros_like(b)
        db[:, :-1] = np.linalg.solve(schur[:, :-1, :-1], right[:, :-1, None])[:, :, 0]
        da = (rows - np.einsum("bij,bj->bi", slope, db)) / bend
        gain = (rows * da).sum(axis=1) + (columns * db).sum(axis=1)
        part = np.ones(len(value))
        for _ in range(_HALVINGS):
            moved = b + part[:, None] * db
            # With entropy the prices of rows follow from those of columns, whatever the step: it may be
            # longer.
            rowwise = _rows(weights, moved, kind, beta) if kind == "entropy" else a + part[:, None] * da
            tried = _at(weights, rowwise, moved, kind, beta)
            poor = ~(tried[2] <= value - 1e-4 * part * gain + 1e-13 * (1.0 + np.abs(value)))
            if not poor.any():
                break
            part[poor] *= 0.5
        else:
            break
        a, b = rowwise, moved
        x, slope, value = tried
    return a, b


def decompose(chances: Any, number: float) -> list[int]:
    """An assignment drawn by a number in [0, 1) out of a lottery that has these chances."""
    from vicinal.mechanisms.apex.assignment import assign

    left, reached, n = np.array(chances, float), 0.0, len(chances)
    column = np.arange(n)
    for _ in range(n * n):
        # The assignment whose rarest place is as frequent as can be would be best; the likeliest one does.
        weights = np.round(np.log(np.maximum(left, 1e-12)) * 2**20).astype(np.int64)
        column = assign(weights - weights.min()).column
        part = float(left[np.arange(n), column].min())
        reached += part
        if number < reached or part <= 1e-12:
            break
        left[np.arange(n), column] -= part
    return [int(j) for j in column]
