"""Text for a run's web page: whether it passed, a summary of its outcome, and the labels of its curves."""

import math
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.amounts import format_amount
from vicinal._base.notice import case_of
from vicinal._base.spelling import format_count
from vicinal._results.judge.verdict_summary import is_infeasible, summarise_verdict
from vicinal._show.declared_tables import list_tables_after_outcome
from vicinal._show.figures.thinning import find_gaps
from vicinal._show.outcome_summary import summarise_amounts
from vicinal._show.outcome_text import (
    OutcomeText,
    format_declared_table,
    format_outcome,
    get_outcome_table,
    list_payment_summary,
    sort_names,
)
from vicinal._show.result_table import has_world, list_world_rows, result_sections
from vicinal.interface._declarations.input_reading import COUNTED_STAYS
from vicinal.node.protocol._measuring.evidence import NOT_CHECKED
from vicinal.node.protocol._rules.world import WORLD_PREFIX

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._show.page.frames import FrameBuffer
    from vicinal.interface._run_data.record import Record
    from vicinal.interface.game import Game
    from vicinal.interface.legend import Legend, Quantity

# The maximum number of recorded link loads or prices sent to a browser. Longer series are subsampled.
MAX_LINK_VALUES = 200_000
_MAX_ROWS = 500  # The maximum number of agents that the page lists in the outcome table.


def summarise_result(result: Result, legend: Legend) -> dict[str, object]:
    """Return the data for the section of the web page that summarises the run's result.

    Returns:
        A dict with ``kept`` (whether the run passed), ``converged`` (whether it passed or proved the problem
            infeasible), ``text`` (the failed checks), ``summary`` (lines describing the outcome), ``table``
            (an ``OutcomeText``), ``checks`` (the verdicts of the terminal's default output) and ``groups``
            (its table with ``--details``). ``state`` and ``details`` are those of ``VerdictSummary``, and
            ``notices`` are the run's others.
    """
    verdict = summarise_verdict(result)
    table = _write_returned_none(format_outcome(result, _MAX_ROWS, private=False), result)
    legend = replace(legend, names={**result.presentation.get("names", {}), **legend.names})
    names, lines = list_tables_after_outcome(result), summarise_amounts(result, legend)
    return {
        "kept": result.passed,
        "state": verdict.state,
        "details": verdict.details,
        "notices": _list_notices(result, verdict.details),
        "converged": result.passed or is_infeasible(result),
        "text": result.verdict,
        "summary": [*table.common, *_world_line(result)]
        if lines is None
        else [
            *_efficiency_line(result),
            *lines,
            *list_payment_summary(result),
            *_welfare_gap_line(result),
            *_world_line(result),
        ],
        "names": {entry_noun: list(names) for entry_noun, names in legend.names.items()},
        "table": asdict(table),
        **({"more_table": asdict(_format_second_table(result, names[0]))} if names else {}),
        "checks": [
            asdict(row)
            for _, rows in result_sections(result, brief=result.passed)
            for row in rows
            if row.holds is not None
        ],
        "groups": [
            {"title": title, "rows": [asdict(row) for row in rows if row.name != COUNTED_STAYS]}
            for title, rows in result_sections(result)
        ],
    }


def _format_second_table(result: Result, name: str) -> OutcomeText:
    """Format a declared table with any column of times first, because only that one stays in view."""
    table = format_declared_table(result, name, None)
    order = sorted(range(len(table.header)), key=lambda k: table.header[k] != "time")
    return replace(
        table,
        header=[table.header[k] for k in order],
        numeric=[table.numeric[k] for k in order],
        rows=[[row[k] for k in order] for row in table.rows],
    )


def _write_returned_none(table: OutcomeText, result: Result) -> OutcomeText:
    """Write "None" for each agent that has returned it, which would else look as if it had not returned."""
    values = result.numbers.get("values")
    if not isinstance(values, dict) or table.header != ["agent", "value"]:
        return table
    returned = set(result.numbers.get("returned", values))
    agents = sort_names(get_outcome_table(result).rows)
    rows = [
        [name, "None" if agent in returned and values.get(agent) is None else text]
        for agent, (name, text) in zip(agents, table.rows, strict=False)
    ]
    return replace(table, rows=rows)


def _list_notices(result: Result, details: str) -> list[str]:
    """Return a run's notices, without those on what was not checked that ``details`` already has."""
    return [
        notice
        for notice in dict.fromkeys(result.notices)
        if not (case_of(notice) == "gap" and notice.removeprefix(NOT_CHECKED) in details)
    ]


def _world_line(result: Result) -> Iterator[str]:
    """Yield a summary line with the world's steps and last measurements, if the run had a world."""
    if has_world(result):
        numbers = ", ".join(f"{row.name} {row.value}" for row in list_world_rows(result))
        yield f"world: {numbers}; {format_count(result.rounds, 'round')}, {result.acting_rounds:,} for acting"


def list_world_curves(frames: FrameBuffer, thinned_from: int | None) -> list[dict[str, Any]]:
    """Return the ``name``, ``rounds`` and ``lines`` of each measurement in the world's frames.

    A vector has one line for each entry. Missing values are None. If a frame covers several rounds, as
    ``stride`` says, ``ranges`` has each line's lowest and highest values in each. ``sampled`` marks a
    measurement of which the record has only a sample from the round ``thinned_from`` on.
    """
    used = np.flatnonzero(~np.isnan(frames.times[: frames.used, 0]))
    rounds = np.minimum((used + 1) * frames.stride - 1, frames.latest[0]).tolist()
    curves: dict[str, dict[str, Any]] = {}
    for name in frames.names:
        stem = name.rpartition(".")[0]
        measurement = (stem if f"{stem}.0" in frames.values else name).removeprefix(WORLD_PREFIX)
        curve = curves.setdefault(measurement, {"name": measurement, "rounds": rounds, "lines": []})
        curve["lines"].append(_plain(frames.values[name][used, 0].tolist()))
        known = used[~np.isnan(frames.values[name][used, 0])]
        if find_gaps(known * frames.stride, thinned_from).gaps_from is not None:
            curve["sampled"] = True
        if name in frames.ranges:
            curve["stride"] = frames.stride
            curve.setdefault("ranges", []).append(list(map(_plain, frames.ranges[name][used, 0].tolist())))
    return list(curves.values())


def _efficiency_line(result: Result) -> Iterator[str]:
    """Yield a summary line with the run's measured efficiency, if the mechanism does not guarantee an
    optimal outcome.
    """
    for check in result.checks:
        if check.name == "efficiency" and check.verdict == "does not apply" and check.value:
            yield check.reason


def _welfare_gap_line(result: Result) -> Iterator[str]:
    """Yield a summary line if a run passed its checks but missed the optimal welfare by more than 0.1 %."""
    welfare, optimum = (result.numbers.get(key) for key in ("welfare", "optimal_welfare"))
    if result.passed and welfare and optimum and not math.isclose(welfare, optimum, rel_tol=1e-3):
        yield from (
            f"welfare {check.text}: {check.reason}" for check in result.checks if check.name == "welfare"
        )


def series_display_settings(quantities: Iterable[Quantity]) -> dict[str, dict[str, object]]:
    """Return the display settings, such as title and unit, of each per-agent quantity, keyed by
    measurement name.
    """
    return {
        quantity.name: {
            "title": quantity.title,
            "unit": quantity.unit,
            "each": quantity.each,
            "share": quantity.share,
            "money": quantity.money,
            "log": quantity.log,
            "distance": quantity.distance,
        }
        for quantity in quantities
        if quantity.of == "agent"
    }


def link_loads_and_prices(result: Result, record: Record, game: Game) -> list[dict[str, object]]:
    """Return the recorded link loads and prices per round.

    Returns:
        One dict per quantity, with ``key``, ``title``, ``unit``, ``names`` (L), ``rounds`` (R) and ``values``
            (R, L). Missing values are None.
    """
    component = next((component for component in result.components if component.stranded is None), None)
    link_series = []
    for quantity in result.quantities:
        if quantity.of != "link":
            continue
        recorded = (
            quantity.read(record, game, component) if quantity.read is not None and len(record) else None
        )
        if recorded is not None:
            rounds, values, names = recorded
            stride = max(1, math.ceil(values.size / MAX_LINK_VALUES))
            keep = np.unique(np.append(np.arange(0, len(rounds), stride), len(rounds) - 1))
            rounds, values = rounds[keep].tolist(), values[keep].tolist()
            # Make each curve end at its value in the run's result.
            if all(quantity.values.get(name) for name in names):
                before = sum(round_ < result.rounds - 1 for round_ in rounds)
                rounds = [*rounds[:before], result.rounds - 1]
                values = [*values[:before], [quantity.values[name][0] for name in names]]
        else:  # nothing was recorded, so show only the final values
            final = quantity.values or quantity.targets
            names, rounds = tuple(final), [result.rounds - 1]
            values = [[link_values[0] for link_values in final.values()]]
        link_series.append(
            {
                "key": quantity.key,
                "title": quantity.title,
                "unit": quantity.unit,
                "names": list(names),
                "rounds": rounds,
                "values": [_plain(row) for row in values],
            }
        )
    return link_series


def _plain(row: Sequence[float]) -> list[float | None]:
    return [float(format_amount(x)) if math.isfinite(x) else None for x in row]
