"""Reproduce the results of Kuleshov and Vetta from recorded runs."""

import json
from collections.abc import Callable
from dataclasses import asdict
from typing import TYPE_CHECKING

from vicinal._results.record.measurements.parquet import RecordError
from vicinal._results.record.run_files import directory
from vicinal.errors import UserError
from vicinal.mechanisms._reproductions import draw_or_warn
from vicinal.mechanisms.proportional._experiments.reproduction import figures
from vicinal.mechanisms.proportional._experiments.reproduction.cases import generate_market_cases
from vicinal.mechanisms.proportional._experiments.reproduction.run_case import MarketRun, run_market_case
from vicinal.mechanisms.proportional._experiments.reproduction.verdicts import evaluate_claims

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.reproduction import Claim, ReproduceOptions

RUNS_FILE = "runs.json"


class MarketReproduction:
    """The experiments that reproduce Kuleshov and Vetta's results on two-sided markets.

    They cover worst-case welfare ratios, single-consumer markets, cost and price exponents, and round counts.
    """

    def play(self, wish: ReproduceOptions) -> None:
        """Run all markets in lockstep, saving the results after each one."""
        if wish.over is not None:
            raise UserError(f"--over {wish.over} is not supported: this reproduction runs only in lockstep")
        if wish.seeds is not None:
            raise UserError(
                f"--seeds {wish.seeds} is not supported: the markets are fixed by the paper's proof"
            )
        runs: list[MarketRun] = []
        for case in generate_market_cases(quick=wish.quick):
            runs.append(run_market_case(case))
            directory.write_json(wish.out / RUNS_FILE, [asdict(run) for run in runs])
            if not wish.quiet:
                run = runs[-1]
                size = f"{run.consumers} consumers, {run.suppliers} suppliers"
                label = run.market or f"{run.at:g}"
                wish.told(f"{run.family}, {label}, {run.dynamics}: {size}, ratio {run.ratio:.6f}")

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
        """Evaluate the claims and plot the figures from the recorded runs."""
        try:
            runs = [MarketRun(**row) for row in json.loads((where / RUNS_FILE).read_text("utf-8"))]
        except (ValueError, TypeError) as error:
            raise RecordError(f"{where / RUNS_FILE}: {error}") from error
        return evaluate_claims(runs), draw_or_warn(lambda: figures.plot_all_figures(runs, where), warn)
