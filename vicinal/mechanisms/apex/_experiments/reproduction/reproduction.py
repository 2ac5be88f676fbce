"""Reproduce the examples and Theorem 5 of the APEX paper, and measure the approach to equilibrium."""

import json
import statistics
from collections.abc import Callable, Iterator
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from vicinal._caller.request.load_scenario import parse_seed_range
from vicinal._caller.threads.pool_worker import map_in_processes
from vicinal._results.record.measurements.parquet import RecordError
from vicinal._results.record.run_files import directory
from vicinal.errors import UserError
from vicinal.interface.reproduction import Claim
from vicinal.mechanisms._reproductions import draw_or_warn, same_if
from vicinal.mechanisms.apex._experiments.reproduction.cases import (
    REFERENCE_DISTANCES,
    REFERENCE_REGRETS,
    list_cases,
    measure_case,
)
from vicinal.mechanisms.apex._experiments.reproduction.figure import plot_equilibrium_distances

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.interface.reproduction import ReproduceOptions
    from vicinal.mechanisms.apex._experiments.reproduction.cases import ApexCase

MEASUREMENTS_FILE, FIGURE_FILE = "measured.json", "distances.png"
# A measurement may exceed the centralised prototype's value by this factor. That value comes from a single
# instance, so it is only approximate.
REFERENCE_SLACK = 1.1

type Rows = list[dict[str, Any]]


class ApexReproduction:
    """Reproduce the examples and Theorem 5 of Braverman's APEX paper. Also reproduce the measurements of
    vicinal's centralised prototype of APEX.
    """

    def play(self, wish: ReproduceOptions) -> None:
        """Run all cases and save their measurements in one file."""
        if wish.over is not None:
            raise UserError("--over is not supported: this reproduction runs only in lockstep")
        cases = list_cases(list(parse_seed_range(wish.seeds or "0")), quick=wish.quick)
        # Start the longest cases first, to balance the load on the workers.
        cases.sort(key=lambda case: -case.agents * case.rounds)
        rows: dict[ApexCase, dict[str, Any]] = {}
        for case, measurements in map_in_processes(measure_case, cases, wish.jobs):
            rows[case] = {**asdict(case), "found": measurements}
            if not wish.quiet:
                wish.told(f"{len(rows)} of {len(cases)}: {case.what} {case.agents or ''}".rstrip())
        directory.write_json(wish.out / MEASUREMENTS_FILE, [rows[case] for case in cases])

    def report(self, where: Path, warn: Callable[[str], None]) -> tuple[list[Claim], list[Path]]:
        """Compare the saved measurements with the expected results, and plot the distance from
        equilibrium.
        """
        try:
            rows: Rows = json.loads((where / MEASUREMENTS_FILE).read_text(encoding="utf-8"))
            claims = [
                *_report_examples(rows),
                *_report_theorem5(rows),
                *_report_distances(rows),
                *_report_regrets(rows),
            ]
        except (ValueError, TypeError, KeyError) as error:
            raise RecordError(
                f"{where / MEASUREMENTS_FILE}: {error!r}; expected a file written by vicinal reproduce"
            ) from error
        return claims, draw_or_warn(lambda: [plot_equilibrium_distances(rows, where / FIGURE_FILE)], warn)


def _select_measurements(rows: Rows, experiment: str, **filters: Any) -> list[dict[str, float]]:
    wanted = {"what": experiment, **filters}
    return [row["found"] for row in rows if all(row[key] == value for key, value in wanted.items())]


def _report_examples(rows: Rows) -> Iterator[Claim]:
    section = "Examples"
    for measurements in _select_measurements(rows, "compromise"):
        x = measurements["chance"]
        yield Claim(
            section,
            "a compromise wins between two opposed groups",
            "above 0.99",
            f"{x:.4f}",
            same_if(x > 0.99),
            own_reference=True,
        )
    for measurements in _select_measurements(rows, "not-by-vcg"):
        missed, third = measurements["missed"], measurements["third"]
        yield Claim(
            section,
            "an equilibrium that VCG prices do not support",
            "there is one",
            f"error {missed:.1g}",
            same_if(missed < 1e-9),
            "Prices (1.1, 0.9, 2, 0) for utilities (11, 9, 14, 0) and (0, 0, 10, 0)",
        )
        yield Claim(
            section,
            "agents find the equilibrium with VCG prices",
            "0.15 of the third item",
            f"{third:.3f}",
            same_if(abs(third - 0.15) < 0.01),
        )
    for measurements in _select_measurements(rows, "equal-rows"):
        spread = measurements["spread"]
        yield Claim(
            section,
            "equal preferences give equal utilities",
            "0",
            f"{spread:.4f} apart",
            same_if(spread <= 0.005),
            own_reference=True,
        )
    for measurements in _select_measurements(rows, "two-pairs"):
        x, bid = measurements["chance"], measurements["bid"]
        good = abs(x - 0.5) < 0.01 and abs(bid - 2.0) < 0.1
        yield Claim(
            section,
            "two competing pairs take turns, at bids of twice the budget",
            "1/2 and 2",
            f"{x:.3f} and {bid:.2f}",
            same_if(good),
            "The paper's bids of 1 and charges of 1/2 correspond to a budget of 1/2 per round",
            own_reference=True,
        )
    for measurements in _select_measurements(rows, "assortative"):
        low, high = measurements["low"], measurements["high"]
        yield Claim(
            section,
            "a common ranking on both sides gives every agent 1/2",
            "1/2",
            f"{low:.3f} to {high:.3f}",
            same_if(low > 0.48 and high < 0.52),
            "The paper has equally likely pairs, which is only one of many equilibria",
            own_reference=True,
        )


def _report_theorem5(rows: Rows) -> Iterator[Claim]:
    measurements = _select_measurements(rows, "theorem5")
    if measurements:
        solved = [measurement for measurement in measurements if measurement["found"]]
        worst = max((measurement["residual"] for measurement in solved), default=float("nan"))
        yield Claim(
            "Theorem 5",
            "random utilities have such an equilibrium",
            "all",
            f"{len(solved)} of {len(measurements)}, exact to {worst:.0e}",
            same_if(len(solved) == len(measurements)),
            "Found by Newton's method from the end of a run; a failed search does not refute the theorem",
        )


def _report_distances(rows: Rows) -> Iterator[Claim]:
    for (agents, rounds), reference in REFERENCE_DISTANCES.items():
        values = [
            measurement["delta"]
            for measurement in _select_measurements(rows, "delta", agents=agents, rounds=rounds)
        ]
        yield _compare_with_reference(
            "Items: distance from equal incomes", f"{agents} agents, {rounds} rounds", reference, values
        )


def _report_regrets(rows: Rows) -> Iterator[Claim]:
    for (agents, alternatives, beta, rounds), reference in REFERENCE_REGRETS.items():
        values = [
            measurement["regret"]
            for measurement in _select_measurements(rows, "regret", agents=agents, rounds=rounds, beta=beta)
        ]
        text = f"{agents} agents, {alternatives} alternatives, {rounds} rounds"
        yield _compare_with_reference("Votes: largest regret per round", text, reference, values)


def _compare_with_reference(section: str, text: str, reference: float, values: list[float]) -> Claim:
    if not values:
        return Claim(
            section, text, f"{reference:g}", "", "open", "Skipped: run without --quick", own_reference=True
        )
    median = statistics.median(values)
    note = "Reference: one instance of a centralised prototype; smaller values also meet it"
    return Claim(
        section,
        text,
        f"{reference:g}",
        f"{median:.4f}",
        same_if(median <= REFERENCE_SLACK * reference),
        note,
        own_reference=True,
    )
