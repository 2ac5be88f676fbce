"""The entry point of ``vicinal reproduce chapter4``, which covers section 5.2 of the thesis."""

import json
from collections.abc import Callable
from dataclasses import asdict
from typing import TYPE_CHECKING

from vicinal._caller.request.load_scenario import parse_seed_range
from vicinal._results.record.measurements.parquet import RecordError
from vicinal._results.record.run_files import directory
from vicinal.mechanisms._reproductions import draw_or_warn
from vicinal.mechanisms.goods._experiments.reproduction import figures, over_broker
from vicinal.mechanisms.goods._experiments.reproduction.cases import (
    MAX_ROUNDS,
    SEEDS,
    figure_cases,
    table_1_cases,
)
from vicinal.mechanisms.goods._experiments.reproduction.claims import (
    AgreedParameters,
    check_broker_matches_lockstep,
    check_thesis_claims,
)
from vicinal.mechanisms.goods._experiments.reproduction.curve import load_curve
from vicinal.mechanisms.goods._experiments.reproduction.lockstep_run import run_case
from vicinal.mechanisms.goods._experiments.reproduction.pool import CaseProgressDisplay, run_and_save_cases

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.reproduction import Claim, ReproduceOptions
    from vicinal.mechanisms.goods._experiments.reproduction.cases import GoodsCase

AGREED_PARAMETERS_FILE = "agreed.json"
BROKER_DIRECTORY = "broker"


class Chapter4:
    """The reproduction of Table 1 and Figures 12 to 15 of the thesis."""

    bars = True  # this reproduction shows a progress bar per curve

    def play(self, wish: ReproduceOptions) -> None:
        """Run all cases. Save their convergence curves and the parameters that the agents agreed on."""
        from rich.console import Console

        console = Console(stderr=True, emoji=False)
        seeds = parse_seed_range(wish.seeds or "0")
        cases = [over_broker.BROKER_CASE] if wish.over else figure_cases(seeds, quick=wish.quick)
        save_agreed_parameters(wish.out, [] if wish.over else table_1_cases({*SEEDS, *seeds}))
        with CaseProgressDisplay(console, cases, quiet=wish.quiet) as display:
            run_and_save_cases(cases, wish.out, min(wish.jobs, len(cases)), MAX_ROUNDS, display.update)
        if wish.over:
            _run_broker_case(wish.out, wish.told)

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
        """Compare the saved convergence curves, which may be incomplete, with the thesis' claims. Return the
        result of each comparison and the paths of the figures.
        """
        curves = [load_curve(path) for path in sorted(where.glob("*.parquet"))]
        try:
            agreed = [
                AgreedParameters(**row)
                for row in json.loads((where / AGREED_PARAMETERS_FILE).read_text(encoding="utf-8"))
            ]
        except (ValueError, TypeError) as error:
            raise RecordError(f"{where / AGREED_PARAMETERS_FILE}: {error}") from error
        in_lockstep = {curve.case: curve for curve in curves if curve.over == "lockstep"}
        if broker := next((c for c in curves if c.over == "broker" and c.case in in_lockstep), None):
            pair, path = (broker, in_lockstep[broker.case]), where / "figure-15-over-broker.png"
            claim = check_broker_matches_lockstep(*pair)
            return [claim], draw_or_warn(lambda: [figures.plot_broker_comparison(*pair, path)], warn)
        claims = check_thesis_claims(in_lockstep.values(), agreed)
        first = min((case.seed for case in in_lockstep), default=0)
        return claims, draw_or_warn(lambda: figures.plot_all_figures(in_lockstep, first, where), warn)


def save_agreed_parameters(out: Path, graphs: list[GoodsCase]) -> None:
    """Let the agents of each graph agree on the damping xi and the price scale delta, and save the values."""
    rows = []
    for case in graphs:
        curve = run_case(case, limit=0)
        rows.append(asdict(AgreedParameters(case.mechanism, case.graph, case.seed, curve.xi, curve.delta)))
    directory.write_json(out / AGREED_PARAMETERS_FILE, rows)


def _run_broker_case(out: Path, notify: Callable[[str], None]) -> None:
    (path,) = out.glob(f"{over_broker.BROKER_CASE.name}-lockstep.parquet")
    (out / BROKER_DIRECTORY).mkdir(mode=0o700)
    curve = over_broker.repeat_over_broker(
        load_curve(path),
        out / BROKER_DIRECTORY,
        warn=lambda text: notify(f"warning: {text}"),
    )
    curve.save(out)
