"""Recompute every agent's result of a maxmin run from the scenario, for ``vicinal check``."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.mechanisms._comparison import relative_difference
from vicinal.mechanisms._mismatches import Mismatch
from vicinal.mechanisms.maxmin.judge import _FILLING
from vicinal.mechanisms.trading import optimum

if TYPE_CHECKING:
    from collections.abc import Iterator

    from vicinal.runner.commands.check.evidence import Evidence


def find_mismatches(evidence: Evidence) -> Iterator[Mismatch]:
    """Yield the fields that differ from those of a run with truthful reports."""
    game = evidence.loaded.game()
    best, reachable = optimum.best(game, -math.inf), optimum.needs_of(game)
    needs = {i: sorted(own["needs"]) for i, own in game.own.items() if own["needs"]}
    limit = _FILLING if "coefficients" in game.rules else 0.0
    for i, result in evidence.results.items():
        amount = [best[i]] if i in best else []
        if relative_difference(result["allocation"], amount) > limit:
            yield Mismatch(i, "allocation", result["allocation"], amount)
        reports = {}
        if i in needs:
            reports = needs if game.rules["truth"] == "nash" else {i: sorted(reachable[i])}
        if {k: list(links) for k, links in result["reports"].items()} != reports:
            yield Mismatch(i, "reports", result["reports"], reports)
        rounds = evidence.accounts[i]["rounds"] - 2 * result["diameter"] - 2  # less the survey
        if result["play_rounds"] != rounds:
            yield Mismatch(i, "play_rounds", result["play_rounds"], rounds)
