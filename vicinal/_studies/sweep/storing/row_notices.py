"""Repeat the notices of a sweep's runs, and add those on stored rows that are reused or omitted."""

import logging
import re
import shlex
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from vicinal._base.notice import Notice
from vicinal._base.spelling import choose_spelling, format_count, spell_option
from vicinal._caller.request.notices import describe_forbidden_notices
from vicinal._studies.sweep.options import CELLS_FILE, RESULT_FILE
from vicinal._studies.sweep.planning.grid_values import read_value
from vicinal._studies.sweep.running.cell import (
    CONVERGENCE_NOTICES_KEY,
    INCONCLUSIVE_KEY,
    NOTICE_NAMES_KEY,
    NOTICES_KEY,
    list_input_notices,
    list_labelled_notices,
)
from vicinal._studies.sweep.storing.finished_cells import count_finished_lines, spell_resuming
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._studies.sweep.planning.grid import SweepCell
    from vicinal._studies.sweep.running.cell import MetricsRow
    from vicinal._studies.sweep.storing.finished_cells import FinishedCells
    from vicinal.topologies import LoadedScenario

# A notice may name numbers or agents, and then differs from run to run. Notices count as alike if they begin
# with this many equal words, apart from digits, and a sweep gives only a few. Both are arbitrary. A name
# would not do: it covers several causes, and many notices have none.
_OPENING_WORDS = 4
_MAX_ALIKE_NOTICES = 5


def find_opening(notice: str) -> tuple[str, ...]:
    """Return the words by which a notice counts as alike with others."""
    return tuple(re.sub(r"\d", "", notice).split()[:_OPENING_WORDS])


def repeat_run_notices(
    rows: Sequence[MetricsRow],
    variants: Sequence[LoadedScenario],
    out: Path,
    warn: Callable[[str], None],
    of_graphs: Iterable[str] = (),
) -> None:
    """Give each notice of the runs, also of reused ones, once and with the number of runs that have it.

    Those ``of_graphs`` and from loading the ``variants`` are left out, because the sweep has begun with them.
    """
    announced = {notice for loaded in variants for notice in list_input_notices(loaded)} | set(of_graphs)
    names = {text: name for row in rows for text, name in row.get(NOTICE_NAMES_KEY, {}).items()}
    counts = Counter(text for row in rows for text in row.get(NOTICES_KEY, ()) if text not in announced)
    by_opening: dict[tuple[str, ...], list[str]] = {}
    for notice, _ in counts.most_common():
        by_opening.setdefault(find_opening(notice), []).append(notice)
    for alike in by_opening.values():
        for notice in alike[:_MAX_ALIKE_NOTICES]:
            # It gets no case: a gap of a run is in its verdict too, which has a notice of its own.
            text = f"in {counts[notice]} of {format_count(len(rows), 'run')}: {notice}"
            warn(Notice(names.get(notice), text))
        if others := alike[_MAX_ALIKE_NOTICES:]:
            text = f"{out / CELLS_FILE} holds {format_count(len(others), 'further notice')} of that kind"
            warn(Notice(names.get(others[0]), text))


def fail_rows_with_notices(finished: FinishedCells, loaded: LoadedScenario) -> None:
    """Apply ``notices.strict`` to the rows in memory."""
    for row in finished.done.values():
        if row.get("kept") and (reason := describe_forbidden_notices(loaded, list_labelled_notices(row))):
            row |= {"kept": False, "verdict": reason}
            row.pop(INCONCLUSIVE_KEY, None)


def announce_reused_rows(out: Path, reused: int, total: int, *, progress: bool | None) -> None:
    """Say on standard error that rows are reused, unless ``progress`` or the log level asks for quiet."""
    _announce(
        f"{out}: {reused} of {total} runs are already done and are reused; "
        f"to compute them again, choose another {spell_option('out')}",
        progress=progress,
    )


def announce_unfinished_sweep(earlier: Path, total: int, *, progress: bool | None) -> None:
    """Say likewise how to continue an earlier sweep of the same call, if it has only some of its runs."""
    if 0 < (done := count_finished_lines(earlier)) < total:
        _announce(
            f"a new sweep starts; to continue the earlier one, which has {done} of {total} runs, "
            f"pass {spell_resuming(earlier)}",
            progress=progress,
        )


def _announce(line: str, *, progress: bool | None) -> None:
    if progress is None:
        progress = logging.getLogger("vicinal").isEnabledFor(logging.WARNING)
    if progress and sys.stderr is not None:  # pythonw has no console
        sys.stderr.write(f"{line}\n")


def warn_of_doubtful_curves(
    finished: FinishedCells, cells: Sequence[SweepCell], warn: Callable[[str], None]
) -> None:
    """Name the runs, also reused ones, that have each notice on convergence, and quote that of the first."""
    by_subject: dict[str, dict[str, str]] = {}
    for cell in cells:
        for subject, notice in finished.done.get(cell, {}).get(CONVERGENCE_NOTICES_KEY, {}).items():
            by_subject.setdefault(subject, {})[cell._label] = notice
    for by_run in by_subject.values():
        runs = list(by_run)
        which = ", as in the first" if len(runs) > 1 else ""
        warn(
            Notice(
                "doubtful-record",
                f"in {len(runs)} of {format_count(len(cells), 'run')} ({format_name_list(runs)}){which}: "
                f"{by_run[runs[0]]}",
            )
        )


def warn_of_omitted_rows(
    finished: FinishedCells, cells: Sequence[SweepCell], warn: Callable[[str], None]
) -> None:
    """Count the finished runs that the current grid and seeds leave out, and say how to include them."""
    requested = set(cells)
    omitted = [cell for cell in finished.done if cell not in requested]
    if not omitted:
        return
    keys = _list_keys(omitted[0])
    alike = [cell for cell in (*omitted, *cells) if _list_keys(cell) == keys]
    # A table has one list of keys, so runs of a grid with other keys need a table of their own.
    purpose = "to include them" if len(alike) == len(omitted) + len(cells) else "for an earlier grid's table"
    warn(
        f"{finished.directory} also holds {format_count(len(omitted), 'finished run')} with other seeds or "
        f"values, which the table and {RESULT_FILE} leave out; {purpose}, sweep with {_format_options(alike)}"
    )


def _list_keys(cell: SweepCell) -> list[str]:
    return [key for key, _ in cell.values]


def _format_options(cells: Sequence[SweepCell]) -> str:
    """Return the seeds and the grid that cover these cells, which have the same keys."""
    first, last = min(cell.seed for cell in cells), max(cell.seed for cell in cells)
    options = ["--seeds", f"{first}-{last}"]
    grid = {}
    for key in _list_keys(cells[0]):
        values = dict.fromkeys(dict(cell.values)[key] for cell in cells)
        options += ["--grid", f"{key}={','.join(values)}"]
        grid[key] = [read_value(value) for value in values]
        if all(type(value) in (int, float) for value in grid[key]):
            grid[key].sort()  # the runs may have finished in any order
    return choose_spelling(
        command=shlex.join(options), python=f"seeds=range({first}, {last + 1}), grid={grid}"
    )
