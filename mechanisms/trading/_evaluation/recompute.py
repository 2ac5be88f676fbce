"""Recompute every agent's result of a trading post from the reported bids, for ``vicinal check``."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from vicinal.interface._comparison import relative_difference, relative_error
from vicinal.mechanisms._result_fields import ExpectedField
from vicinal.mechanisms.trading._evaluation.central_post import CentralTradingPost
from vicinal.mechanisms.trading._evaluation.judge import BUDGET_ROUNDING
from vicinal.mechanisms.trading._evaluation.optimum import demands_per_job, link_capacities
from vicinal.mechanisms.trading._protocol.bids import max_attainable_bandwidth, saturating_power
from vicinal.mechanisms.trading._protocol.schema import trading_inputs, trading_results, trading_rules

if TYPE_CHECKING:
    from collections.abc import Iterator

    from vicinal.runner._judge.recorded_run import RecordedRun


def find_misreported_fields(evidence: RecordedRun) -> Iterator[ExpectedField]:
    """Recompute the outcome from the agents' final bids. For each field that an agent reported wrongly, yield
    the correct value.

    In asynchronous mode, agents report at slightly different times, so the limit is the square root of the
    stopping tolerance. Otherwise only rounding is allowed.
    """
    game, results = evidence.loaded.game(), trading_results(evidence.results)
    demands = demands_per_job(game)
    served = {i: tuple(demand) for i, demand in demands.items() if demand}
    for i, result in results.items():
        costs = [cost or 0.0 for cost in result["costs"].values()]
        spent = not costs or (min(costs) >= 0.0 and abs(math.fsum(costs) - 1.0) <= BUDGET_ROUNDING)
        if result["costs"].keys() != set(served.get(i, ())) or not spent:
            yield ExpectedField(i, "costs", "one budget, spent on the links that it needs")
            return  # the outcome cannot be recomputed from invalid bids
    limit = math.sqrt(trading_rules(game)["stopping"]["tolerance"]) if evidence.free else BUDGET_ROUNDING
    post = CentralTradingPost(link_capacities(game.private), served, trading_rules(game)["rho"], demands)
    bids = {i: dict(results[i]["costs"]) for i in served}
    amounts, prices = post.utilities(bids), post.prices(bids)
    for i, result in results.items():
        expected: dict[str, float | list[float]] = {
            "allocation": [amounts.get(i, 0.0)] if i in demands else [],
            "could": max_attainable_bandwidth(post.offers(bids, i).values(), post.power)
            if i in served
            else 0.0,
        }
        for name, value in expected.items():
            if relative_difference(evidence.results[i][name], value) > limit:
                yield ExpectedField(i, name, value)
        due = {j: prices[j] for j in trading_inputs(game)[i]["holds"]}
        # Choose the scale against which each link's price error is measured. In asynchronous mode the price
        # itself is unsuitable, because a near-zero price never converges in relative terms. Use the lowest
        # price at which one of the link's users would spend its whole budget on that link.
        scales = {
            j: min(
                (saturating_power(amounts[k], -post.power) / demands[k][j] for k in served if j in served[k]),
                default=0.0,
            )
            for j in (due if evidence.free else ())
        }
        if result["prices"].keys() != due.keys() or any(
            relative_error(result["prices"][j] - q, q, scales.get(j, 0.0)) > limit for j, q in due.items()
        ):
            yield ExpectedField(i, "prices", due)
        # Discovering a graph of diameter D takes 2 D + 2 message rounds, and each bidding round takes two.
        rounds = (evidence.accounts[i]["rounds"] - 2 * result["diameter"] - 1) // 2
        if not evidence.free and result["play_rounds"] != rounds:
            yield ExpectedField(i, "play_rounds", rounds)
