"""The columns in which a sweep keeps the numbers that a user's function records, such as a loss."""

from collections.abc import Iterable, Mapping, Sequence

from vicinal._base.spelling import spell_option
from vicinal._studies.sweep.options import CURVE_COLUMNS, CURVE_ERROR
from vicinal.errors import UserError
from vicinal.interface.suggestions import did_you_mean

# The most recorded names that a row keeps. Each adds up to ten columns and 100 kB.
MAX_RECORDED_NAMES = 16
# Each of these is followed by the recorded name.
FINAL_PREFIX = "recorded."
VALUES_PREFIX = "curve.value."
COUNT_PREFIXES = ("curve.rounds.", "curve.messages.", "curve.bytes.")
STEPS_PREFIX = "curve.steps"  # only runs with a world have it; alone, it belongs to the error
# Each of these is followed by the column of a thinned curve's values. ``sweep`` describes them.
EXTREMES_PREFIX = "curve.extremes."
PLACES_PREFIX = "curve.places."
GAPS_PREFIX = "curve.gaps_from."
# This is followed by an axis.
RETURNED_PREFIX = "curve.returned."
# The round from which the error curve lacks some agent that has returned, if it does.
UNCOUNTED_FROM = RETURNED_PREFIX + "uncounted_from"
CURVE_PREFIXES = (
    VALUES_PREFIX,
    RETURNED_PREFIX,
    "curve.seconds.",
    *COUNT_PREFIXES,
    STEPS_PREFIX,
    EXTREMES_PREFIX,
    PLACES_PREFIX,
    GAPS_PREFIX,
)


def is_curve_column(column: str) -> bool:
    """Return whether a column belongs to the curve of the error or of a recorded number."""
    return column in CURVE_COLUMNS or column.startswith(CURVE_PREFIXES)


def list_recorded_names(rows: Iterable[Mapping[str, object]]) -> list[str]:
    """Return the names of which some row has a curve, in ascending order."""
    columns = {column for row in rows for column in row if column.startswith(VALUES_PREFIX) and row[column]}
    return sorted(column.removeprefix(VALUES_PREFIX) for column in columns)


def find_recorded_name(metric: str, rows: Sequence[Mapping[str, object]]) -> str:
    """Return the recorded name that the user gave as ``NAME`` or ``recorded.NAME``.

    Raises:
        UserError: if no row has a curve of it.
    """
    name = metric.removeprefix(FINAL_PREFIX)
    recorded = list_recorded_names(rows)
    for candidate in (name, metric):
        if candidate in recorded:
            return candidate
    if not any(CURVE_ERROR in row for row in rows):
        raise UserError(
            f"metric {name}: the sweep has no curves; repeat it with {spell_option('curves', True)}"
        )
    existing = list(recorded)
    if any(row.get(CURVE_ERROR) for row in rows):
        existing.append("the error, which is drawn if you name no metric")
    raise UserError(
        f"metric {name}: no run has a curve of it; the sweep has curves of {', '.join(existing) or 'nothing'}"
        f"{did_you_mean(name, recorded)}. Only your own agents can record more, with Say(record=...) in "
        "rounds, or with node.record(...) if they are async. node.state is not recorded, "
        "and a sweep keeps single numbers but no arrays; the sweep's metrics can reduce those to a list"
    )
