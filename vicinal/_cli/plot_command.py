"""The command line of ``vicinal plot``."""

import os
import re
import sys
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.user_errors import as_user_error, report_unwritable
from vicinal.errors import UserError

if TYPE_CHECKING:
    import argparse

    from vicinal._show.figures.canvas import FigureStyle

FORMATS = ("png", "svg", "pdf")
# The options that name a key of a sweep, each with what that key gets.
SWEEP_ROLES = {"hue": "colours", "style": "line styles", "col": "columns of panels", "row": "rows of panels"}
DESCRIPTION = """Plot recorded runs. A single run gets one line per agent, or quantile bands if it has more
than 60 agents. Several runs get one line each and a legend. Lines differ in lightness and dash pattern, so
figures work in greyscale and for colour-blind readers."""
EXAMPLES = """examples:
  vicinal plot runs/RUN                                       # redraw the run's overview
  vicinal plot runs/RUN --what convergence,prices,taxes --out run.svg
  vicinal plot runs/A runs/B runs/C --out compared.png        # compare runs in one figure
  vicinal plot runs/A runs/B --x bytes                        # error against the bytes sent
  vicinal plot runs/SWEEP --x rounds,seconds                  # the curves of sweep --curves
  vicinal plot runs/SWEEP --x rounds --hue agent --col topology.generator
  vicinal plot runs/RUN --what allocations --agents a00,a07   # two agents only
  vicinal plot runs/RUN --what loads:cable,prices:cable       # one shared limit over the periods
  vicinal plot runs/RUN --what residuals --scale linear
  vicinal plot runs/RUN --what graph --nodes prices
  vicinal plot runs/A runs/B --out f.pdf --width column --font serif --font-size 8 --no-title   # for a paper
"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of ``vicinal plot`` to the parser."""
    parser.add_argument(
        "runs",
        metavar="RUN",
        nargs="+",
        type=Path,
        help="a run directory or folder of runs, or the output of deviate --strategy or --equilibrium",
    )
    parser.add_argument(
        "--no-code", action="store_true", help="refuse an older run that cannot be shown without its code"
    )
    parser.add_argument(
        "--what",
        action="append",
        metavar="WHAT,...",
        help="panels to draw: outcome, convergence, messages, graph, rounds_to_tolerance, presence, or a "
        "quantity of the run, such as prices, allocations, taxes, residuals or loads "
        "(default: an overview)",
    )
    parser.add_argument(
        "--x",
        action="append",
        metavar="AXIS,...",
        help="horizontal axis of curves: rounds, messages, bytes, seconds, a world's steps, or world.NAME "
        "for a number that it records, such as its time; several give a panel each (default: rounds; seconds "
        "for async agents; steps in an overview that has only those). For a sweep's means, a key of its grid",
    )
    for role, means in SWEEP_ROLES.items():
        parser.add_argument(f"--{role}", metavar="KEY", help=f"the key of a sweep that gets the {means}")
    parser.add_argument(
        "--out",
        type=Path,
        metavar="FILE",
        help="output file (default: WHAT.png in RUN, or in the current directory for several runs)",
    )
    parser.add_argument(
        "--format", metavar="png|svg|pdf", help="file format (default: from the file name, else png)"
    )
    parser.add_argument("--agents", action="append", metavar="ID,...", help="plot only these agents")
    parser.add_argument(
        "--combine",
        metavar="mean|sum",
        help="draw the mean or the sum over agents (default: each agent, or their median in a comparison)",
    )
    parser.add_argument(
        "--nodes",
        default="allocations",
        metavar="WHAT",
        help="quantity shown on the graph's nodes, such as allocations, prices or a recorded name",
    )
    parser.add_argument(
        "--width",
        metavar="INCHES",
        help="figure width (default: 8.6), or column (3.5) or page (7.16) for a two-column paper",
    )
    parser.add_argument(
        "--scale",
        default="auto",
        metavar="auto|linear|log",
        help="vertical axes of curves (default: log for errors, and for values that fall 1,000 times)",
    )
    parser.add_argument("--font", metavar="NAME", help="font family, such as serif or Arial")
    parser.add_argument("--font-size", type=float, metavar="POINTS", help="font size (default: 9.5)")
    parser.add_argument("--no-title", action="store_true", help="omit the figure's title")


def main(arguments: argparse.Namespace) -> int:
    """Plot the runs and print the path of the figure.

    Raises:
        UserError: if a run is unreadable, a quantity is unknown, the file cannot be written or matplotlib is
            missing.
    """
    from vicinal._show.figures.canvas import PlotUnavailable, make_figure_style

    file_format, runs = select_output_format(arguments), arguments.runs
    for role in SWEEP_ROLES:
        if getattr(arguments, role) is not None:
            raise UserError(f"--{role}: names a key of a sweep, but {runs[0]} is no sweep; omit it")
    stored = _find_deviate_output(runs)
    out = arguments.out
    if out is None:
        name = re.sub(r"[:/\\]", "-", "-".join(split_comma_options(arguments.what))) or "convergence"
        name = "-".join([name, *read_axes_option(arguments)])
        out = (runs[0] if len(runs) == 1 else Path()) / f"{stored.stem if stored else name}.{file_format}"
    elif not out.suffix:
        out = out.with_name(f"{out.name}.{file_format}")
    with as_user_error(PlotUnavailable):
        style = make_figure_style(
            arguments.width,
            arguments.font,
            arguments.font_size,
            headline=not arguments.no_title,
            option="--",
            scale=arguments.scale,
        )
        if stored:
            _plot_deviation(stored, arguments, out, style)
        else:
            _plot_runs(arguments, out, style)
    sys.stdout.write(f"{out}\n")
    return 0


def _plot_runs(arguments: argparse.Namespace, out: Path, style: FigureStyle) -> None:
    from vicinal._results.record.run_files.machines import read_meta_entry
    from vicinal._results.record.run_files.series import read_series
    from vicinal._show.figures import figure, graph
    from vicinal._show.figures.plotted_run import open_runs
    from vicinal._show.figures.series import apply_combination

    panel_names, agents = split_comma_options(arguments.what), split_comma_options(arguments.agents)
    runs = apply_combination(open_runs(arguments.runs), arguments.combine, "--")
    series = {read_meta_entry(run.directory, "series") for run in runs}
    if len(runs) > 1 and len(series) == 1 and None not in series:
        if len(runs) > figure.MAX_RUNS:
            runs = [replace(run, label=f"{len(runs)} seeds", in_band=True) for run in runs]
        else:
            runs = [replace(run, label=f"seed {run.loaded.spec.seed}") for run in runs]
    if len(series) == 1 and (seeds := read_series(arguments.runs[0])):
        is_whole_series = set(seeds.finished.values()) <= set(arguments.runs)
        style = replace(style, footnote=seeds.describe_setbacks() if is_whole_series else "")
    for name in panel_names:
        figure.require_drawable_panel(name, runs)
    graph.final_values(runs[0], arguments.nodes)
    x = read_axes_option(arguments)
    if not panel_names:
        panel_names = figure.default_panel_names(runs, x, arguments.nodes)
        if not x and len(runs) == 1:
            x = tuple(figure.choose_overview_axes(runs[0], panel_names))
    with report_unwritable(out):
        figure.draw_and_save_figure(
            runs, panel_names, out, agents=agents, nodes=arguments.nodes, look=style, x=x
        )


def _find_deviate_output(folders: list[Path]) -> Path | None:
    """Return the file of numbers if the only folder was written by ``vicinal deviate``."""
    if len(folders) > 1:
        return None
    files = (folders[0] / name for name in ("deviation.json", "equilibria.json"))
    return next(filter(os.path.isfile, files), None)


def _plot_deviation(path: Path, arguments: argparse.Namespace, out: Path, style: FigureStyle) -> None:
    from vicinal._results.record.run_files.directory import read_json_object
    from vicinal._studies.deviate.experiment import DeviationReport
    from vicinal._studies.deviate.figure import plot_deviation_gains
    from vicinal._studies.deviate.play_figure import plot_plays

    if arguments.what or arguments.agents:
        raise UserError(f"{path.parent}: vicinal deviate has one figure; leave out --what and --agents")
    if read_axes_option(arguments):
        raise UserError(f"{path.parent}: vicinal deviate has one figure; leave out --x")
    try:
        with report_unwritable(out):
            if path.stem == "equilibria":
                plot_plays(read_json_object(path), out, style)
            else:
                plot_deviation_gains(DeviationReport.from_dict(read_json_object(path)), out, style)
    except (KeyError, IndexError, TypeError) as error:
        raise UserError(f"{path}: incomplete or damaged ({error}); run vicinal deviate again") from None


def select_output_format(arguments: argparse.Namespace) -> str:
    """Return the output format selected by ``--format`` or the suffix of ``--out``.

    Raises:
        UserError: if the format is unsupported or the two options disagree.
    """
    from vicinal.interface.suggestions import did_you_mean

    suffix = arguments.out.suffix[1:].lower() if arguments.out is not None else ""
    for option, name in (("--format", arguments.format), ("--out", suffix)):
        if name and name not in FORMATS:
            value = arguments.out if option == "--out" else name
            raise UserError(f"{option} {value}: expected {', '.join(FORMATS)}{did_you_mean(name, FORMATS)}")
    if arguments.format and suffix and arguments.format != suffix:
        raise UserError(
            f"--format {arguments.format}: {arguments.out} has a different suffix; change it or omit --format"
        )
    return str(arguments.format or suffix or FORMATS[0])


def read_axes_option(arguments: argparse.Namespace) -> tuple[str, ...]:
    """Return the axes named by ``--x``.

    Raises:
        UserError: if one is unknown.
    """
    from vicinal._show.figures.horizontal_axis import parse_axes

    return parse_axes(split_comma_options(arguments.x), "--")


def split_comma_options(options: list[str] | None) -> list[str]:
    """Flatten a repeatable, comma-separated option into a list without duplicates, keeping the order."""
    return list(
        dict.fromkeys(name.strip() for text in options or () for name in text.split(",") if name.strip())
    )
