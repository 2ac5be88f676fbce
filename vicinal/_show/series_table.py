"""The table with which the recorder ends a series."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from rich.table import Table
from rich.text import Text

from vicinal._results.judge.verdict_summary import summarise_verdict
from vicinal._show.cost_text import format_duration

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result


def tabulate_series(outcomes: Mapping[int, Result | str]) -> Table:
    """Return a row for each seed, from its result or the error that ended its run."""
    rows = [{"seed": str(seed), **_describe_outcome(outcome)} for seed, outcome in outcomes.items()]
    headings = ("seed", "rounds", "error", "rounds to tolerance", "wall time", "notices", "verdict")
    columns = [heading for heading in headings if any(row.get(heading) for row in rows)]
    table = Table(*columns, box=None, pad_edge=False, header_style="dim")
    for row in rows:
        table.add_row(*(Text(row.get(column, "")) for column in columns))
    return table


def _describe_outcome(outcome: Result | str) -> dict[str, str]:
    if isinstance(outcome, str):
        return {"verdict": f"failed: {outcome}"}
    error, needed = outcome.numbers.get("error"), outcome.numbers.get("rounds_to_tolerance")
    return {
        "rounds": "" if outcome._tick_seconds else f"{outcome.rounds:,}",
        "error": f"{error:.3g}" if isinstance(error, float) else "",
        "rounds to tolerance": f"{needed:,}" if isinstance(needed, int) else "",
        "wall time": "" if outcome.seconds is None else format_duration(outcome.seconds),
        "notices": str(len(outcome.notices) or ""),
        "verdict": summarise_verdict(outcome).headline,
    }
