"""Combine the checks of all seeds of a lab's series in one report."""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._results.record.run_files.directory import read_json_object, read_meta
from vicinal.interface.checks import Check, unchecked
from vicinal.runner._check.run_checks import CheckReport

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.record.run_files.series import Series


def combine_seed_reports(series: Series, reports: Mapping[int, CheckReport], newest: Path) -> CheckReport:
    """Return the report of the first seed that fails a check, or else of the last, with a line for each seed.

    ``newest`` is the run that the report is named after if no seed has a result.
    """
    lines = {seed: unchecked(f"seed {seed}", "not yet played") for seed in series.unplayed}
    for seed, error in series.errors.items():
        lines[seed] = Check(f"seed {seed}", "fail", None, None, "the run has no result", error)
    for seed, report in reports.items():
        flaw = f"fails {', '.join(report.failed)}" if report.failed else None
        strict = [f"{x.text}: {x.reason}" for x in report.measurements if x.name == "notices"]
        reason = "; ".join([f"run {report.run}", *strict])
        lines[seed] = Check(f"seed {seed}", "fail" if flaw else "pass", None, None, reason, flaw)
    if reports:
        shown = next((report for report in reports.values() if report.failed), reports[max(reports)])
    else:
        scenario = read_json_object(newest / "resolved.json")["name"]
        shown = CheckReport(read_meta(newest)["run"], scenario, "observed", ())
    return replace(shown, lines=(*shown.lines, *(lines[seed] for seed in sorted(lines))))
