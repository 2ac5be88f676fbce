"""``vicinal run NETWORK --inputs TABLE --virtual``: study a standing network in virtual time."""

import contextlib
import json
import shutil
import sys
from typing import TYPE_CHECKING, Any

from rich.console import Console

from vicinal._cli import standard_streams
from vicinal._cli.exit_handling import EXIT_FAILED, EXIT_OK, print_error
from vicinal._cli.standing.study_output import format_summary
from vicinal._results.record.run_files import directory
from vicinal._show.figures.canvas import PlotUnavailable
from vicinal._show.progress_counter import ProgressCounter
from vicinal._standing.files.input_table import load_input_table
from vicinal._standing.files.network import load_network
from vicinal._standing.study.figure import draw_study
from vicinal._standing.study.history import StudyHistory
from vicinal._standing.study.simulation import select_intervals, simulate_study
from vicinal._standing.study.summary import summarise_study
from vicinal.errors import UserError
from vicinal.topologies import ScenarioError
from vicinal.topologies._sections.overrides import apply_overrides

if TYPE_CHECKING:
    import argparse
    from pathlib import Path

    from vicinal._standing.files.input_table import InputTable
    from vicinal._standing.files.network import NetworkFile
    from vicinal._standing.study.simulation import StudyResult
    from vicinal._standing.study.summary import StudySummary

SUMMARY_FILE, PLOT_FILE = "study.json", "study.png"
# The options of ``vicinal run`` that have no meaning in a study.
_UNSUPPORTED_OPTIONS = ("lockstep", "hosts", "workers", "listen", "broker", "ca", "cert", "key", "page")


def main(arguments: argparse.Namespace) -> int:
    """Simulate the network over the table, print the outcome, and return 1 if a check fails.

    Raises:
        UserError: if an option, the network file or the table is invalid.
    """
    if refused := [name for name in _UNSUPPORTED_OPTIONS if getattr(arguments, name) not in (None, False)]:
        hint = "; open its folder with vicinal page afterwards" if refused[0] == "page" else ""
        raise UserError(f"--{refused[0]} cannot be combined with --inputs: a study runs with --virtual{hint}")
    if not arguments.virtual:
        raise UserError("--inputs requires --virtual; for real processes, see vicinal network")
    if not arguments.quiet:
        sys.stderr.write(f"starting: {arguments.scenario}\n")
    network, table = _load_network_and_inputs(arguments)
    numbers = select_intervals(network.config, table)
    sys.stderr.writelines(f"warning: {notice}\n" for notice in network.adapter.list_price_cap_notices())
    seed = network.spec.seed if arguments.seed is None else arguments.seed
    folder = directory.create_run_directory(arguments.out, directory.new_run_id(network.config.name))
    try:
        error_console = Console(stderr=True, emoji=False)
        with ProgressCounter(error_console, "decisions", len(numbers), quiet=arguments.quiet) as progress:
            study = simulate_study(network, table, numbers, folder, seed, progress.advance)
    # An interrupted simulation has written no ledgers. Remove its folder, so that another simulation can use
    # the same folder name.
    except BaseException:
        shutil.rmtree(folder, ignore_errors=True)
        raise
    history = StudyHistory(study)
    summary = summarise_study(study, history)
    summary["seed"], summary["overrides"] = seed, arguments.overrides
    _save_summary_and_inputs(study, summary, arguments.inputs)
    failed = [check["name"] for check in summary["checks"] if not check["passed"]]
    # Ignore a closed output pipe, so that the exit code still says whether the checks passed.
    with contextlib.suppress(standard_streams.StdoutPipeClosed):
        if not arguments.json:
            sys.stdout.write(f"{format_summary(summary, everybody=arguments.agents)}\nledgers: {folder}\n")
            standard_streams.flush_stdout()
        plot = _save_figure(study, history, failed)
        if arguments.json:
            standard_streams.write_result(json.dumps(summary | {"run_dir": str(folder), "plot": plot}) + "\n")
        elif plot:
            sys.stdout.write(f"plot: {plot}\n")
        standard_streams.flush_stdout()
    if failed:
        return print_error(f"the study failed its checks: {', '.join(failed)}", EXIT_FAILED)
    return EXIT_OK


def _load_network_and_inputs(arguments: argparse.Namespace) -> tuple[NetworkFile, InputTable]:
    """Read the network file and the table of inputs. Command-line overrides of the form ``inputs.KEY`` set
    the table's options; all others apply to the network file.
    """
    table_overrides = [override for override in arguments.overrides if override.strip().startswith("inputs.")]
    overrides = [override for override in arguments.overrides if override not in table_overrides]
    overrides += ["mechanism.unguaranteed=true"] if arguments.unguaranteed else []
    options: dict[str, Any] = {"inputs": {}}
    notes: list[str] = []
    try:
        apply_overrides(options, table_overrides)
        network = load_network(arguments.scenario, overrides)
        return network, load_input_table(network, arguments.inputs, options["inputs"], notes)
    except ScenarioError as error:
        raise UserError(str(error)) from None
    finally:  # print the notes even on failure: an ignored column may explain the error
        sys.stderr.writelines(f"note: {note}\n" for note in notes if not arguments.quiet)


def _save_summary_and_inputs(study: StudyResult, summary: StudySummary, table: Path) -> None:
    """Save the summary. Also copy the network file and the input table, so that the simulation can be
    repeated.
    """
    try:
        (study.folder / SUMMARY_FILE).write_text(json.dumps(summary, indent=2) + "\n", "utf-8")
        for name, source in (("network", study.network.path), ("inputs", table)):
            if source.is_file():  # Copy only regular files, because a pipe cannot be read a second time.
                shutil.copyfile(source, study.folder / f"{name}{source.suffix or '.txt'}")
    except OSError as error:
        raise UserError(f"{study.folder}: the study cannot be stored: {error.strerror}") from None


def _save_figure(study: StudyResult, history: StudyHistory, failed: list[str]) -> str | None:
    """Save the figure and return its path, or warn and return None."""
    try:
        draw_study(study, history, study.folder / PLOT_FILE, failed)
    except (PlotUnavailable, OSError) as error:
        sys.stderr.write(f"warning: {error}\n")
        return None
    return str(study.folder / PLOT_FILE)
