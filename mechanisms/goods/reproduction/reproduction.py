"""The entry point of ``vicinal reproduce chapter4``, which covers section 5.2 of the thesis."""

from __future__ import annotations

import json
from dataclasses import asdict
from typing import TYPE_CHECKING

from vicinal.mechanisms.goods.reproduction import figures, over_broker
from vicinal.mechanisms.goods.reproduction.cases import LIMIT, SEEDS, cases, table_one
from vicinal.mechanisms.goods.reproduction.curve import Curve, load
from vicinal.mechanisms.goods.reproduction.play import play
from vicinal.mechanisms.goods.reproduction.pool import Display, play_all
from vicinal.mechanisms.goods.reproduction.verdicts import AgreedParameters, judge, same_bits
from vicinal.runner.given import seeds_of
from vicinal.runner.record import directory
from vicinal.runner.record.parquet import RecordError
from vicinal.runner.show.figures.canvas import PlotUnavailable

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from vicinal.interface.reproduction import Claim, ReproduceOptions
    from vicinal.mechanisms.goods.reproduction.cases import GoodsCase

AGREED = "agreed.json"
BROKER = "broker"


class Chapter4:
    """The reproduction of Table 1 and Figures 12 to 15 of the thesis."""

    bars = True  # this reproduction shows a progress bar per curve

    def play(self, wish: ReproduceOptions) -> None:
        """Run all cases. Save their convergence curves and the parameters that the agents agreed on."""
        from rich.console import Console

        errors = Console(stderr=True, emoji=False)
        seeds = seeds_of(wish.seeds or "0")
        only = [over_broker.PANEL] if wish.over else cases(seeds, quick=wish.quick)
        record_agreed(wish.out, [] if wish.over else table_one({*SEEDS, *seeds}))
        with Display(errors, only, quiet=wish.quiet) as display:
            play_all(only, wish.out, min(wish.jobs, len(only)), LIMIT, display.update)
        if wish.over:
            _over_broker(wish.out, wish.told)

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
        """Compare the saved convergence curves with the thesis' claims. Return the result of each
        comparison and the paths of the figures.
        """
        return report(where, warn)


def report(where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
    """Compare the curves in a directory with the published values, and draw the figures.

    Args:
        where: the output directory of a reproduction, which may be incomplete.
        warn: called if figures cannot be drawn. The verdicts are still returned.

    Raises:
        RecordError, OSError: if a file cannot be read or written.
    """
    curves = [load(path) for path in sorted(where.glob("*.parquet"))]
    try:
        agreed = [AgreedParameters(**row) for row in json.loads((where / AGREED).read_text(encoding="utf-8"))]
    except (ValueError, TypeError) as error:
        raise RecordError(f"{where / AGREED}: {error}") from error
    in_lockstep = {curve.case: curve for curve in curves if curve.over == "lockstep"}
    pair = next(
        ((c, in_lockstep[c.case]) for c in curves if c.over == "broker" and c.case in in_lockstep), None
    )
    lines = judge(in_lockstep.values(), agreed) if pair is None else [same_bits(*pair)]
    try:
        if pair is None:
            first = min((case.seed for case in in_lockstep), default=0)
            return lines, figures.draw_all(in_lockstep, first, where)
        figures.draw_over_broker(*pair, where / "figure-15-over-broker.png")
        return lines, [where / "figure-15-over-broker.png"]
    except PlotUnavailable as error:
        warn(str(error))
        return lines, []


def record_agreed(out: Path, graphs: list[GoodsCase]) -> None:
    """Let the agents of each graph agree on the damping xi and the price scale delta, and save the values."""
    rows = []
    for case in graphs:
        curve = play(case, limit=0)
        rows.append(asdict(AgreedParameters(case.mechanism, case.graph, case.seed, curve.xi, curve.delta)))
    directory.write_json(out / AGREED, rows)


def _over_broker(out: Path, told: Callable[[str], None]) -> Curve:
    (path,) = out.glob(f"{over_broker.PANEL.name}-lockstep.parquet")
    (out / BROKER).mkdir(mode=0o700)
    curve = over_broker.play_over_broker(
        load(path),
        out / BROKER,
        warn=lambda text: told(f"warning: {text}"),
    )
    curve.save(out)
    return curve
