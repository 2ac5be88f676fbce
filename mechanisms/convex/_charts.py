"""Charts of the agents' power use under each shared limit, and of the limits' prices, period by period."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._chart import PeriodChart
from vicinal.mechanisms.convex._program import Array, largest, series
from vicinal.mechanisms.convex._search import Limits

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.runner.judge.result import Result

# The maximum number of limits that get a chart, and of agents drawn separately in one chart. If there are
# more agents, they are grouped by kind of device.
_MOST = 6
_FAR = 3.0  # A chart omits a limit's bound if the bound exceeds this multiple of the peak power use shown.


def list_charts(game: Game, found: Result) -> list[PeriodChart]:
    """Return a chart of the agents' use for each of the most important shared limits, and one chart of their
    prices. Overloaded limits come first, then those with the highest prices.
    """
    limits, prices = Limits.from_rules(game.rules), found.numbers.get("limit_prices", {})
    conflict = found.numbers.get("conflict", {})
    names = sorted(
        limits.names, key=lambda name: (name not in conflict, -largest(np.abs(prices.get(name, 0.0))))
    )[:_MOST]
    omitted = (
        f" ({len(names)} of {len(limits.names)} limits are drawn)" if len(names) < len(limits.names) else ""
    )
    charts: list[PeriodChart] = []
    for name in names:
        members = [i for i in found.allocation if name in game.private[i]["coefficients"]]
        layers: dict[str, Array] = {}
        for agent in members:
            own = game.private[agent]
            label = agent if len(members) <= _MOST else own["device"]["device"]
            layers[label] = layers.get(label, 0.0) + own["coefficients"][name] * np.array(
                found.allocation[agent]
            )
        height = largest(np.abs(list(layers.values())).sum(0))
        bounds = {
            side: series(bound, game.rules["periods"]) for side, bound in game.rules["limits"][name].items()
        }
        lines = {
            side: bound.tolist() for side, bound in bounds.items() if largest(np.abs(bound)) <= _FAR * height
        }
        stacked = {label: layer.tolist() for label, layer in layers.items()}
        title = f"Use under {name}{'' if charts else omitted}"
        charts.append(PeriodChart("loads", title, "power", stacked, {"total": found.loads[name], **lines}))
    if prices:
        tariff = series(next(iter(game.private.values()))["tariff"], game.rules["periods"])
        lines = {name: prices[name] for name in names} | (
            {"(tariff)": tariff.tolist()} if tariff.any() else {}
        )
        charts.append(PeriodChart("prices", "Prices of the limits", "money per energy", {}, lines))
    return charts
