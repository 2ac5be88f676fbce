"""Recompute every agent's result of a trading post from the reported bids."""

import math
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import TYPE_CHECKING

from vicinal.interface._judging.comparison import relative_difference, relative_error
from vicinal.mechanisms._result_fields import ExpectedField, compare_result_fields
from vicinal.mechanisms.trading._evaluation.central_post import CentralTradingPost
from vicinal.mechanisms.trading._evaluation.judge import BUDGET_ROUNDING
from vicinal.mechanisms.trading._evaluation.optimum import demands_per_job, link_capacities
from vicinal.mechanisms.trading._protocol.bids import max_attainable_bandwidth, saturating_power
from vicinal.mechanisms.trading._protocol.schema import trading_inputs, trading_results, trading_rules

if TYPE_CHECKING:
    from vicinal._results.judge.recorded_run import RecordedRun
    from vicinal.interface.checks import Check
    from vicinal.interface.game import FinishedRun, Game, Results


def compare_outcome(run: FinishedRun, numbers: Mapping[str, object]) -> Check:
    """Compare each agent's amount and prices with those that the reported bids give."""
    recomputation = _Recomputation(run.game, run.results, free=run.free)
    return compare_result_fields(
        run.results, recomputation.find_invalid_bids() or recomputation.find_wrong_outcomes()
    )


def find_misreported_fields(run: RecordedRun) -> Iterator[ExpectedField]:
    """For each field that an agent of a recorded run reported wrongly, yield the correct value."""
    results = run.results
    recomputation = _Recomputation(run.loaded.game(), results, free=run.free)
    if invalid := recomputation.find_invalid_bids():
        yield from invalid
        return  # the outcome cannot be recomputed from invalid bids
    yield from recomputation.find_wrong_outcomes()
    yield from recomputation.find_wrong_attainable_amounts()
    if not run.free:
        for i, result in results.items():
            # Discovering a graph of diameter D takes 2 D + 2 rounds, and each bidding round takes two.
            rounds = (run.accounts[i]["rounds"] - 2 * result["diameter"] - 1) // 2
            yield ExpectedField(i, "play_rounds", rounds)


class _Recomputation:
    """The outcome that follows from the agents' final bids.

    In asynchronous mode, agents report at slightly different times, so their results may differ from it by
    the square root of the stopping tolerance. Otherwise only rounding is allowed.
    """

    def __init__(self, game: Game, results: Results, *, free: bool) -> None:
        rules = trading_rules(game)
        self.inputs = trading_inputs(game)
        self.results = trading_results(results)
        self.free = free
        self.limit = math.sqrt(rules["stopping"]["tolerance"]) if free else BUDGET_ROUNDING
        self.demands = demands_per_job(game)
        self.served = {i: tuple(demand) for i, demand in self.demands.items() if demand}
        self.post = CentralTradingPost(link_capacities(game.private), self.served, rules["rho"], self.demands)

    @cached_property
    def bids(self) -> dict[str, dict[str, float | None]]:
        return {i: dict(self.results[i]["costs"]) for i in self.served}

    def find_invalid_bids(self) -> list[ExpectedField]:
        """Return the field of the first agent whose bids are invalid, or nothing if all are valid."""
        for i in self.results:
            if not self._has_valid_bids(i):
                return [ExpectedField(i, "costs", "one budget, spent on the links that it needs")]
        return []

    def find_wrong_outcomes(self) -> Iterator[ExpectedField]:
        """Yield the correct value of each wrong amount, and of each holder's wrong prices."""
        amounts = self.post.utilities(self.bids)
        prices = self.post.prices(self.bids)
        for i, result in self.results.items():
            allocation = [amounts.get(i, 0.0)] if i in self.demands else []
            if relative_difference(result["allocation"], allocation) > self.limit:
                yield ExpectedField(i, "allocation", allocation)
            own_prices = {link: prices[link] for link in self.inputs[i]["holds"]}
            if self._prices_differ(result["prices"], own_prices, amounts):
                yield ExpectedField(i, "prices", own_prices)

    def find_wrong_attainable_amounts(self) -> Iterator[ExpectedField]:
        """Yield the correct value of each wrong statement of what an agent could get with its best bids."""
        for i, result in self.results.items():
            attainable = 0.0
            if i in self.served:
                offers = self.post.offers(self.bids, i)
                attainable = max_attainable_bandwidth(offers.values(), self.post.power)
            if relative_difference(result["could"], attainable) > self.limit:
                yield ExpectedField(i, "could", attainable)

    def _has_valid_bids(self, agent: str) -> bool:
        """Return whether an agent bids on exactly the links that it needs, and spends one budget on them."""
        bids = self.results[agent]["costs"]
        if bids.keys() != set(self.served.get(agent, ())):
            return False
        costs = [cost or 0.0 for cost in bids.values()]
        return not costs or (min(costs) >= 0.0 and abs(math.fsum(costs) - 1.0) <= BUDGET_ROUNDING)

    def _prices_differ(
        self, reported: Mapping[str, float], expected: Mapping[str, float], amounts: Mapping[str, float]
    ) -> bool:
        if reported.keys() != expected.keys():
            return True
        return any(
            relative_error(reported[link] - price, price, self._choose_price_scale(link, amounts))
            > self.limit
            for link, price in expected.items()
        )

    def _choose_price_scale(self, link: str, amounts: Mapping[str, float]) -> float:
        """Return a scale for the error of a link's price, besides the price itself.

        In asynchronous mode, a price near zero never converges in relative terms. The scale is then the
        lowest price at which one of the link's users would spend its whole budget on that link.
        """
        if not self.free:
            return 0.0
        users = (i for i, links in self.served.items() if link in links)
        exponent = -self.post.power
        return min(
            (saturating_power(amounts[i], exponent) / self.demands[i][link] for i in users), default=0.0
        )
