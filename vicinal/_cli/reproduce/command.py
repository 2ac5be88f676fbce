"""Rerun a publication's experiments, or load stored runs of them. Plot the results and compare them with the
published values.
"""

import time
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING

from vicinal._cli import standard_streams
from vicinal._cli.simulate_command import MAX_JOBS
from vicinal._results.record.measurements.parquet import RecordError
from vicinal._results.record.run_files import directory
from vicinal._show.figures.canvas import warn_unless_matplotlib
from vicinal._show.progress_counter import ProgressCounter
from vicinal.errors import RunFailed, UserError
from vicinal.interface import plugins
from vicinal.interface.reproduction import ReproduceOptions
from vicinal.interface.suggestions import did_you_mean

if TYPE_CHECKING:
    import argparse
    from pathlib import Path

    from rich.console import Console

    from vicinal.interface.reproduction import Claim, Reproduction

TABLE_FILE = "table.json"
_STYLES = {"same": "green", "differs": "red", "open": "dim"}
_MARKS = {"same": "✓", "differs": "✗", "open": "–"}
_PUBLISHED_WORDS = {"same": "same", "differs": "differs", "open": "open"}
_OWN_WORDS = {"same": "met", "differs": "missed", "open": "open"}


def main(arguments: argparse.Namespace) -> int:
    """Rerun or load a publication's experiments, and compare the results with the published values. Return 0
    if they match apart from known discrepancies, otherwise 1.

    Raises:
        UserError: if the options are invalid or incompatible.
        RunFailed: if a run fails.
    """
    from rich.console import Console

    name = arguments.what
    available = plugins.reproductions()
    if name not in available:
        raise UserError(f"{name}: expected one of {', '.join(available)}{did_you_mean(name, available)}")
    reproduction = plugins.reproduction(name)
    error_console = Console(stderr=True, emoji=False)
    can_plot = warn_unless_matplotlib(error_console)

    def warn(text: str) -> None:
        if can_plot:  # otherwise the warning above has explained why there are no figures
            error_console.print(f"warning: {text}", markup=False, highlight=False)

    if arguments.from_ is None:
        folder = _run_experiments(reproduction, arguments, error_console)
    else:
        folder = _find_stored_runs(arguments)
    try:
        with ProgressCounter(error_console, "evaluating and plotting", quiet=arguments.quiet):
            claims, figures = reproduction.report(folder, warn)
        directory.write_json(folder / TABLE_FILE, [asdict(claim) for claim in claims])
    except (RecordError, OSError) as error:
        raise RunFailed(str(error)) from error
    if arguments.json:
        data = {
            "directory": str(folder),
            "figures": [str(path) for path in figures],
            "lines": [asdict(claim) for claim in claims],
        }
        standard_streams.write_json(data)
    else:
        print_comparison(claims, figures, Console(emoji=False))
    return 1 if any(claim.verdict == "differs" and not claim.known for claim in claims) else 0


def _find_stored_runs(arguments: argparse.Namespace) -> Path:
    """Return the directory that ``--from`` names."""
    if arguments.out is not None or arguments.over is not None or arguments.quick:
        raise UserError("--from reads stored runs and cannot be combined with --out, --over or --quick")
    folder: Path = arguments.from_
    if not folder.is_dir():
        raise UserError(f"{folder}: expected a directory written by `vicinal reproduce`")
    return folder


def _run_experiments(
    reproduction: Reproduction, arguments: argparse.Namespace, error_console: Console
) -> Path:
    """Run a publication's experiments with a display of their progress, and return their directory."""
    if not 1 <= arguments.jobs <= MAX_JOBS:
        raise UserError(f"--jobs {arguments.jobs}: expected 1 to {MAX_JOBS}")
    name = arguments.what
    folder = directory.create_run_directory(arguments.out, f"{name}-{time.strftime('%Y%m%d-%H%M%S')}")
    began = time.monotonic()

    def print_progress(text: str) -> None:
        error_console.print(text, markup=False, highlight=False)

    options = ReproduceOptions(
        folder,
        arguments.seeds,
        arguments.quick,
        arguments.over,
        arguments.jobs,
        arguments.quiet,
        print_progress,
    )
    if not options.quiet:
        print_progress(f"running {name}; writing to {folder}")
    shows_own_progress = getattr(reproduction, "bars", False)
    with ProgressCounter(error_console, f"running {name}", quiet=options.quiet or shows_own_progress):
        reproduction.play(options)
    if not options.quiet:
        print_progress(f"finished in {time.monotonic() - began:.0f} s")
    return folder


def print_comparison(lines: Sequence[Claim], drawn: Sequence[Path], console: Console) -> None:
    """Print the published values beside the recomputed ones, and then the paths of the figures.

    Values that the source does not print have a table and a count of their own.
    """
    published = [claim for claim in lines if not claim.own_reference]
    own_expectations = [claim for claim in lines if claim.own_reference]
    notes: dict[str, int] = {}
    if published:
        _print_claims(published, "published", _PUBLISHED_WORDS, notes, console)
    if own_expectations:
        console.print("vicinal's own expectations, which the source does not print", style="bold")
        _print_claims(own_expectations, "expected", _OWN_WORDS, notes, console)
    for note, k in notes.items():
        console.print(f"({k}) {note}", style="dim", highlight=False, markup=False)
    counts = Counter(claim.verdict for claim in published)
    summary = f"\npublished: {counts['same']} same, {counts['differs']} differ, {counts['open']} open"
    if own_expectations:
        counts = Counter(claim.verdict for claim in own_expectations)
        summary += f"\nvicinal's own: {counts['same']} met, {counts['differs']} missed, {counts['open']} open"
    console.print(summary, highlight=False)
    for path in drawn:
        console.print(f"figure: {path}", soft_wrap=True, highlight=False, markup=False)


def _print_claims(
    claims: Sequence[Claim],
    heading: str,
    verdict_labels: Mapping[str, str],
    notes: dict[str, int],
    console: Console,
) -> None:
    """Print a table of claims, and add their notes to ``notes``, each with the next free number.

    Args:
        heading: the title of the column of expected values.
        verdict_labels: the word for each verdict.
    """
    from rich import box
    from rich.table import Table
    from rich.text import Text

    from vicinal._show.terminal_text import print_styled_table

    table = Table(box=box.SIMPLE_HEAD, pad_edge=False)
    for title in ("", "claim", heading, "ours", "verdict"):
        table.add_column(title)
    last = ""
    for claim in claims:
        location = claim.where if claim.where != last else ""
        if location and last:
            table.add_section()
        last = claim.where
        number = f" ({notes.setdefault(claim.note, len(notes) + 1)})" if claim.note else ""
        mark = _MARKS[claim.verdict]
        verdict = Text(f"{mark} {verdict_labels[claim.verdict]}{number}", style=_STYLES[claim.verdict])
        table.add_row(location, Text(claim.claim), Text(claim.published), Text(claim.ours), verdict)
    print_styled_table(table, console, keys=len(table.columns))  # a claim is read with its whole row
