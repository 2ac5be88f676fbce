"""Find the levels of a public good for which a utility of one amount must hold, and validate it there."""

import math
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface.errors import Invalid, format_got, invalid
from vicinal.mechanisms.goods._protocol.level_scales import LEVELS
from vicinal.mechanisms.goods._scenario import solver_settings
from vicinal.node.protocol._rules.utility_tables import (
    BELOW_ZERO,
    END,
    FIRST_RANGE,
    MOST,
    START,
    mirror_utility,
)
from vicinal.node.utilities import build
from vicinal.node.utilities._fitted_slope import SLOPE_ACCURACY, Undefined, kink_error
from vicinal.node.utilities._function import FunctionValuation, find_narrower_range
from vicinal.node.utilities._function_checks import bound_slope_error, find_end_of_concavity, require_concave
from vicinal.topologies._loading.scalar_utilities import blame_utility
from vicinal.topologies._sections.value_types import NO_FLOOR

if TYPE_CHECKING:
    from vicinal.interface.game import PrivateInput
    from vicinal.node.protocol.numbers import Vector
    from vicinal.node.utilities import Utility
    from vicinal.topologies.model import Scenario

# A public good's utilities must be concave up to at least this multiple of the best level. The number is
# arbitrary.
_CONCAVE_BEYOND = 16.0
# A fitted curve turns convex beyond its data. It is cut off there, if that is this multiple of the level.
_CUT_BEYOND = 1.5
# A function that is not smooth at its floor, as log(x - 1) at 1, is fitted from this multiple of it.
ABOVE_FLOOR = 1.00001
FITTED_FAMILIES = ("function", "custom")


def add_level_ranges(spec: Scenario, private: Mapping[str, PrivateInput]) -> None:
    """Write the ranges of the fits into the utilities for a public good with one feature.

    Raises:
        Invalid: unless the functions are concave and the best level is finite. Agents learn nothing of it.
    """
    (floor,) = [-math.inf] if spec.environment.floor == NO_FLOOR else spec.environment.list_floors() or [0.0]
    with_vcg = getattr(spec.mechanism, "payments", None) not in (None, "market")
    for agent in solver_settings.list_scalar_utilities(spec):
        private[agent][MOST] = None
        if private[agent]["family"] in FITTED_FAMILIES:
            with blame_utility(agent):
                _add_first_ranges(private[agent], floor)
    _validate_or_cut_off(private, max(floor, 0.0), with_vcg=with_vcg)
    if floor < 0.0:
        _validate_below_zero(private, floor, format_got(spec.environment.floor), with_vcg=with_vcg)


def _add_first_ranges(utility: PrivateInput, floor: float) -> None:
    if end := find_narrower_range(utility):
        utility[FIRST_RANGE] = end
    if floor > 0.0:
        utility[START] = floor
        if not _can_be_fitted(utility):
            utility[START] = ABOVE_FLOOR * floor
    elif floor < 0.0:
        end = find_narrower_range(mirror_utility(utility))
        utility[BELOW_ZERO] = {FIRST_RANGE: end} if end else {}
        if not _can_be_fitted(mirror_utility(utility)):
            del utility[BELOW_ZERO]


def _can_be_fitted(utility: PrivateInput) -> bool:
    """Return whether a function is defined and smooth where its fit begins."""
    with suppress(ValueError), np.errstate(all="ignore"):
        function = FunctionValuation(utility, refit=True)
        if function.start:
            function.evaluate(function.start)
        return True
    return False


def _validate_or_cut_off(private: Mapping[str, PrivateInput], origin: float, *, with_vcg: bool) -> None:
    """Validate the levels from ``origin`` up. Cut off the functions that turn convex well above the best."""
    try:
        _validate_upwards(private, origin, with_vcg=with_vcg)
    except Invalid:
        ends = {agent: end for agent, utility in private.items() if (end := _find_end(agent, utility))}
        if not ends:
            raise
        for agent, end in ends.items():
            private[agent][END] = end
        level = np.array([min(ends.values()) / _CUT_BEYOND])
        if level[0] < origin:
            raise
        slopes = [build(utility).gradient(level)[0] for utility in private.values()]
        if sum(slopes) >= (min(0.0, *slopes) if with_vcg else 0.0):
            raise
        _validate_upwards(private, origin, with_vcg=with_vcg)


def _find_end(agent: str, utility: PrivateInput) -> float | None:
    """Return the level at which a function turns convex. It does not depend on the other agents."""
    with blame_utility(agent), np.errstate(all="ignore"):
        build(utility)
        if utility["family"] != "function":
            return None
        function = FunctionValuation(utility)
        function.piece_at(LEVELS[-1])
    return find_end_of_concavity(function)


def _validate_upwards(private: Mapping[str, PrivateInput], origin: float, *, with_vcg: bool) -> None:
    functions, utilities = {}, []
    for agent, utility in private.items():
        with blame_utility(agent):
            if utility["family"] == "function":
                functions[agent] = FunctionValuation(utility, refit=True)
            utilities.append(build(utility))
    for level in LEVELS:
        rising = _sum_slopes(utilities, origin + level, with_vcg=with_vcg) >= 0.0
        if not rising.any():
            break
    for agent, function in functions.items():
        with blame_utility(agent):
            most = _CONCAVE_BEYOND * (origin + level if level > LEVELS[0] else function.reach)
            _require_concave_up_to(function, most)
    if rising.any():
        expected = "a cost: subtract a share of it in each function"
        expected += "" if with_vcg else ", or add a provider with the utility -cost(x)"
        raise invalid("utilities", f"{_name_sum(private, int(rising.argmax()))} never falls", expected)


def _validate_below_zero(
    private: Mapping[str, PrivateInput], floor: float, got: str, *, with_vcg: bool
) -> None:
    """Validate the negative levels. If some utility begins at 0, nobody must need them."""
    utilities = list(map(build, private.values()))
    if one_sided := [agent for agent, table in private.items() if MOST in table and BELOW_ZERO not in table]:
        if (_sum_slopes(utilities, 0.0, with_vcg=with_vcg) < 0.0).any():
            got += f", and a negative level is wanted, but the utility of agent {one_sided[0]} begins at 0"
            raise invalid("environment.floor", got, "0, or a function that is also defined below 0")
        return
    for depth in LEVELS:
        rising = _sum_slopes(utilities, max(-depth, floor), with_vcg=with_vcg) < 0.0
        if not rising.any() or -depth <= floor:
            break
    for agent, table in private.items():
        if table["family"] == "function":
            with blame_utility(agent):
                mirrored = FunctionValuation(mirror_utility(table))
                most = _CONCAVE_BEYOND * (depth if depth > LEVELS[0] else mirrored.reach)
                with _counting_downwards():
                    _require_concave_up_to(mirrored, min(most, -floor))
                _require_smooth_at_zero(FunctionValuation(table), mirrored)
    if rising.any() and -depth > floor:
        got += f", and {_name_sum(private, int(rising.argmax()))} keeps rising as the level falls"
        raise invalid("environment.floor", got.replace("their sum", "the sum of the utilities"), "a number")


@contextmanager
def _counting_downwards() -> Iterator[None]:
    """Say that the amounts in an error about a mirror image stand for negative levels."""
    try:
        yield
    except Undefined:
        raise  # it has the level itself
    except ValueError as error:
        raise ValueError(f"at the level -x, {error}") from None


def _require_smooth_at_zero(function: FunctionValuation, mirrored: FunctionValuation) -> None:
    above, below = function.slope(0.0), -mirrored.slope(0.0)
    allowed = bound_slope_error(function, 0.0) + bound_slope_error(mirrored, 0.0)
    if not abs(above - below) <= max(allowed, SLOPE_ACCURACY * min(abs(above), abs(below))):
        raise kink_error(0.0)


def _sum_slopes(utilities: list[Utility], level: float, *, with_vcg: bool) -> Vector:
    """Return the sum of the slopes. VCG payments also need the sum without each agent, so these follow."""
    slopes = np.array([utility.gradient(np.array([level]))[0] for utility in utilities])
    totals = slopes.sum() - np.append(0.0, slopes)
    return np.asarray(totals if with_vcg else totals[:1])


def _name_sum(private: Mapping[str, PrivateInput], index: int) -> str:
    """Return the name of an entry of ``_sum_slopes``."""
    return f"for VCG payments, their sum without {list(private)[index - 1]}" if index else "their sum"


def _require_concave_up_to(function: FunctionValuation, most: float) -> None:
    """Test a function up to a level. It may end earlier, as log(10 - x) does."""
    end = function.piece_at(most).high
    if end < most:
        try:
            with np.errstate(all="ignore"):
                function.evaluate(1.001 * end)
        except Undefined:
            most = 0.999 * end
    require_concave(function, most)
