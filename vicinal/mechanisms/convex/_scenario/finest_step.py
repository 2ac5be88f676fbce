"""Choose periods so short that no input changes within one, for a scenario without the key ``hours``."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal.interface.errors import invalid
from vicinal.mechanisms.convex._scenario.sections import EDGE_TOLERANCE, MAX_PERIODS
from vicinal.mechanisms.convex._scenario.stays import locate_stay

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._scenario.periods import Periods
    from vicinal.mechanisms.convex._series.time_series import TimeSeries

# Arrivals and departures shorten the periods to a multiple of so many milliseconds.
_STAY_GRID = 300_000


@dataclass(frozen=True)
class FinestStep:
    """The inputs of a scenario that have times, each by its key.

    Attributes:
        day_first: how the dates of the stays are written.
        counting_key: a key that counts in periods, and would change its meaning with their length, or "".
    """

    series: Mapping[str, TimeSeries]
    devices: Mapping[str, Mapping[str, Any]]
    day_first: bool | None
    counting_key: str

    def choose(self, whole: Periods, usual_step: float) -> float:
        """Return the seconds of a period, which divide the ``usual_step`` and the plan ``whole``.

        Raises:
            Invalid: if the user must choose.
        """
        usual = round(1000 * usual_step)
        step, cause = usual, ""
        for key, grid in self._list_grids(whole, usual_step):
            is_stay = key.endswith((".arrive", ".depart"))
            if grid % step and not (is_stay and step % _STAY_GRID):
                step, cause = math.gcd(step, grid), key
        if step == usual:
            return usual_step
        got = f"missing, and {cause} needs periods of {step / 60_000:g} min"
        coarse = f"hours = {usual_step / 3600:.12g} averages finer loads, and rounds stays to whole periods"
        if (count := round(1000 * whole.step / step)) > MAX_PERIODS:
            expected = f"a shorter plan by environment.start and end, or longer periods; {coarse}"
            raise invalid(
                "environment.hours", f"{got}, which are {count} and more than {MAX_PERIODS}", expected
            )
        if self.counting_key:
            got += f", but {self.counting_key} may count in periods of {usual_step / 60:g} min"
            expected = f"hours = {step / 3_600_000:.12g} with counts in those periods; or else {coarse}"
            raise invalid("environment.hours", got, expected)
        return step / 1000

    def _list_grids(self, whole: Periods, usual_step: float) -> list[tuple[str, int]]:
        """Return each input's key, and the milliseconds that a period must divide for its sake."""
        start, end = whole.edge(0), whole.edge(1)
        grids = [(key, whole.localise(item).find_grid(start, end)) for key, item in self.series.items()]
        grids.append(("the end of the plan", span := round(1000 * whole.step)))
        for key, device in self.devices.items():
            stay = locate_stay(key, device, replace(whole, step=usual_step), self.day_first)
            for name, position in stay.items():
                steps = position * usual_step * 1000 / _STAY_GRID
                # The car charges only while it is there.
                inward = (
                    math.ceil(steps - EDGE_TOLERANCE)
                    if name == "arrive"
                    else math.floor(steps + EDGE_TOLERANCE)
                )
                if 0 < inward * _STAY_GRID < span:
                    grids.append((f"{key}.{name}", inward * _STAY_GRID))
        return grids
