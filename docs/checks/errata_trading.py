"""Counterexamples to published statements about the trading post, for docs/design/errata.md.

python docs/checks/errata_trading.py
"""

from typing import TYPE_CHECKING

from vicinal.mechanisms.trading._evaluation.central_post import CentralTradingPost
from vicinal.mechanisms.trading._evaluation.judge import power_mean
from vicinal.mechanisms.trading._evaluation.optimum import solve_bandwidths_and_prices

if TYPE_CHECKING:
    from collections.abc import Callable

FIVE = {
    "a1": ("l1", "l2", "l7"),
    "a2": ("l3", "l4", "l7"),
    "a3": ("l5", "l6", "l7"),
    "a4": ("l1", "l3", "l5"),
    "a5": ("l2", "l4", "l6"),
}
SUPPLIES = {**{f"l{j}": 1.0 for j in range(1, 7)}, "l7": 2.0}


def penalised() -> tuple[float, float]:
    """Erratum T1: show a profitable deviation from bids that meet both published equilibrium conditions.
    Return the amount that an agent gets (0) and the amount that it could get by deviating (1).
    """
    post = CentralTradingPost(
        {"l1": 1.0, "l2": 1.0, "l3": 1.0}, {"a1": ("l1", "l2"), "a2": ("l2", "l3")}, 0.0
    )
    bids = {"a1": {"l1": 1.0, "l2": None}, "a2": {"l2": None, "l3": 1.0}}
    return post.utilities(bids)["a1"], post.best(bids, "a1").amount


def wasteful() -> tuple[float, float]:
    """Erratum T2: return a2's amount at an inefficient equilibrium and at the optimum."""
    post = CentralTradingPost({"l1": 1.0, "l2": 10.0}, {"a1": ("l1", "l2"), "a2": ("l2",)}, 0.0)
    bids = {"a1": {"l1": 0.01, "l2": 0.99}, "a2": {"l2": 1.0}}
    assert post.is_equilibrium(bids)
    return post.utilities(bids)["a2"], solve_bandwidths_and_prices(post.needs, post.supplies, 0.0)[0]["a2"]


def unspent() -> tuple[float, float]:
    """Erratum T3: return how much an agent spends at an equilibrium, and how much the paper says it must
    spend.
    """
    post = CentralTradingPost({"l1": 1.0}, {"a1": ("l1",)}, 0.0)
    assert post.is_equilibrium({"a1": {"l1": 0.5}})
    return 0.5, 1.0


def tight() -> tuple[float, float]:
    """Erratum T4: return the amount that the paper gives agent a4 at rho = 1, and its optimal amount at
    rho = 0.99.
    """
    return 0.0, solve_bandwidths_and_prices(FIVE, SUPPLIES, 0.99)[0]["a4"]


def limit() -> tuple[float, float]:
    """Erratum T5: evaluate (sum of u^rho)^(1/rho) and the power mean for u = (1, 4) and rho = 0.01.

    Only the power mean tends to the geometric mean as rho tends to 0.
    """
    return (1.0 + 4.0**0.01) ** 100.0, power_mean([1.0, 4.0], 0.01)


CHECKS: dict[str, Callable[[], tuple[float, float]]] = {
    "T1": penalised,
    "T2": wasteful,
    "T3": unspent,
    "T4": tight,
    "T5": limit,
}

if __name__ == "__main__":
    for name, check in CHECKS.items():
        printed, right = check()
        print(f"{name}  {printed:<12.6g} {right:.6g}")  # noqa: T201
