"""The entry point of ``vicinal reproduce chapter5``."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from vicinal.mechanisms.fair.reproduction import figures, points
from vicinal.mechanisms.fair.reproduction.verdicts import judge
from vicinal.runner.errors import UserError
from vicinal.runner.record import directory
from vicinal.runner.record.parquet import RecordError
from vicinal.runner.show.figures.canvas import PlotUnavailable

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from vicinal.interface.reproduction import Claim, ReproduceOptions

FILE = "points.json"


class Chapter5:
    """The reproduction of Table 2 and Figures 16 to 18 of Sinha's thesis."""

    def play(self, wish: ReproduceOptions) -> None:
        """Compute and save all data points of the figures."""
        if wish.seeds is not None:
            raise UserError(f"--seeds {wish.seeds} is not supported: chapter 5 uses no random numbers")
        if wish.over is not None:
            raise UserError(f"--over {wish.over} is not supported: chapter 5 runs only in lockstep")
        found, cases = [], points.wanted(quick=wish.quick)
        for k, case in enumerate(cases, 1):
            found.append(points.play(*case))
            if not wish.quiet and (k % 10 == 0 or k == len(cases)):
                wish.told(f"finished {k} of {len(cases)}")
        rooms = list(points.rooms(quick=wish.quick))
        directory.write_json(wish.out / FILE, points.plain(found, rooms))

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
        """Compare the saved data points with the values published in the thesis, and plot the figures."""
        try:
            found, rooms = points.read(json.loads((where / FILE).read_text(encoding="utf-8")))
            claims = judge(found, rooms)
        except (ValueError, TypeError, KeyError) as error:
            raise RecordError(
                f"{where / FILE}: {error!r}; expected a file written by vicinal reproduce"
            ) from error
        try:
            return claims, figures.draw_all(found, rooms, where)
        except PlotUnavailable as error:
            warn(str(error))
            return claims, []
