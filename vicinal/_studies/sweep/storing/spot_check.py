"""Repeat one stored run, to find a change that no digest shows, such as that of an installed package."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal._studies.sweep.options import DIFFERENCES_KEY
from vicinal._studies.sweep.running.idle_rules import RETURNED_KEY, is_outcome
from vicinal._studies.sweep.storing.identity import StaleSweep
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.running.cell import MetricsRow

# Repeats of a run with few possible outcomes can agree by chance. So a quick run that differs is repeated
# this many more times, after which a fair coin refuses one sweep in 4,096. Both numbers are plain choices.
_FURTHER_REPEATS = 10
_QUICK_SECONDS = 1.0


class SpotCheck:
    """The spot check of one call, which may try several folders.

    Args:
        repeaters: the functions that compute a run again, in the order in which to use them. A stored run is
            stale only if all of them agree, because a run that draws unseeded numbers differs every time.
    """

    def __init__(self, repeaters: Sequence[Callable[[SweepCell], MetricsRow]]) -> None:
        self._repeaters = repeaters
        self._repeats: dict[SweepCell, list[MetricsRow]] = {}

    def require_same_result(
        self, directory: Path, rows: Mapping[SweepCell, MetricsRow], cells: Iterable[SweepCell]
    ) -> None:
        """Raise ``StaleSweep`` if the quickest of these cells that has a stored result now gives another."""
        # A row with differences has had a notice that this process would give another.
        usable = [x for x in cells if x in rows and rows[x]["error"] is None]
        usable = [x for x in usable if DIFFERENCES_KEY not in rows[x]]
        if not usable:
            return
        cell = min(usable, key=lambda x: rows[x]["cpu_seconds"])
        is_quick = rows[cell]["cpu_seconds"] < _QUICK_SECONDS
        repeats = self._repeat(cell, _FURTHER_REPEATS if is_quick else 0)
        fresh = next(repeats)
        changed = _list_differences(rows[cell], fresh)
        if changed and not any(_list_differences(fresh, further) for further in repeats):
            names = ["returned values" if name == RETURNED_KEY else name for name in changed]
            change = f"differs in {format_name_list(names)}"
            if fresh["error"] is not None:
                change = f"raises an error ({fresh['error']})"
            raise StaleSweep(
                directory,
                f"whose run {cell._label} now {change}, so something that your code uses has changed, such "
                "as a file, a package or an environment variable, or your code draws unseeded numbers",
            )

    def _repeat(self, cell: SweepCell, further: int) -> Iterator[MetricsRow]:
        repeats = self._repeats.setdefault(cell, [])
        for number, repeat in enumerate([*self._repeaters, *[self._repeaters[0]] * further]):
            if number == len(repeats):
                repeats.append(repeat(cell))
            yield repeats[number]


def _list_differences(first: MetricsRow, second: MetricsRow) -> list[str]:
    """Return the outcomes in which two rows of a run differ. Only one may have an optional column."""
    return [
        name
        for name, value in first.items()
        if name in second
        and not name.endswith("_seconds")
        and not name.startswith(("seconds_to_", "curve.seconds", "curve.returned.seconds"))
        and (is_outcome(name, value) or is_outcome(name, second[name]))
        and value != second[name]
    ]
