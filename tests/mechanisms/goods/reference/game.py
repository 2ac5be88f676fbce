"""Game-theoretic helpers for the reference mechanisms: messages, payoffs, derivatives and distances."""

import math

import numpy as np

from tests.mechanisms.goods.reference.literal_summary import Summary
from tests.mechanisms.goods.reference.literal_table import Table
from tests.mechanisms.goods.reference.model import Array

Literal = Table | Summary


def message[P: tuple[Array, ...]](mechanism: Literal, m: P, i: int) -> Array:
    """Extract agent i's message from ``m``, which holds all agents' messages.

    The result has one column per good, and its rows are in the order of ``mechanism.said_by(i)``.
    """
    return np.array([m[part][row] for part, row in mechanism.said_by(i)])


def with_message[P: tuple[Array, ...]](mechanism: Literal, m: P, i: int, rows: Array) -> P:
    """Return a copy of the profile with agent i's message replaced."""
    result = tuple(part.copy() for part in m)
    for (part, row), values in zip(mechanism.said_by(i), rows, strict=True):
        result[part][row] = values
    return result  # type: ignore[return-value]


def profile(mechanism: Literal, messages: dict[int, Array]) -> tuple[Array, ...]:
    """Assemble a profile from the agents' messages. Missing messages are zero."""
    result = mechanism.zero()
    for i, rows in messages.items():
        for (part, row), values in zip(mechanism.said_by(i), rows, strict=True):
            result[part][row] = values
    return result


def utility(mechanism: Literal, m: tuple[Array, ...], i: int) -> float:
    """Return agent i's payoff u_i(m) = v_i(x_i(m)) - t_i(m)."""
    value = mechanism.v.value(mechanism.allocation(m))[i]  # type: ignore[arg-type]
    return float(value - mechanism.tax(m)[i])  # type: ignore[arg-type]


def utility_of(mechanism: Literal, m: tuple[Array, ...], i: int, rows: Array) -> float:
    return utility(mechanism, with_message(mechanism, m, i, rows), i)


def gradient(mechanism: Literal, m: tuple[Array, ...], i: int, at: Array, step: float) -> Array:
    """Return the gradient of agent i's payoff with respect to its own message. It uses central differences,
    which are exact up to rounding for a quadratic payoff.
    """
    result = np.empty(at.shape)
    for cell in np.ndindex(at.shape):
        move = np.zeros(at.shape)
        move[cell] = step
        up, down = utility_of(mechanism, m, i, at + move), utility_of(mechanism, m, i, at - move)
        result[cell] = (up - down) / (2 * step)
    return result


def hessian(mechanism: Literal, m: tuple[Array, ...], i: int, at: Array) -> Array:
    """Return the Hessian of agent i's quadratic payoff with respect to its own message, by second differences
    with step 1.
    """
    cells = list(np.ndindex(at.shape))

    def moved(*which: tuple[int, ...]) -> float:
        rows = at.copy()
        for cell in which:
            rows[cell] += 1.0
        return utility_of(mechanism, m, i, rows)

    origin, single = moved(), [moved(cell) for cell in cells]
    return np.array(
        [
            [moved(a, b) - single[k] - single[j] + origin for j, b in enumerate(cells)]
            for k, a in enumerate(cells)
        ]
    )


def flat(m: tuple[Array, ...]) -> Array:
    return np.concatenate([part.ravel() for part in m])


def unflat(mechanism: Literal, x: Array) -> tuple[Array, ...]:
    result, start = [], 0
    for part in mechanism.zero():
        result.append(x[start : start + part.size].reshape(part.shape))
        start += part.size
    return tuple(result)


def jacobian(mechanism: Literal) -> Array:
    """Return the Jacobian of the joint best response, which is affine for quadratic utilities."""
    size = flat(mechanism.zero()).size
    origin = flat(mechanism.best_response(mechanism.zero()))  # type: ignore[arg-type]
    columns = [flat(mechanism.best_response(unflat(mechanism, e))) - origin for e in np.eye(size)]  # type: ignore[arg-type]
    return np.array(columns).T


def spectral_radius(mechanism: Literal) -> float:
    return float(np.abs(np.linalg.eigvals(jacobian(mechanism))).max())


def distance(one: tuple[Array, ...], other: tuple[Array, ...]) -> float:
    """Return the 2-norm distance between two profiles."""
    return math.sqrt(sum(float(np.square(a - b).sum()) for a, b in zip(one, other, strict=True)))


def largest(m: tuple[Array, ...]) -> float:
    return max(float(np.abs(part).max()) for part in m)


def mean(*profiles: tuple[Array, ...]) -> tuple[Array, ...]:
    return tuple(sum(parts) / len(profiles) for parts in zip(*profiles, strict=True))


def rounds(
    mechanism: Literal, target: tuple[Array, ...], tolerance: float, limit: int, memory: int | str = 1
) -> int:
    """Count the rounds of best response, starting from all-zero messages, until the messages are within
    ``tolerance`` of ``target`` in the 2-norm.

    ``memory``: the number of rounds averaged over (1: Cournot), or "exponential" for (4.31).
    """
    respond = mechanism.best_response
    m = mechanism.zero()
    past, r = [m], m
    for k in range(1, limit + 1):
        if memory == "exponential":
            m = respond(mean(m, r))  # type: ignore[arg-type]
            r = mean(m, r)  # type: ignore[assignment]
        else:
            m = respond(mean(*past) if len(past) > 1 else m)  # type: ignore[arg-type]
            past = [*past, m][-int(memory) :]
        if distance(m, target) <= tolerance:
            return k
    raise AssertionError(f"still {distance(m, target):.3g} away after {limit} rounds")
