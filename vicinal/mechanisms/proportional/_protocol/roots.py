"""Root finding for decreasing functions, to machine precision."""

from collections.abc import Callable

# The iteration limit. Bisection from 1 needs about 60 steps to reach double precision, and 1,100 to reach the
# smallest double.
_MAX_ITERATIONS = 200


def find_decreasing_root(falling: Callable[[float], float], low: float, high: float) -> float:
    """Return the root of a decreasing function in [low, high], or an endpoint if it has no root there."""
    (a, f_a), (b, f_b) = bracket_root(falling, low, high)
    return a if abs(f_a) <= abs(f_b) else b


def bracket_root(
    falling: Callable[[float], float], low: float, high: float
) -> tuple[tuple[float, float], tuple[float, float]]:
    """Bracket the root of a decreasing function f between two adjacent points. Return both as (x, f(x)),
    starting with the point where f is positive.

    The points coincide at an exact root, or at an endpoint if the sign never changes. This is Chandrupatla's
    method: inverse quadratic interpolation when the last three points allow it, otherwise bisection.
    """
    f_low, f_high = falling(low), falling(high)
    if f_low <= 0.0:
        return (low, f_low), (low, f_low)
    if f_high >= 0.0:
        return (high, f_high), (high, f_high)
    a, f_a, b, f_b = high, f_high, low, f_low  # a is the newest point; the root lies between a and b
    c, f_c = b, f_b
    fraction = 0.5
    for _ in range(_MAX_ITERATIONS):
        x = a + fraction * (b - a)
        if x in (a, b):
            x = 0.5 * (a + b)
            if x in (a, b):
                break
        f = falling(x)
        if f == 0.0:
            return (x, f), (x, f)
        if (f > 0.0) == (f_a > 0.0):
            c, f_c = a, f_a
        else:
            c, f_c, b, f_b = b, f_b, a, f_a
        a, f_a = x, f
        min_fraction = 2.0**-53 * abs(a if abs(f_a) < abs(f_b) else b) / abs(b - a)
        if min_fraction > 0.5:
            break
        fraction = min(max(_next_trial_fraction(a, f_a, b, f_b, c, f_c), min_fraction), 1.0 - min_fraction)
    return ((a, f_a), (b, f_b)) if f_a > 0.0 else ((b, f_b), (a, f_a))


def _next_trial_fraction(a: float, f_a: float, b: float, f_b: float, c: float, f_c: float) -> float:
    """Return the next point to try, as a fraction of the way between the bracket's endpoints a and b."""
    if c == b or f_c in (f_b, f_a):
        return 0.5
    xi, phi = (a - b) / (c - b), (f_a - f_b) / (f_c - f_b)
    if not (phi * phi < xi and (1.0 - phi) ** 2 < 1.0 - xi):
        return 0.5
    return f_a / (f_b - f_a) * f_c / (f_b - f_c) + (c - a) / (b - a) * f_a / (f_c - f_a) * f_b / (f_c - f_b)
