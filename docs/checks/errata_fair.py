"""Recompute the claims of thesis chapter 5 on fair allocation, for docs/design/errata.md.

    python docs/checks/errata_fair.py

The script uses only numpy and scipy, so it is independent of vicinal. Each of 100 households values x at
theta x - x^2/4 (theta^2 from x = 2 theta on), with theta 15 or 5, and needs at least 0.1. A total supply X
costs 0.3 X^2. The number of high types is binomial.
"""

import functools
import sys

import numpy as np
from scipy.optimize import brentq, linprog
from scipy.stats import binom

N, HIGH, LOW, COST, LEAST, P = 100, 15.0, 5.0, 0.3, 0.1, 0.1


def worth(x: float, theta: float) -> float:
    return theta * x - x * x / 4 if x < 2 * theta else theta * theta


def demand(price: float, theta: float, eps: float) -> float:
    """Return a household's demand: the smallest amount at which (1 - 2 eps v) v' falls to the price, where
    v is the household's valuation.
    """

    def excess(x: float) -> float:
        return (1 - 2 * eps * worth(x, theta)) * (theta - x / 2) - price

    if excess(LEAST) <= 0:
        return LEAST
    top = 2 * theta
    if eps and 1 / (2 * eps) < theta**2:
        top = 2 * theta - 2 * np.sqrt(theta**2 - 1 / (2 * eps))
    return float(top if excess(top) >= 0 else brentq(excess, LEAST, top, xtol=1e-13))


@functools.cache
def shares(high: int, eps: float) -> tuple[float, float]:
    """Return the share of a high-type household and that of a low-type household, when ``high`` households
    have the high type.
    """

    def off(price: float) -> float:
        total = high * demand(price, HIGH, eps) + (N - high) * demand(price, LOW, eps)
        return price - 2 * COST * total

    price = float(brentq(off, 0.0, 100.0, xtol=1e-13))
    return demand(price, HIGH, eps), demand(price, LOW, eps)


def others() -> np.ndarray:
    return binom.pmf(np.arange(N), N - 1, P)


def bounds(eps: float) -> tuple[float, float]:
    """Return the bounds on the expected tax difference t_H - t_L that make truthful reports optimal."""
    p, k = others(), range(N)
    up = sum(p[m] * (worth(shares(m + 1, eps)[0], HIGH) - worth(shares(m, eps)[1], HIGH)) for m in k)
    down = sum(p[m] * (worth(shares(m + 1, eps)[0], LOW) - worth(shares(m, eps)[1], LOW)) for m in k)
    return float(down), float(up)


def condition(eps: float, *, supplier: bool) -> float:
    """Return the quantity H from equation (5.12) of the thesis. H is the smallest expected loss of total
    welfare that a misreport causes.
    """

    def together(m: int, true: float, report: int) -> float:
        """Return the true welfare when m other agents have the high type, and an agent of type ``true``
        reports the high type (``report`` = 1) or the low type (0).
        """
        high, low = shares(m + report, eps)
        own = high if report else low
        total = m * high + (N - 1 - m) * low + own
        paid = COST * total**2 if supplier else 0.0
        rest = (m * worth(high, HIGH) if m else 0.0) + ((N - 1 - m) * worth(low, LOW) if m < N - 1 else 0.0)
        return rest + worth(own, true) - paid

    p, k = others(), range(N)
    as_high = sum(p[m] * (together(m, HIGH, 1) - together(m, HIGH, 0)) for m in k)
    as_low = sum(p[m] * (together(m, LOW, 0) - together(m, LOW, 1)) for m in k)
    return float(min(as_high, as_low))


def spreads(eps: float) -> tuple[float, float]:
    """Return the minimum and the maximum, over all optimal tax rules, of the standard deviation of the
    households' taxes. Ten households have the high type.

    The linear program minimises expected taxes >= 0 that cover the supply and are incentive compatible. Taxes
    may depend on the number of high types from 1 to 40. Larger numbers are very unlikely and count as 40.
    """
    every = range(1, 41)
    place = {m: k for k, m in enumerate(every)}
    p, both = others(), len(place)

    def at(m: int) -> int:
        return place[min(max(m, 1), 40)]

    high, low = np.zeros(2 * both), np.zeros(2 * both)
    for m in range(N):
        high[at(m + 1)] += p[m]
        low[both + at(m)] += p[m]
    least, most = bounds(eps)
    q = binom.pmf(np.arange(N + 1), N, P)
    cost = sum(q[m] * COST * (m * shares(m, eps)[0] + (N - m) * shares(m, eps)[1]) ** 2 for m in range(N + 1))
    total = N * P * high + N * (1 - P) * low
    rows, limits = [high - low, low - high, -total], [most, -least, -cost]
    best = linprog(total, A_ub=rows, b_ub=limits, method="highs")
    found = []
    for sign in (1.0, -1.0):
        apart = np.zeros(2 * both)
        apart[at(10)], apart[both + at(10)] = 1.0, -1.0
        # Among the optimal tax rules, first minimise and then maximise the tax difference t_H - t_L when ten
        # households have the high type. The difference must not be negative.
        bound = [[*rows, total, -apart], [*limits, best.fun * (1 + 1e-9), 0.0]]
        end = linprog(sign * apart, A_ub=bound[0], b_ub=bound[1], method="highs")
        found.append(sign * end.fun * np.sqrt(10 * (N - 10) / (N * (N - 1))))
    return float(found[0]), float(found[1])


def peak_price() -> tuple[float, float, float]:
    """Return the supplier's price, and the standard deviations of households' shares and payments."""
    prices = np.linspace(0.0, 15.0, 1_500_001)
    high, low = 2 * np.maximum(HIGH - prices, 0), 2 * np.maximum(LOW - prices, 0)
    mean = N * (P * high + (1 - P) * low)
    square = N * P * (1 - P) * (high - low) ** 2 + mean**2
    at = int(np.argmax(prices * mean - COST * square))
    got = np.array([high[at]] * 10 + [low[at]] * 90)
    return float(prices[at]), float(got.std()), float((prices[at] * got).std(ddof=1))


def room(eps: float, high: int) -> float:
    """Return the quantity Delta for the linear example in the thesis, which has 50 agents with theta equal
    to 1 or 0.75. ``high`` is the number of other agents that have the high type. A negative Delta means
    that some agent gains by misreporting.
    """

    def linear(m: int) -> tuple[float, float]:
        step = 0.25 / (2 * eps)
        size = m * 0.75**2 + (50 - m)
        return ((50 - m) * step + 0.75**2) / size, (1 - m * step) / size

    return 0.25 * (linear(high + 1)[0] - linear(high)[1])


def main() -> None:
    printed = 0.5 * (51 / 1.75 + 0.75**2 / (1.75 * 49))
    exact = 50 / (2 * 1.75)
    say = sys.stdout.write
    say(f"F1  least Delta at eps = {printed:.4f}: {min(room(printed, m) for m in range(50)):.1e}\n")
    say(f"F1  least and largest Delta at eps = {exact:.4f}: ")
    say(f"{min(room(exact, m) for m in range(50)):.1e}, {max(room(exact, m) for m in range(50)):.1e}\n")
    for eps in (0.025, 0.026, 0.1, 0.1998):
        alone, both = condition(eps, supplier=False), condition(eps, supplier=True)
        say(f"F2  eps = {eps:g}: H = {alone:.4f} without the supplier, {both:.6f} with it\n")
    for eps in (0.19988, 0.2, 0.5):
        least, most = bounds(eps)
        say(f"F3  eps = {eps:g}: A = {most - least:.1e}\n")
    for eps in (0.0, 0.025):
        low, high = spreads(eps)
        say(f"F4  eps = {eps:g}: sigma of taxes from {low:.2f} to {high:.2f}\n")
    price, got, paid = peak_price()
    say(f"F5  peak price {price:.3f}: sigma of shares {got:.3f}, of taxes {paid:.2f}\n")


if __name__ == "__main__":
    main()
