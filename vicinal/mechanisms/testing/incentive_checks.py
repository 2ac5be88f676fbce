"""Conformance checks on incentives: concavity, best responses, equilibrium and contraction."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.testing.deviation_search import UnilateralPayoff, find_best_deviation
from vicinal.mechanisms.testing.equilibrium import best_response_jacobian, measure_nash_residual
from vicinal.mechanisms.testing.instance import flatten_profile, unflatten_profile
from vicinal.mechanisms.testing.report import Finding, WorstCase

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.contraction import Contraction
    from vicinal.mechanisms.testing.instance import Instance, Profile
    from vicinal.node.protocol.agent_config import AgentId
    from vicinal.node.protocol.numbers import Matrix, Vector

# The tolerance on an agent's gain from deviating, relative to the size of the terms in its payoff. Rounding
# errors stay far below it. A bug in a tax formula, such as a wrong sign, factor or term, far exceeds it.
GAIN_TOLERANCE = 1e-9
# The relative tolerance for checking that an equilibrium message equals the best response. It is looser than
# the equilibrium solver's 1e-12, because a mechanism may amplify the solver's error.
FIXED_POINT_TOLERANCE = 1e-9
# For messages with at most this many numbers, the concavity check also computes the payoff's Hessian and
# tests its least concave direction.
_MAX_HESSIAN_SIZE = 40


def check_payoff_concave(instance: Instance) -> Finding:
    """Check that each agent's payoff is concave in its own message."""
    worst = WorstCase()
    for salt in range(2):
        profile = instance.random(100 + salt)
        for i in instance.some:
            search = UnilateralPayoff(instance, i, profile, salt)
            for middle, half in _generate_test_segments(search, profile[i]):
                points = [search.utility(middle + offset * half) for offset in (-1.0, 0.0, 1.0)]
                if not np.isfinite(points).all():
                    continue  # one of the points is not a valid message
                sag = 0.5 * (points[0] + points[2]) - points[1]
                scale = max(1.0, *(abs(u) for u in points))
                worst.see(
                    sag / scale,
                    f"{i} has payoff {points[1]:.6g} midway between two messages, less than "
                    "their mean payoff",
                )
    return worst.finding("concave", GAIN_TOLERANCE)


def _generate_test_segments(search: UnilateralPayoff, message: Matrix) -> Iterator[tuple[Matrix, Matrix]]:
    """Yield line segments in an agent's message space on which to test that its payoff is concave.

    Each segment is (midpoint, offset to one end). They follow each axis, random directions and, for small
    messages, the least concave direction.
    """
    rng, size = search.rng, search.instance.size
    for cell in np.ndindex(message.shape):
        half = np.zeros(message.shape)
        half[cell] = size * 10 ** rng.uniform(-2, 0)
        yield message, half
    for _ in range(40):
        scale = size * 10 ** rng.uniform(-2, 1)
        yield rng.normal(0, size, message.shape), scale * rng.normal(size=message.shape)
    if message.size <= _MAX_HESSIAN_SIZE:
        step = 0.1 * size
        cells = [unit.reshape(message.shape) for unit in step * np.eye(message.size)]
        payoff, single = search.utility(message), [search.utility(message + unit) for unit in cells]
        hessian = np.array(
            [
                [
                    search.utility(message + a + b) - single[j] - single[k] + payoff
                    for k, b in enumerate(cells)
                ]
                for j, a in enumerate(cells)
            ]
        )
        if np.isfinite(hessian).all():
            top = np.linalg.eigh(0.5 * (hessian + hessian.T))[1][:, -1].reshape(message.shape)
            yield from ((message, scale * size * top) for scale in (0.1, 1.0))


def check_best_response_optimal(instance: Instance) -> Finding:
    """Check that no message gives an agent a higher payoff than its best response. The other agents send
    random messages.
    """
    worst = WorstCase()
    for salt, scale in ((110, 1.0), (111, 0.1)):
        profile = instance.random(salt, scale)
        for i in instance.some:
            gain, reason = find_best_deviation(instance, i, {**profile, i: instance.reply(i, profile)}, salt)
            worst.see(gain, f"{reason}, at random messages of the others")
    return worst.finding("best response is best", GAIN_TOLERANCE)


def check_nash_is_fixed_point(instance: Instance) -> Finding:
    """Check that each agent's equilibrium message is its best response to the others' equilibrium
    messages.
    """
    if instance.nash is None:
        return Finding("fixed point", float("nan"), FIXED_POINT_TOLERANCE, instance.found)
    worst = WorstCase()
    worst.see(
        measure_nash_residual(instance, instance.nash),
        f"{instance.found}: {_find_largest_response_gap(instance, instance.nash)}",
    )
    return worst.finding("fixed point", FIXED_POINT_TOLERANCE)


def _find_largest_response_gap(instance: Instance, profile: Profile) -> str:
    gaps = {i: float(np.abs(instance.reply(i, profile) - profile[i]).max()) for i in instance.agents}
    agent = max(gaps, key=lambda i: gaps[i])
    return f"the best response of {agent} is {gaps[agent]:.3g} away from its message"


def check_no_profitable_deviation(instance: Instance) -> Finding:
    """Check that no agent gains by changing its message at the Nash equilibrium."""
    assert instance.nash is not None
    worst = WorstCase()
    for i in instance.some:
        gain, reason = find_best_deviation(instance, i, instance.nash, 120)
        worst.see(gain, f"{reason}, at the Nash message")
    return worst.finding("no profitable deviation", GAIN_TOLERANCE)


def check_contraction_claim(instance: Instance) -> Finding:
    """Check that best responses are a contraction mapping with the factor that the mechanism claims.

    One round of best responses must shrink the distance between two message profiles by that factor.
    """
    claim = instance.contraction
    assert claim is not None
    if not claim.bound < 1:
        return Finding("contraction", claim.bound, 1 - 1e-15, "a bound of 1 or more is not a contraction")
    worst = WorstCase()
    for salt, scale in ((130, 1.0), (131, 0.1), (132, 5.0)):
        profile = instance.random(salt, scale)
        replies = instance.replies(profile)
        for description, step in _generate_perturbations(instance, claim, profile, salt):
            moved = {i: profile[i] + step[i] for i in profile}
            if not all(instance.admissible(i, moved[i]) for i in instance.agents):
                continue
            before = claim.norm({i: moved[i] - profile[i] for i in profile})
            if not before:
                continue  # an entry that depends on no message has no steepest direction
            moved_replies = instance.replies(moved)
            after = claim.norm({i: moved_replies[i] - replies[i] for i in profile})
            worst.see(after / before, f"a distance of {before:.3g} becomes {after:.3g}, along {description}")
    return worst.finding("contraction", claim.bound * (1 + 1e-9))


def _generate_perturbations(
    instance: Instance, claim: Contraction, profile: Profile, salt: int
) -> Iterator[tuple[str, dict[AgentId, Matrix]]]:
    """Yield perturbations of the agents' messages for the contraction check, each with a description.

    Random perturbations come first. They may be followed, for each number in the best responses, by the
    perturbation that moves that number the most.
    """
    rng = np.random.default_rng([instance.seed, 4, salt])
    weights = {i: claim.scale(i, message)[:, None] for i, message in profile.items()}
    for k in range(30):
        size = instance.size * 10 ** rng.uniform(-2, 0.5)
        step = {i: rng.normal(size=m.shape) * size * weights[i] for i, m in profile.items()}
        yield (
            "a random direction",
            {i: np.sign(s) * size * weights[i] if k % 2 else s for i, s in step.items()},
        )
    # Compute the Jacobian of the best responses only for the first random sample of messages (identified by
    # ``salt == 130``). It is expensive, and with quadratic utilities it is the same for every sample.
    slopes = best_response_jacobian(instance, profile) if salt == 130 else None
    if slopes is None:
        return
    scale = flatten_profile({i: np.broadcast_to(weights[i], m.shape) for i, m in profile.items()})
    goods = next(iter(profile.values())).shape[1]
    for k in range(len(slopes)):
        direction = scale * _find_steepest_perturbation(slopes, k, goods, scale, claim.block)
        yield (
            f"the direction to which entry {k} is most sensitive",
            unflatten_profile(instance.size * direction, profile),
        )


def _find_steepest_perturbation(slopes: Matrix, k: int, goods: int, scale: Vector, block: bool) -> Vector:
    """Return the change in the agents' messages to which entry ``k`` of their best responses is most
    sensitive.

    The perturbation has weighted norm 1. ``k`` indexes the flattened best responses, and ``slopes`` is their
    Jacobian.
    """
    if not block:
        signs: Vector = np.where(slopes[k] < 0, -1.0, 1.0)
        return signs
    # Find the change in messages that moves the best response furthest in the Euclidean norm, as in power
    # iteration. Guess the direction u in which the response moves, and choose the change that moves it
    # furthest along u. Then set u to the actual direction of movement, and repeat.
    first = k - k % goods
    blocks = (slopes[first : first + goods] * scale).reshape(goods, -1, goods)
    direction = np.eye(goods)[k % goods]
    for _ in range(10):
        along = np.einsum("k,kbl->bl", direction, blocks)
        lengths = np.linalg.norm(along, axis=1, keepdims=True)
        along = np.divide(along, lengths, out=np.zeros_like(along), where=lengths > 0)
        movement = np.einsum("kbl,bl->k", blocks, along)
        if not (length := np.linalg.norm(movement)) > 0:
            break
        direction = movement / length
    return np.asarray(along.ravel())
