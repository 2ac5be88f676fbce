"""Track the attributes of a sweep's graph like a data file, but only for the runs whose agents read them."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal._studies.sweep.running.cell import ATTRIBUTES_KEY, LABELS_KEY, load_cell
from vicinal._studies.sweep.storing.identity import StaleSweep
from vicinal.errors import UserError
from vicinal.topologies import ScenarioError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.running.cell import MetricsRow, SweepPlan


def require_same_attributes(directory: Path, rows: Mapping[SweepCell, MetricsRow], plan: SweepPlan) -> None:
    """Raise ``StaleSweep`` if a stored run has read attributes or expected labels that have changed since."""
    by_values: dict[object, list[SweepCell]] = {}
    for cell, row in rows.items():
        if ATTRIBUTES_KEY in row or LABELS_KEY in row:
            by_values.setdefault(cell.values, []).append(cell)
    for cells in by_values.values():
        try:
            loaded = load_cell(plan, cells[-1])  # no attribute depends on the seed
        except ScenarioError, UserError:  # it is of an earlier grid, whose files are gone
            continue
        current = {ATTRIBUTES_KEY: loaded._attributes_digest, LABELS_KEY: loaded._labels_digest}
        if any(rows[cell].get(key, digest) != digest for cell in cells for key, digest in current.items()):
            raise StaleSweep(
                directory, "that differs in its data (the attributes of the graph, or the labels of expected)"
            )
