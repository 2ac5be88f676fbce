"""The entry point of ``vicinal reproduce chapter5``."""

import json
from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal._results.record.measurements.parquet import RecordError
from vicinal._results.record.run_files import directory
from vicinal.errors import UserError
from vicinal.mechanisms._reproductions import draw_or_warn
from vicinal.mechanisms.fair._experiments.reproduction import data_points, figures
from vicinal.mechanisms.fair._experiments.reproduction.claims import compare_with_thesis

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.reproduction import Claim, ReproduceOptions

POINTS_FILE = "points.json"


class Chapter5:
    """The reproduction of Table 2 and Figures 16 to 18 of Sinha's thesis."""

    def play(self, wish: ReproduceOptions) -> None:
        """Compute and save all data points of the figures."""
        if wish.seeds is not None:
            raise UserError(f"--seeds {wish.seeds} is not supported: chapter 5 uses no random numbers")
        if wish.over is not None:
            raise UserError(f"--over {wish.over} is not supported: chapter 5 runs only in lockstep")
        points, cases = [], data_points.required_runs(quick=wish.quick)
        for k, case in enumerate(cases, 1):
            points.append(data_points.run_on_star_graph(*case))
            if not wish.quiet and (k % 10 == 0 or k == len(cases)):
                wish.told(f"finished {k} of {len(cases)}")
        margins = list(data_points.figure_17_points(quick=wish.quick))
        directory.write_json(wish.out / POINTS_FILE, data_points.points_to_json(points, margins))

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
        """Compare the saved data points with the values published in the thesis, and plot the figures."""
        try:
            points, margins = data_points.points_from_json(
                json.loads((where / POINTS_FILE).read_text(encoding="utf-8"))
            )
            claims = compare_with_thesis(points, margins)
        except (ValueError, TypeError, KeyError) as error:
            raise RecordError(
                f"{where / POINTS_FILE}: {error!r}; expected a file written by vicinal reproduce"
            ) from error
        return claims, draw_or_warn(lambda: figures.plot_figures_16_to_18(points, margins, where), warn)
