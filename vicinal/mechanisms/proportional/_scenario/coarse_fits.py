"""Refine the fits of users' functions that are too coarse at the amounts that a market will trade.

One polynomial may cover a whole capacity, and its error then grows with the function's value at the far end.
A fit that is accurate enough stays as it is, because a finer one takes time.
"""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.proportional._evaluation.equilibrium import MarketPlayers
from vicinal.mechanisms.proportional._protocol.bidding import build_player
from vicinal.mechanisms.proportional._scenario.curve_ranges import is_fitted, refine_fit, to_concave_utility
from vicinal.node.protocol._rules.utility_tables import MOST
from vicinal.node.utilities._fitted_slope import SLOPE_ACCURACY
from vicinal.node.utilities._function import FunctionValuation
from vicinal.node.utilities._function_checks import measure_slope

if TYPE_CHECKING:
    from vicinal.mechanisms.proportional._protocol.market import MarketParameters
    from vicinal.mechanisms.proportional._protocol.schema import MarketInput

# A strategic supplier's slope is below the price, but rarely by this factor.
_PRICE_MARGIN = 100.0


def refine_coarse_fits(
    inputs: Mapping[str, MarketInput], market: MarketParameters, *, price_taking: bool
) -> None:
    """Write a finer range into each function whose slope would be inaccurate at its player's amount."""
    curves = {i: own.get("valuation") or own["cost"] for i, own in inputs.items()}
    fitted = {i: curve for i, curve in curves.items() if is_fitted(curve)}
    while fitted:  # a finer fit moves the amounts, so test again
        players = MarketPlayers(market, {i: build_player(own, market) for i, own in inputs.items()})
        coarse = list(_find_coarse_fits(players, fitted, price_taking=price_taking))
        refined = [i for i in coarse if refine_fit(fitted[i])]
        if not refined:
            return


def _find_coarse_fits(
    players: MarketPlayers, fitted: Mapping[str, Mapping[str, Any]], *, price_taking: bool
) -> Iterator[str]:
    """Yield the players whose slopes are less accurate at the equilibrium than the check ``slopes`` needs."""
    fits = {i: FunctionValuation(to_concave_utility(curve)) for i, curve in fitted.items()}
    largest_error = max(piece.error for fit in fits.values() for piece in fit.pieces)
    safe_price = _PRICE_MARGIN * largest_error / SLOPE_ACCURACY
    if players.measure_excess_demand(safe_price, price_taking=price_taking) > 0.0:
        return  # the price will be higher, which spares most markets the search for it
    amounts = (players.optimum() if price_taking else players.nash_equilibrium()).amounts
    measures = {i: measure_slope(fit, amounts[i] or 1e-6 * fitted[i][MOST]) for i, fit in fits.items()}
    total_size = sum(size for _, _, size in measures.values())
    for i, (contradiction, hidden, size) in measures.items():
        is_at_a_bound = amounts[i] in (0.0, fitted[i][MOST])
        if max(contradiction, hidden) > SLOPE_ACCURACY * (total_size if is_at_a_bound else size):
            yield i
