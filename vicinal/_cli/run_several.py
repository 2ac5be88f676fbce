"""Run several scenarios in sequence and summarise their outcomes."""

import argparse
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._cli.exit_handling import EXIT_FAILED, EXIT_OK, EXIT_USER, print_error
from vicinal.errors import RunFailed, UserError

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result

EXIT_CODE_LABELS = {0: "passed", 1: "failed", 2: "was refused"}


def run_each_scenario(arguments: argparse.Namespace, run: Callable[[argparse.Namespace], int]) -> int:
    """Run ``arguments.scenario`` and each of ``arguments.more`` with the same options.

    With ``--out DIR``, each run is written to ``DIR/<scenario name>``. A failed or invalid scenario does not
    stop the others.

    Args:
        arguments: the parsed arguments of ``vicinal run``.
        run: a function that runs one scenario and returns its exit code.
    Returns:
        The largest exit code.
    Raises:
        UserError: before the first run, if two scenarios would share a directory.
    """
    names = [arguments.scenario, *arguments.more]
    stems = [Path(name).stem for name in names]
    if arguments.out is not None and len(set(stems)) < len(stems):
        duplicate = next(stem for stem in stems if stems.count(stem) > 1)
        raise UserError(
            f"--out {arguments.out}: two scenarios are called {duplicate}; expected different names"
        )
    outcomes = []
    for name, stem in zip(names, stems, strict=True):
        out = None if arguments.out is None else arguments.out / stem
        outcomes.append(_run_one({**vars(arguments), "scenario": name, "more": [], "out": out}, run))
    if not arguments.json:
        sys.stdout.write(format_outcomes(names, [label for _, label in outcomes]))
    return max(code for code, _ in outcomes)


def _run_one(options: Mapping[str, object], run: Callable[[argparse.Namespace], int]) -> tuple[int, str]:
    """Run one scenario, and return its exit code and its outcome in a few words."""
    results: list[Result] = []
    try:
        code = run(argparse.Namespace(**options, on_result=results.append))
    except UserError as error:
        code = print_error(error, EXIT_USER)
    except RunFailed as error:
        code = print_error(error, EXIT_FAILED)
    if code == EXIT_OK and results:
        from vicinal._results.judge.verdict_summary import summarise_verdict

        return code, summarise_verdict(results[0]).headline
    return code, EXIT_CODE_LABELS[code]


def format_outcomes(names: Sequence[str], labels: Sequence[str]) -> str:
    """Format one line per scenario with its name and outcome."""
    width = max(map(len, names))
    lines = [f"  {name:<{width}}  {label}\n" for name, label in zip(names, labels, strict=True)]
    return f"\n{len(names)} scenarios\n{''.join(lines)}"
