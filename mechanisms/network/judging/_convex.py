"""The planner's problem of a network as a convex program in cvxpy: the second solver of ``vicinal check``."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.goods.checking.planner import NotSolved, _solve, cvxpy

if TYPE_CHECKING:
    from collections.abc import Mapping

    from vicinal.mechanisms.network.contracts.contract import Contract


def network(
    contracts: Mapping[str, Contract], valuations: Mapping[str, Mapping[str, Any]]
) -> dict[str, float]:
    """max sum v_i(x_i) subject to every capacity and x >= 0.

    On a link of a multicast mechanism a group counts once, by its largest member; the members of a group of
    the linear mechanism get the same.

    Args:
        contracts: agent -> its side, of which the public facts of links, rows and groups are read.
        valuations: agent -> its valuation as the scenario describes it.
    Returns:
        agent -> x_i*.
    Raises:
        NotSolved.
    """
    from vicinal.mechanisms.network.contracts.linear import Linear

    cp = cvxpy()
    agents = sorted(contracts)
    amount = dict(zip(agents, (x := cp.Variable(len(agents), nonneg=True)), strict=True))
    constraints: list[Any] = []
    seen: set[str] = set()
    for i in agents:
        contract: Any = contracts[i]
        channels: Any = contract.rows if isinstance(contract, Linear) else contract.links
        for name, link in channels.items():
            if name in seen:
                continue
            seen.add(name)
            groups = getattr(link, "groups", None)
            if isinstance(contract, Linear) or groups is None:
                load = sum(a * amount[j] for j, a in link.coefficients.items())
            else:
                load = sum(
                    cp.max(cp.hstack([link.coefficients[j] * amount[j] for j in members]))
                    for members in link.of_group().values()
                )
            constraints.append(load <= link.capacity)
        if isinstance(contract, Linear):
            constraints.append(amount[i] <= contract.highest)
            if contract.group is not None:
                constraints.append(amount[i] == amount[contract.group.members[0]])
    value = sum(_valuation(cp, valuations[i], amount[i]) for i in agents)
    _solve(cp.Problem(cp.Maximize(value), constraints))
    return dict(zip(agents, map(float, x.value), strict=True))


def _power(cp: Any, x: Any, exponent: float) -> Any:
    """x to the exponent itself. Newer versions of cvxpy would take a fraction near it, and warn."""
    exact = {"approx": False} if "approx" in inspect.signature(cp.power).parameters else {}
    return cp.power(x, exponent, **exact)


def _valuation(cp: Any, spec: Mapping[str, Any], x: Any) -> Any:
    """v(x) of one amount, but for a constant; families as in
    ``vicinal.mechanisms.network.contracts.valuations``."""
    w, s = float(spec.get("w", 0.0)), float(spec.get("s", 0.0))
    match spec["family"]:
        case "log":
            return w * cp.log(1.0 + x / s)
        case "exponential":
            return -w * cp.exp(-x / s)
        case "square-root":
            return w * np.sqrt(s) * cp.sqrt(1.0 + x / s)
        case "alpha-fair":
            alpha = float(spec["alpha"])
            if alpha == 1.0:
                return w * cp.log(1.0 + x / s)
            # A power below 1 is concave; one below 0 convex, and divided by 1 - alpha < 0 concave again.
            return w * s ** (1.0 - alpha) / (1.0 - alpha) * _power(cp, 1.0 + x / s, 1.0 - alpha)
        case "quadratic":
            return float(spec["sigma"]) * x + float(spec["theta"]) * cp.square(x)
    raise NotSolved(f"unknown valuation {spec['family']!r}")
