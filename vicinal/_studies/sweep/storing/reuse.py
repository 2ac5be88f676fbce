"""Decide what becomes of the rows that a sweep finds in its folder."""

import hashlib
import itertools
import json
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal import __version__
from vicinal._base.notice import Notice
from vicinal._base.spelling import choose_spelling, spell_option
from vicinal._base.system.private_folders import make_private_folder
from vicinal._studies.sweep.options import CELLS_FILE
from vicinal._studies.sweep.storing.finished_cells import FORMAT, read_requested_runs
from vicinal._studies.sweep.storing.row_notices import announce_unfinished_sweep
from vicinal.errors import UserError

if TYPE_CHECKING:
    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.prepared_sweep import PreparedSweep
    from vicinal._studies.sweep.storing.finished_cells import FinishedCells


def choose_default_folder(sweep: PreparedSweep, *, resumes: bool, progress: bool | None) -> Path:
    """Return the folder of a sweep without ``out``: the latest of the same call, or else a new one."""
    draws = [cell.draw.digest for cell in sweep.cells if cell.draw]
    call = [FORMAT, __version__, sweep.identity.parts, draws, sweep.grid, list(sweep.seeds)]
    digest = hashlib.sha256(json.dumps(call, sort_keys=True).encode()).hexdigest()
    folder = first = Path("runs", f"sweep-{sweep.loaded.spec.name}-{digest[:8]}")
    latest = None
    numbers = itertools.count(2)
    while folder.exists() or not (resumes or _reserve_folder(folder)):
        latest = folder
        folder = first.with_name(f"{first.name}-{next(numbers)}")
    if resumes:
        return latest or folder
    if latest is not None and (latest / CELLS_FILE).exists():
        announce_unfinished_sweep(latest, len(sweep.cells), progress=progress)
    return folder


def _reserve_folder(folder: Path) -> bool:
    """Create a folder. Return False if the same call in another process or thread was quicker."""
    try:
        make_private_folder(folder, exist_ok=False)
    except OSError:  # opening the folder reports any other cause
        return not folder.exists()
    return True


def begin_sweep(
    sweep: PreparedSweep, finished: FinishedCells, warn: Callable[[str], None], *, resumes: bool
) -> None:
    """Leave in a folder only the rows that a sweep may reuse, and write its ``sweep.json``.

    Raises:
        UserError: if it cannot use the folder. Nothing is then changed.
    """
    parts = sweep.identity.parts
    if all(row["error"] is not None for row in finished.done.values()):
        outdated = list(finished.done)
    elif resumes:
        _require_own_version(finished)
        outdated = _list_outdated_errors(sweep, finished)
        parts = sweep.identity.merge_with(finished.manifest["identity"])
    else:
        _require_ended(finished)
        aside = finished.move_aside()
        warn(
            Notice("stored-runs", f"the sweep in {finished.directory} has moved to {aside}; a new one starts")
        )
        outdated = []
    request = {"grid": sweep.grid, "seeds": list(sweep.seeds)}
    finished.begin({"version": __version__, "identity": parts, **request}, outdated)


def _count_latest_runs(finished: FinishedCells) -> tuple[int, int]:
    """Return how many runs of the folder's latest call have finished, and how many it has in all."""
    _, cells = read_requested_runs(finished.manifest)
    return sum(cell in finished.done for cell in cells), len(cells)


def _require_ended(finished: FinishedCells) -> None:
    done, total = _count_latest_runs(finished)
    if done < total:
        _require_own_version(finished)
        raise UserError(
            f"{finished.directory}: contains an unfinished sweep, with {done} of {total} runs; to continue "
            f"it, pass {spell_option('resume', True)}; to start anew, choose another {spell_option('out')}"
        )


def _require_own_version(finished: FinishedCells) -> None:
    """Refuse a sweep that another version of vicinal has begun, whose results may differ."""
    stored, current = finished.manifest, __version__
    if (stored["version"], stored["format"]) != (current, FORMAT):
        folder = finished.directory
        raise UserError(
            f"{folder}: contains a sweep of vicinal {stored['version']}, which version {current} cannot "
            f"continue; choose another {spell_option('out')}. To read its table, use "
            f"`vicinal export {folder}`, `vicinal plot {folder}` or vicinal.plot_sweep({str(folder)!r})"
        )


def _list_outdated_errors(sweep: PreparedSweep, finished: FinishedCells) -> list[SweepCell]:
    """Return the runs whose error a change may have mended. Refuse a change that concerns any other run."""
    outdated = []
    for cell, change in sweep.identity.find_changes(
        finished.manifest["identity"], finished.done, sweep.cells
    ):
        if finished.done[cell]["error"] is None:
            advice = f"choose another {spell_option('out')}"
            done, total = _count_latest_runs(finished)
            if sweep.identity.runs_users_code and done == total:
                options = choose_spelling(command="--resume and --again", python="resume= and again=")
                advice += f", or start anew without {options}"
            raise UserError(f"{finished.directory}: contains a sweep that differs in its {change}; {advice}")
        outdated.append(cell)
    return outdated
