"""Conformance checks on incentives: concavity, best responses, equilibrium and contraction."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.testing.equilibrium import jacobian, residual
from vicinal.mechanisms.testing.instance import flat, unflat
from vicinal.mechanisms.testing.report import Finding, WorstCase
from vicinal.mechanisms.testing.search import Deviations, best_deviation

if TYPE_CHECKING:
    from collections.abc import Iterator

    from vicinal.mechanisms.testing.instance import Instance, Profile
    from vicinal.mechanisms.testing.norms import Contraction
    from vicinal.node.protocol.numbers import Matrix, Vector
    from vicinal.node.protocol.part import AgentId

# The tolerance for gains, relative to the size of the terms in a payoff. It is far above rounding error, and
# far below the effect of a wrong sign, factor or term.
GAIN = 1e-9
# The tolerance for residuals. The Nash solver stops at 1e-12, and a contract may amplify that error.
REST = 1e-9
# The least concave direction is computed from the full Hessian only for messages up to this size.
_SMALL = 40


def concave(instance: Instance) -> Finding:
    """Check that each agent's payoff is concave in its own message."""
    worst = WorstCase()
    for salt in range(2):
        profile = instance.random(100 + salt)
        for i in instance.some:
            search = Deviations(instance, i, profile, salt)
            for middle, half in _segments(search, profile[i]):
                points = [search.utility(middle + part * half) for part in (-1.0, 0.0, 1.0)]
                if not np.isfinite(points).all():
                    continue  # one of the points is not a valid message
                sag = 0.5 * (points[0] + points[2]) - points[1]
                scale = max(1.0, *(abs(u) for u in points))
                worst.see(
                    sag / scale,
                    f"{i} has payoff {points[1]:.6g} midway between two messages, less than "
                    "their mean payoff",
                )
    return worst.finding("concave", GAIN)


def _segments(search: Deviations, message: Matrix) -> Iterator[tuple[Matrix, Matrix]]:
    """Yield (midpoint, half-vector) of test segments: axis-aligned, random, and least concave."""
    rng, size = search.rng, search.instance.size
    for cell in np.ndindex(message.shape):
        half = np.zeros(message.shape)
        half[cell] = size * 10 ** rng.uniform(-2, 0)
        yield message, half
    for _ in range(40):
        scale = size * 10 ** rng.uniform(-2, 1)
        yield rng.normal(0, size, message.shape), scale * rng.normal(size=message.shape)
    if message.size <= _SMALL:
        step = 0.1 * size
        cells = [unit.reshape(message.shape) for unit in step * np.eye(message.size)]
        here, single = search.utility(message), [search.utility(message + unit) for unit in cells]
        bends = np.array(
            [
                [search.utility(message + a + b) - single[j] - single[k] + here for k, b in enumerate(cells)]
                for j, a in enumerate(cells)
            ]
        )
        if np.isfinite(bends).all():
            top = np.linalg.eigh(0.5 * (bends + bends.T))[1][:, -1].reshape(message.shape)
            yield from ((message, scale * size * top) for scale in (0.1, 1.0))


def best_response(instance: Instance) -> Finding:
    """Check that no message beats an agent's best response, at random messages of the other agents."""
    worst = WorstCase()
    for salt, scale in ((110, 1.0), (111, 0.1)):
        profile = instance.random(salt, scale)
        for i in instance.some:
            gain, reason = best_deviation(instance, i, {**profile, i: instance.reply(i, profile)}, salt)
            worst.see(gain, f"{reason}, at random messages of the others")
    return worst.finding("best response is best", GAIN)


def fixed_point(instance: Instance) -> Finding:
    """Check that each agent's best response to the Nash message is its own Nash message."""
    if instance.nash is None:
        return Finding("fixed point", float("nan"), REST, instance.found)
    worst = WorstCase()
    worst.see(residual(instance, instance.nash), f"{instance.found}: {_farthest(instance, instance.nash)}")
    return worst.finding("fixed point", REST)


def _farthest(instance: Instance, profile: Profile) -> str:
    off = {i: float(np.abs(instance.reply(i, profile) - profile[i]).max()) for i in instance.agents}
    agent = max(off, key=lambda i: off[i])
    return f"the best response of {agent} is {off[agent]:.3g} away from its message"


def no_deviation(instance: Instance) -> Finding:
    """Check that no agent gains by deviating from the Nash message."""
    assert instance.nash is not None
    worst = WorstCase()
    for i in instance.some:
        gain, reason = best_deviation(instance, i, instance.nash, 120)
        worst.see(gain, f"{reason}, at the Nash message")
    return worst.finding("no profitable deviation", GAIN)


def contracts(instance: Instance) -> Finding:
    """Check that one round of best responses shrinks distances between profiles by the claimed factor."""
    claim = instance.contraction
    assert claim is not None
    if not claim.bound < 1:
        return Finding("contraction", claim.bound, 1 - 1e-15, "a bound of 1 or more is not a contraction")
    worst = WorstCase()
    for salt, scale in ((130, 1.0), (131, 0.1), (132, 5.0)):
        profile = instance.random(salt, scale)
        replies = instance.replies(profile)
        for words, step in _steps(instance, claim, profile, salt):
            moved = {i: profile[i] + step[i] for i in profile}
            if not all(instance.admissible(i, moved[i]) for i in instance.agents):
                continue
            before = claim.norm({i: moved[i] - profile[i] for i in profile})
            answers = instance.replies(moved)
            after = claim.norm({i: answers[i] - replies[i] for i in profile})
            worst.see(after / before, f"a distance of {before:.3g} becomes {after:.3g}, along {words}")
    return worst.finding("contraction", claim.bound * (1 + 1e-9))


def _steps(
    instance: Instance, claim: Contraction, profile: Profile, salt: int
) -> Iterator[tuple[str, dict[AgentId, Matrix]]]:
    """Yield perturbations of a profile: random ones, and the worst case for each entry of the response."""
    rng = np.random.default_rng([instance.seed, 4, salt])
    weights = {i: claim.scale(i, message)[:, None] for i, message in profile.items()}
    for k in range(30):
        size = instance.size * 10 ** rng.uniform(-2, 0.5)
        step = {i: rng.normal(size=m.shape) * size * weights[i] for i, m in profile.items()}
        yield (
            "a random direction",
            {i: np.sign(s) * size * weights[i] if k % 2 else s for i, s in step.items()},
        )
    # Compute only one Jacobian. It is expensive, and constant for quadratic utilities.
    slopes = jacobian(instance, profile) if salt == 130 else None
    if slopes is None:
        return
    scale = flat({i: np.broadcast_to(weights[i], m.shape) for i, m in profile.items()})
    goods = next(iter(profile.values())).shape[1]
    for k in range(len(slopes)):
        direction = scale * _steepest(slopes, k, goods, scale, claim.block)
        yield (
            f"the direction to which entry {k} is most sensitive",
            unflat(instance.size * direction, profile),
        )


def _steepest(slopes: Matrix, k: int, goods: int, scale: Vector, block: bool) -> Vector:
    """Return the perturbation of unit weighted norm that changes entry k of the response the most."""
    if not block:
        return np.where(slopes[k] < 0, -1.0, 1.0)
    # Use alternating maximisation for the block norm. For a fixed u, u . sum_b J_b d_b is largest with each
    # d_b along J_b' u. Then u is set along the resulting sum.
    first = k - k % goods
    blocks = (slopes[first : first + goods] * scale).reshape(goods, -1, goods)
    direction = np.eye(goods)[k % goods]
    for _ in range(10):
        along = np.einsum("k,kbl->bl", direction, blocks)
        lengths = np.linalg.norm(along, axis=1, keepdims=True)
        along = np.divide(along, lengths, out=np.zeros_like(along), where=lengths > 0)
        answer = np.einsum("kbl,bl->k", blocks, along)
        if not (length := np.linalg.norm(answer)) > 0:
            break
        direction = answer / length
    return np.asarray(along.ravel())
