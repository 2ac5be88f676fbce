"""Run several scenarios in sequence and summarise their outcomes."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._cli.exit_handling import EXIT_FAILED, EXIT_USER, print_error
from vicinal.runner.errors import RunFailed, UserError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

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
    ends = [Path(name).stem for name in names]
    if arguments.out is not None and len(set(ends)) < len(ends):
        twice = next(end for end in ends if ends.count(end) > 1)
        raise UserError(f"--out {arguments.out}: two scenarios are called {twice}; expected different names")
    codes = []
    for name, end in zip(names, ends, strict=True):
        out = None if arguments.out is None else arguments.out / end
        one = argparse.Namespace(**{**vars(arguments), "scenario": name, "more": [], "out": out})
        try:
            codes.append(run(one))
        except UserError as error:
            codes.append(print_error(error, EXIT_USER))
        except RunFailed as error:
            codes.append(print_error(error, EXIT_FAILED))
    if not arguments.json:
        sys.stdout.write(format_outcomes(names, codes))
    return max(codes)


def format_outcomes(names: Sequence[str], codes: Sequence[int]) -> str:
    """Format one line per scenario with its name and outcome."""
    width = max(map(len, names))
    lines = [
        f"  {name:<{width}}  {EXIT_CODE_LABELS[code]}\n" for name, code in zip(names, codes, strict=True)
    ]
    return f"\n{len(names)} scenarios\n{''.join(lines)}"
