"""Time series for plots of links: the recorded prices, and loads computed from the recorded amounts."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.trading._evaluation.optimum import link_capacities
from vicinal.mechanisms.trading._protocol.schema import trading_inputs

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.runner._judge.components import Component
    from vicinal.runner._record.parquet import Record

    # Time series of L links over R rounds: the round numbers (R,), the values (R, L) and the link names (L,).
    PlotLines = tuple[Any, Any, tuple[str, ...]] | None


def link_price_series(record: Record, game: Game, part: Component | None) -> PlotLines:
    """Return each link's price in every recorded round.

    At price q, a bandwidth x costs q x^(1 - rho), where rho is the exponent of the welfare function.
    """
    found = {}
    for i, own in trading_inputs(game).items():
        for link in own["holds"]:
            rounds, values, agents = record.series(f"link_price.{link}")
            if rounds.size and i in agents:
                found[link] = rounds, values[:, agents.index(i)]
    if not found:
        return None
    every = np.unique(np.concatenate([rounds for rounds, _ in found.values()]))
    lines = np.full((every.size, len(found)), np.nan)
    for k, link in enumerate(sorted(found)):
        lines[np.searchsorted(every, found[link][0]), k] = found[link][1]
    return every, lines, tuple(sorted(found))


def link_load_series(record: Record, game: Game, part: Component | None) -> PlotLines:
    """Return the fraction of each link's capacity in use, per round. A round is skipped unless every user of
    the links recorded its bandwidth.
    """
    there = part.agents if part is not None else tuple(game.private)
    rounds, amounts, agents = record.series("allocation", part.epoch if part is not None else None)
    users = [i for i in there if trading_inputs(game)[i]["needs"]]
    if not rounds.size or not set(users) <= set(agents):
        return None
    amounts = amounts[:, [agents.index(i) for i in users]]
    known = ~np.isnan(amounts).any(axis=1)
    links = link_capacities({i: game.private[i] for i in there})
    at = {j: k for k, j in enumerate(links)}
    uses = np.zeros((len(users), len(links)))
    for row, i in zip(uses, users, strict=True):
        for j in trading_inputs(game)[i]["needs"].keys() & at:
            row[at[j]] = trading_inputs(game)[i].get("coefficients", {}).get(j, 1.0)
    return rounds[known], amounts[known] @ uses / np.array([*links.values()]), tuple(links)
