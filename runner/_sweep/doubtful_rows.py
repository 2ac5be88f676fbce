"""Give notice of a sweep's rows that may come from other data, where that cannot be decided."""

from __future__ import annotations

from typing import TYPE_CHECKING

from vicinal.runner._sweep.cell import load_cell
from vicinal.runner.errors import UserError
from vicinal.topologies import ScenarioError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from vicinal.runner._sweep.cell import SweepPlan
    from vicinal.runner._sweep.finished_cells import FinishedCells
    from vicinal.runner._sweep.grid import SweepCell


def warn_of_unverified_rows(
    finished: FinishedCells, plan: SweepPlan, cells: Sequence[SweepCell], warn: Callable[[str], None]
) -> None:
    """Compare the rows that were stored without the hashes of their data files with the current scenario.

    A row's ``hash`` covers the data, but also the title and the name, so a difference is only a notice.
    """
    if not finished.has_unverified_rows or plan.inputs is None or not plan.inputs.data_digests:
        return
    stored = {cell: finished.done[cell].get("hash") for cell in cells if cell in finished.done}
    if differing := sum(digest != _current_hash(plan, cell) for cell, digest in stored.items()):
        files = ", ".join(sorted({path.name for path in plan.inputs.data_digests}))
        warn(
            f"{finished.directory}: {differing} of {len(stored)} finished runs had other data, or only "
            f"another title or name; if you have edited {files} since, they are stale: choose another --out"
        )
    elif len(stored) == len(finished.done):
        finished.mark_rows_verified()


def _current_hash(plan: SweepPlan, cell: SweepCell) -> str | None:
    """Return the ``hash`` that a cell's row would get now, which is None for an invalid scenario."""
    try:
        return load_cell(plan, cell).hash
    except (ScenarioError, UserError):
        return None
