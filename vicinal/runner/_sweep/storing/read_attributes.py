"""Track the attributes of a sweep's graph like a data file, but only for the runs whose agents read them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING

from vicinal.broker._spelling import spell_option
from vicinal.node._notice import Notice
from vicinal.runner._sweep.planning.source import InlineScenario
from vicinal.runner._sweep.running.cell import (
    ATTRIBUTES_KEY,
    LABELS_KEY,
    READERS_EDITION,
    READERS_KEY,
    load_cell,
)
from vicinal.runner._sweep.storing.finished_cells import read_finished_cells
from vicinal.runner.errors import UserError
from vicinal.topologies import ScenarioError
from vicinal.topologies._files.graph_data import format_count
from vicinal.topologies.model import FileTopology

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.runner._sweep.planning.grid import SweepCell
    from vicinal.runner._sweep.running.cell import SweepPlan
    from vicinal.runner._sweep.storing.finished_cells import FinishedCells


def has_read_other_attributes(directory: Path, plan: SweepPlan) -> bool:
    """Return whether a stored run has read attributes or expected labels that have changed since."""
    return any(_find_outdated_cells(directory, plan))


def require_same_attributes(directory: Path, plan: SweepPlan, *, has_edited_files: bool) -> set[SweepCell]:
    """Raise ``UserError`` if ``has_read_other_attributes``, unless an earlier reader of the graph may be the
    cause. Return the runs for which it may.
    """
    outdated = dict(_find_outdated_cells(directory, plan))
    if outdated and (has_edited_files or not all(outdated.values())):
        raise UserError(
            f"{directory}: contains a sweep that differs in its data (the attributes of the graph, or the "
            f"labels of expected); choose another {spell_option('out')}"
        )
    return set(outdated)


def forget_misread_rows(
    finished: FinishedCells, cells: Collection[SweepCell], warn: Callable[[str], None]
) -> None:
    """Have runs repeated that ``require_same_attributes`` has returned."""
    for cell in cells:
        del finished.done[cell]
    if cells:
        text = (
            f"{finished.directory}: {format_count(len(cells), 'finished run')} of an earlier version got "
            "other attributes from the graph's file or matrix, and will be computed again"
        )
        warn(Notice("stored-runs", text))


def _find_outdated_cells(directory: Path, plan: SweepPlan) -> Iterator[tuple[SweepCell, bool]]:
    """Yield each run with other attributes or labels, and whether an earlier reader may be the cause."""
    rows = read_finished_cells(directory)
    by_values: dict[object, list[SweepCell]] = {}
    for cell, row in rows.items():
        if ATTRIBUTES_KEY in row or LABELS_KEY in row:
            by_values.setdefault(cell.values, []).append(cell)
    source = plan.source
    was_read = isinstance(source, InlineScenario) and (
        source._has_edges_of_file or bool(source.padded_digest)
    )
    for cells in by_values.values():
        try:
            loaded = load_cell(plan, cells[-1])  # no attribute depends on the seed
        except (ScenarioError, UserError):  # it is of an earlier grid, whose files are gone
            continue
        has_reader = was_read or isinstance(loaded.spec.topology, FileTopology)
        attributes, labels = loaded._attributes_digest, loaded._labels_digest
        for cell in cells:
            if rows[cell].get(LABELS_KEY, labels) != labels:
                yield cell, False
            elif rows[cell].get(ATTRIBUTES_KEY, attributes) != attributes:
                yield cell, has_reader and rows[cell].get(READERS_KEY) != READERS_EDITION
