"""A process pool for the reproduction's runs. It saves each run's convergence curve and displays progress."""

import math
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from vicinal._caller.threads.pool_worker import is_stopping, map_in_processes, report_progress
from vicinal.errors import Interrupted
from vicinal.mechanisms.goods._experiments.reproduction.lockstep_run import run_case

if TYPE_CHECKING:
    from pathlib import Path

    from rich.console import Console

    from vicinal.mechanisms.goods._experiments.reproduction.cases import GoodsCase


def run_and_save_cases(
    cases: Sequence[GoodsCase],
    directory: Path,
    jobs: int,
    limit: int,
    progress: Callable[[str, int, float], None],
) -> None:
    """Run every case and save its curve in ``directory``.

    Args:
        cases: the cases, in the order in which to start them.
        directory: an existing directory. Finished curves stay there even if other cases fail.
        jobs: the number of processes. With 1 the cases run in this process.
        limit: the limit on rounds per case.
        progress: called with (name, round, completed fraction).

    Raises:
        RunFailed: if a case fails or its worker is killed twice.
    """
    work = partial(_run_case_in_worker, directory=directory, limit=limit)
    for _, final in map_in_processes(work, cases, jobs, on_progress=progress):
        progress(*final)


def _run_case_in_worker(case: GoodsCase, directory: Path, limit: int) -> tuple[str, int, float]:
    def watch(round_: int, initial: float, distance: float) -> None:
        if is_stopping():
            raise Interrupted("stopped")
        if round_ % 512 == 0:
            report_progress(case.name, round_, _completed_fraction(case, initial, distance))

    curve = run_case(case, watch, limit)
    curve.save(directory)
    return case.name, curve.played, 1.0


def _completed_fraction(case: GoodsCase, initial: float, distance: float) -> float:
    """Estimate the completed fraction of a run, assuming that the distance falls geometrically."""
    log_range = math.log(initial / case.tolerance)
    if log_range > 0 and distance > 0:
        return min(1.0, max(0.0, math.log(initial / distance) / log_range))
    return 0.0


class CaseProgressDisplay:
    """A context manager that shows progress bars on a terminal, and otherwise one line per finished case.

    Args:
        console: the console to write to, normally on stderr.
        cases: all cases that will run.
        quiet: whether to suppress all output.
    """

    def __init__(self, console: Console, cases: Sequence[GoodsCase], *, quiet: bool = False) -> None:
        from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

        self._console, self._quiet = console, quiet
        self._left = {case.name for case in cases}
        self._bars = Progress(
            TextColumn("{task.description}"),
            BarColumn(),
            TextColumn("{task.percentage:3.0f} %  round {task.fields[round]:,}"),
            TimeElapsedColumn(),
            console=console,
            disable=quiet or not console.is_terminal,
        )
        self._all = self._bars.add_task(f"{len(self._left)} runs", total=len(self._left), round=0)
        self._tasks: dict[str, Any] = {}

    def __enter__(self) -> CaseProgressDisplay:
        self._bars.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._bars.stop()

    def update(self, name: str, round_: int, share: float) -> None:
        """Update the progress display of the named run with its current round and completed fraction."""
        if share >= 1.0 and name in self._left:
            self._left.remove(name)
            self._bars.update(self._all, advance=1)
            if name in self._tasks:
                self._bars.remove_task(self._tasks.pop(name))
            if not self._quiet and not self._console.is_terminal:
                self._console.print(
                    f"{name}: {round_:,} rounds, {len(self._left)} runs to go", highlight=False
                )
        elif name in self._left:
            if name not in self._tasks:
                self._tasks[name] = self._bars.add_task(name, total=1.0, round=round_)
            self._bars.update(self._tasks[name], completed=share, round=round_)
