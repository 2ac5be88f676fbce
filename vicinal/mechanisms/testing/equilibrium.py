"""Find a Nash equilibrium of a mechanism: one message per agent, each a best response to the others."""

from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal.mechanisms.testing.instance import flatten_profile, max_abs_entry, unflatten_profile

if TYPE_CHECKING:
    from vicinal.mechanisms.testing.instance import Instance, Profile
    from vicinal.node.protocol.numbers import Matrix

# Limits for the equilibrium search, which has three phases: a warm-up of best responses, Newton's method, and
# final rounds of best responses. Newton's method needs a Jacobian, which is computed only if the messages
# hold few enough numbers in total.
_ACCURACY = 1e-12
_WARM_UP_ROUNDS = 50
_MAX_FINAL_ROUNDS = 5_000
_MAX_JACOBIAN_SIZE = 1500


def measure_nash_residual(instance: Instance, profile: Profile) -> float:
    """Return how far the agents' messages are from a Nash equilibrium, as a relative error.

    This is the largest difference between any agent's message and its best response. It is divided by the
    largest magnitude in the messages, or by 1 if that is larger.
    """
    gap = flatten_profile(instance.replies(profile)) - flatten_profile(profile)
    return float(np.abs(gap).max()) / max(1.0, max_abs_entry(profile))


def find_nash(instance: Instance) -> tuple[Profile | None, str]:
    """Find a Nash equilibrium, as one message per agent.

    Each message matches the agent's best response to within the relative error 1e-12, or 1e-9 if
    rounding prevents that.

    This iterates best responses, and switches to Newton's method if they do not converge quickly.

    Returns:
        The profile and the method that found it, or None and a description of the failure.
    """
    profile: Profile = instance.opening()
    profile, residual, rounds = _iterate_best_responses(instance, profile, _WARM_UP_ROUNDS)
    if residual <= _ACCURACY:
        return profile, f"{format_count(rounds, 'round')} of best response"
    solved, residual = _refine_by_newton(instance, profile)
    if residual <= 1e-9:
        return solved, "Newton's method"
    profile, residual, rounds = _iterate_best_responses(instance, profile, _MAX_FINAL_ROUNDS)
    if residual <= 1e-9:
        return profile, f"{_WARM_UP_ROUNDS + rounds} rounds of best response"
    return (
        None,
        f"neither {_MAX_FINAL_ROUNDS} rounds of best response nor Newton's method end in a fixed point",
    )


def best_response_jacobian(instance: Instance, profile: Profile) -> Matrix | None:
    """Return the Jacobian of all agents' best responses with respect to all messages, by forward differences.
    Return None if the messages hold more than 1500 numbers in total.
    """
    point, step = flatten_profile(profile), 1e-4 * max(1.0, max_abs_entry(profile))
    if point.size > _MAX_JACOBIAN_SIZE:
        return None
    origin = flatten_profile(instance.replies(profile))
    columns = np.empty((point.size, point.size))
    for k in range(point.size):
        moved = point.copy()
        moved[k] += step
        columns[:, k] = (flatten_profile(instance.replies(unflatten_profile(moved, profile))) - origin) / (
            moved[k] - point[k]
        )
    return columns


def _iterate_best_responses(instance: Instance, profile: Profile, rounds: int) -> tuple[Profile, float, int]:
    residual = float("inf")
    for k in range(rounds):
        replies = instance.replies(profile)
        residual = float(np.abs(flatten_profile(replies) - flatten_profile(profile)).max()) / max(
            1.0, max_abs_entry(profile)
        )
        # Stop on convergence or divergence. Writing "not <" makes NaN count as divergence.
        if residual <= _ACCURACY or not residual < 1e12:
            return profile, residual, k
        profile = replies
    return profile, residual, rounds


def _refine_by_newton(instance: Instance, profile: Profile) -> tuple[Profile, float]:
    residual = measure_nash_residual(instance, profile)
    if not residual < 1.0:  # best responses diverged, so restart from the opening messages
        profile = instance.opening()
        residual = measure_nash_residual(instance, profile)
    while residual > _ACCURACY:
        slope = best_response_jacobian(instance, profile)
        if slope is None or not np.isfinite(slope).all():
            break
        gap = flatten_profile(instance.replies(profile)) - flatten_profile(profile)
        # Solve for the Newton step by least squares, because the system can be singular, for example when a
        # best response copies another message. If it copies and adds a constant, the system has no solution.
        # In that case the fit is poor, and Newton's method is abandoned.
        system = np.eye(gap.size) - slope
        step = np.linalg.lstsq(system, gap, rcond=1e-9)[0]
        if np.abs(system @ step - gap).max() > 1e-3 * np.abs(gap).max():
            break
        previous_residual = residual
        for fraction in 0.5 ** np.arange(12):
            candidate = unflatten_profile(flatten_profile(profile) + fraction * step, profile)
            new_residual = measure_nash_residual(instance, candidate)
            if new_residual < residual:
                profile, residual = candidate, new_residual
                break
        if not residual < 0.9 * previous_residual:  # too little progress to continue
            break
    return profile, residual
