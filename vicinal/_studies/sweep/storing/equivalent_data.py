"""Tell an edit of a data file from a new copy with the same content for vicinal."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from vicinal._base.spelling import spell_option
from vicinal._studies.sweep.running.cell import load_cell
from vicinal._studies.sweep.storing.finished_cells import read_finished_cells
from vicinal._studies.sweep.storing.identity import list_changed, read_manifest
from vicinal._studies.sweep.storing.unlisted_files import list_mentioned_paths
from vicinal.errors import UserError
from vicinal.interface.errors import format_name_list
from vicinal.topologies import ScenarioError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.running.cell import SweepPlan
    from vicinal.topologies import LoadedScenario


def list_equivalent_data(
    out: Path, plan: SweepPlan, variants: Sequence[LoadedScenario], digests: Mapping[str, str]
) -> list[str]:
    """Return the edited data files of the sweep in ``out``, if each stored row still has the same scenario.

    A program that writes its graph or workbook again often changes only a time stamp in it.
    """
    edited = list_changed(read_manifest(out).get("data", {}), digests)
    if not edited:
        return []
    mentioned = {path.resolve() for loaded in variants for path in list_mentioned_paths(loaded)}
    if any((variants[0].path.parent / name).resolve() in mentioned for name in edited):
        return []  # the user's code may read what vicinal ignores, such as the weights of edges
    rows = read_finished_cells(out)
    is_same = all(row["hash"] and row["hash"] == _current_hash(plan, cell) for cell, row in rows.items())
    return edited if is_same else []


def warn_of_equivalent_data(names: Sequence[str], warn: Callable[[str], None]) -> None:
    """Name the files that ``list_equivalent_data`` has returned."""
    if names:
        warn(
            f"{format_name_list(names)} changed, but not in what vicinal reads, so the sweep "
            f"resumed; if your code reads more of such a file, choose another {spell_option('out')}"
        )


def _current_hash(plan: SweepPlan, cell: SweepCell) -> str | None:
    """Return the ``hash`` that a cell's row would get now, which is None for an invalid scenario."""
    try:
        return load_cell(plan, cell).hash
    except ScenarioError, UserError:
        return None
