"""The result of a run as a table in the terminal, or as plain lines when the output is piped."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from io import StringIO
from itertools import accumulate
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
from rich import box
from rich.cells import cell_len
from rich.table import Table
from rich.text import Text

from vicinal._base.amounts import format_amount
from vicinal._base.spelling import choose_spelling, format_count
from vicinal._functions.answer_check import ROUNDS_TO_TOLERANCE
from vicinal._functions.result_keys import EXPECTED_CHECK
from vicinal._results.judge.node_keys import list_agent_names
from vicinal._results.judge.result import get_units
from vicinal._results.judge.verdict_summary import (
    ROUND_LIMIT,
    contrast_values,
    describe_round_limit,
    summarise_verdict,
)
from vicinal._results.record.measurements.costs import count_sent_messages
from vicinal._show.cost_text import format_bytes, format_duration
from vicinal._show.declared_tables import list_table_names, list_tables_after_outcome
from vicinal._show.outcome_summary import INFINITY, summarise_amounts
from vicinal._show.outcome_text import (
    OutcomeText,
    format_declared_table,
    format_outcome,
    replace_control_characters,
    sort_names,
)
from vicinal._show.plain_checks import list_plain_checks
from vicinal._show.round_counts import describe_play_rounds, describe_waits
from vicinal._show.terminal_text import INDENT, is_screen, lay_out_table, print_check_table, print_lines

if TYPE_CHECKING:
    from rich.console import Console

    from vicinal._results.judge.result import Result
    from vicinal.interface.checks import Check


MIN_CONSOLE_WIDTH = 60  # In a pipe, the checks wrap at no fewer characters than this.
# The result table omits a mean message size below this many bytes. The header of an encoded message alone is
# longer, so such a mean would be misleading.
SHORTEST = 40
_RESTART_COUNTS_NOTE = "agent restarts; counts may miss the last 0.2 s before each kill"
_DROP_NOTES = {"duplicate": "dropped; harmless copies, as when agents resend to a slow neighbour"}
PLOT_FILE = "convergence.png"
_WHOLE = 20  # A table with at most this many rows is printed whole.
_FIRST = 10  # Of a longer table, only this many rows are printed.
_TABLE_WIDTH = 96  # Further tables omit the columns beyond this many characters.


@dataclass(frozen=True, slots=True)
class ResultRow:
    """A row of the result table. ``holds`` is True for pass, False for fail and None for information."""

    name: str
    value: str
    remark: str = ""
    holds: bool | None = None


def print_result(
    result: Result,
    console: Console,
    *,
    agents: bool = False,
    called: Path | None = None,
    details: bool = True,
) -> None:
    """Print a run's outcome, checks and communication cost, and the paths of its directory and its plot.

    Args:
        result: the run's result.
        console: output console, which determines colours, width and whether to use only ASCII.
        agents: print the outcome of every agent in full, with the reference values.
        called: the path to print for the run directory, if the user sees it under a different path.
        details: print every figure, including the mechanism's constants, instead of a summary and checks in
            plain words. A failed run is always printed so.
    """
    result = result._by_id
    ascii_only = console.options.ascii_only
    if not is_screen(console):
        console.width = max(console.width, MIN_CONSOLE_WIDTH)
    brief = not details and result.passed
    limit = None if agents else _WHOLE if result.agents <= _WHOLE else _FIRST
    _print_outcome(result, console, limit, brief=brief)
    for name in list_tables_after_outcome(result):
        _print_declared_table(result, console, name, whole=agents)
    for title, rows in result_sections(result, brief=brief):
        table = Table(box=None, show_header=False, pad_edge=False, padding=(0, 2, 0, 0))
        # Use the same column widths in all groups, so that they look like one table.
        for width in (2, 17, 14):
            table.add_column(min_width=width, no_wrap=True)
        table.add_column(style="dim")
        for row in rows:
            table.add_row(
                _verdict_mark(row.holds, ascii_only), Text(row.name), Text(row.value), Text(row.remark)
            )
        console.print(f"\n{title}", style="bold", markup=False, highlight=False)
        print_check_table(table, console)
    if is_screen(console) and "outcome_summary" in result.numbers:
        # The answer of a vote or a matching is one line, which may have left the screen by now.
        for answer in format_outcome(result, limit).common[:1]:
            print_lines(["", f"{answer}{_mark_failed_run(result)}"], console, style="bold")
    if (verdict := summarise_verdict(result)).is_inconclusive:
        line = replace_control_characters(f"{result.scenario}: {verdict}")
        print_lines(["", line], console, style="yellow")
    if result.run_dir is not None:
        shown_dir = called if called is not None else Path(result.run_dir)
        has_plot = (Path(result.run_dir) / PLOT_FILE).exists()
        line = f"\nrecord: {shown_dir}" + (f"   plot: {shown_dir / PLOT_FILE}" if has_plot else "")
        # Do not wrap paths, so that users can copy them.
        console.print(line, soft_wrap=True, highlight=False, markup=False)


def format_result(result: Result) -> str:
    """Return what ``vicinal show`` prints for a run."""
    from rich.console import Console

    text = StringIO()
    print_result(result, Console(file=text, emoji=False, color_system=None, force_jupyter=False), agents=True)
    return text.getvalue()


def _print_outcome(result: Result, console: Console, limit: int | None, *, brief: bool) -> None:
    # Beside payments in a currency, utilities and payoffs would read as further bills.
    private = not (brief and limit and get_units(result).money)
    outcome = format_outcome(result, limit, private=private)
    if not outcome.rows:
        if limit is None:
            console.print(
                f"\n{format_count(result.agents, 'agent')}: no numeric results; "
                "see result.json in the run's directory"
            )
        return
    console.print(Text(f"\n{result.scenario}: outcome{_mark_failed_run(result)}", style="bold"))
    amounts = summarise_amounts(result, lists_values=not outcome.omitted) if brief else None
    summary = list(map(replace_control_characters, amounts or ()))
    if console.options.ascii_only:
        summary = [line.replace(INFINITY, "inf") for line in summary]
    print_lines([*summary, *outcome.common, *([""] if summary else [])], console, indent=INDENT)
    print_lines(lay_out_table(outcome, console), console)
    if outcome.omitted:
        remark = f"and {format_count(outcome.omitted, 'more agent')}; {_advise_on_omitted_rows()}"
        print_lines([remark], console, indent=INDENT)


def _mark_failed_run(result: Result) -> str:
    return "" if result.passed else " (the run failed its checks)"


def _advise_on_omitted_rows() -> str:
    return choose_spelling(command="--agents prints all", python="to_frame gives all")


def _print_declared_table(result: Result, console: Console, name: str, *, whole: bool) -> None:
    table = format_declared_table(result, name, None)
    headings, visible_columns = _fit_columns(table)
    rows = table.rows if whole or len(table.rows) <= _WHOLE else table.rows[:_FIRST]
    header, *body = ([row[k] for k in visible_columns] for row in (*headings, *rows))
    visible_table = OutcomeText([], header, [table.numeric[k] for k in visible_columns], body, 0)
    console.print(Text(f"\n{name}", style="bold"))
    print_lines(lay_out_table(visible_table, console, keys=_count_key_columns(body)), console)
    lines = []
    if len(rows) < len(table.rows):
        noun = name if name in list_table_names(result) else "rows"
        lines.append(f"and {len(table.rows) - len(rows):,} more {noun}; {_advise_on_omitted_rows()}")
    if omitted := len(table.header) - len(visible_columns):
        lines.append(f"and {format_count(omitted, 'more column')}; vicinal export --table {name} writes all")
    print_lines(lines, console, indent=INDENT)


def _count_key_columns(rows: list[list[str]]) -> int:
    """Return how many of the first columns it takes to tell the rows apart, or 1 if some rows are equal."""
    counts = range(1, len(rows[0]))
    return next((count for count in counts if len({tuple(row[:count]) for row in rows}) == len(rows)), 1)


def _fit_columns(table: OutcomeText) -> tuple[list[list[str]], list[int]]:
    """Return the lines of a table's heading, and the indices of the columns that fit into the terminal."""
    columns = list(range(len(table.header)))
    fitting = _list_fitting_columns([table.header, *table.rows], columns)
    prices = [k for k in columns if table.header[k].startswith("price ")]
    if set(prices) <= set(fitting):
        return [table.header], fitting
    # Prices explain the payments. Make room for them: move the units down, and omit other columns first.
    headings = _move_units_down(table.header)
    leading = [k for k in columns if k < prices[0] - 1]
    before_prices = [k for k in columns if k + 1 in prices]
    by_priority = list(dict.fromkeys([*leading, *prices, *before_prices, *columns]))
    return headings, _list_fitting_columns([*headings, *table.rows], by_priority)


def _list_fitting_columns(rows: list[list[str]], by_priority: list[int]) -> list[int]:
    """Return as many of the columns as fit, and at least one, in the order of the table."""
    widths = [max(cell_len(row[k]) for row in rows) + 2 for k in by_priority]
    count = sum(end <= _TABLE_WIDTH + 2 for end in accumulate(widths))
    return sorted(by_priority[: max(1, count)])


def _move_units_down(header: list[str]) -> list[list[str]]:
    """Split titles such as "price (EUR)" into a line of names and, if there are any, a line of units."""
    split = [title.rpartition(" (") if " (" in title else (title, "", "") for title in header]
    names = [name for name, _, _ in split]
    units = [f"({unit}" if unit else "" for _, _, unit in split]
    return [names, units] if any(units) else [names]


def create_titled_table(title: str, console: Console) -> Table:
    """Create an empty table in the style shared by all commands."""
    ascii_only = console.options.ascii_only
    return Table(
        title=title,
        title_justify="left",
        box=box.ASCII if ascii_only else box.SIMPLE_HEAD,
        padding=(0, 1, 0, 0),
        pad_edge=False,
    )


def result_sections(result: Result, *, brief: bool = False) -> Iterator[tuple[str, list[ResultRow]]]:
    """Yield the title and rows of each section of the result table. ``brief``, for a run that passed, states
    the checks in plain words.
    """
    sections: dict[str, list[ResultRow]] = {}
    for check in list_plain_checks(result) if brief else result.checks:
        is_measurement = check.verdict == "shown" and result.family._runs_bare_function
        title = "measurements" if is_measurement else "checks"
        rows = sections.setdefault(title if check.group == "outcome" else check.group, [])
        row = _check_to_row(check)
        if check.name == EXPECTED_CHECK and check.verdict == "fail":
            row = _explain_wrong_answer(check, result)
        rows.append(row)
        if check.name == ROUNDS_TO_TOLERANCE and "expected" in result.numbers:
            rows += _list_costs_to_tolerance(result)
    yield from sections.items()
    if readings := result.presentation.get("readings"):
        lines = (replace_control_characters(line).partition(": ") for line in readings)
        yield "how the inputs were read", [ResultRow(subject, "", text) for subject, _, text in lines]
    if has_world(result):
        yield "world", list_world_rows(result)
    rows = _async_agent_rows(result) if result._tick_seconds else _communication_rows(result)
    yield f"{result.scenario}: network", rows
    recovery = [
        ResultRow(kind, f"{count:,}", _DROP_NOTES.get(kind, "dropped"))
        for kind, count in sorted(result.dropped.items())
    ]
    if result.retransmissions:
        recovery.append(ResultRow("retransmissions", f"{result.retransmissions:,}"))
    if result.restarts:
        recovery.append(ResultRow("restarts", f"{result.restarts:,}", _RESTART_COUNTS_NOTE))
    if recovery:
        yield "drops and recovery", recovery


def has_world(result: Result) -> bool:
    """Return whether a run had a world. A mechanism may have a number of its own that is called so."""
    return result.mechanism == "protocol" and "acting_rounds" in result.numbers


def list_world_rows(result: Result) -> list[ResultRow]:
    """Return the rows for the world's steps, its last measurements and its restarts."""
    rows = []
    for name, value in result.world.items():
        numbers = np.array(value, float).ravel()
        if numbers.size and np.isfinite(numbers).all():
            extremes = dict.fromkeys((numbers.min(), numbers.max()))
            text = " to ".join(format_amount(x, 9 if numbers.size == 1 else 4) for x in extremes)
        else:
            text = "no finite number"
        remark = f"{numbers.size:,} entries, as last recorded" if numbers.size > 1 else "as last recorded"
        rows.append(ResultRow(replace_control_characters(name), text, "" if name == "steps" else remark))
    if result.world_restarts:
        rows.append(ResultRow("restarts", f"{result.world_restarts:,}"))
    return rows


def _list_costs_to_tolerance(result: Result) -> Iterator[ResultRow]:
    """Yield the bytes and seconds to the tolerance. They are kept out of the checks, which modes share."""
    if (size := result.numbers.get("bytes_to_tolerance")) is not None:
        yield ResultRow("bytes to tolerance", f"{size:,}", "sent by the function, at all agents together")
    if (seconds := result.numbers.get("seconds_to_tolerance")) is not None:
        clock = "virtual" if result.mode == "virtual" else "real"
        yield ResultRow("seconds to tolerance", f"{seconds:.6g}", f"in {clock} time")


def _check_to_row(check: Check) -> ResultRow:
    """Convert a check to a table row. Only passed and failed checks get a mark."""
    holds = {"pass": True, "fail": False}.get(check.verdict)
    remark = check.reason if check.flaw is None else f"{check.flaw}; {check.reason}"
    return ResultRow(check.name, check.text or check.verdict, remark, holds)


def _explain_wrong_answer(check: Check, result: Result) -> ResultRow:
    """Return the row of a failed ``expected``, whose bare error would read as the value that was expected."""
    wrong_value = contrast_values(result.numbers, result.nodes) or check.flaw
    value = f"error {check.text}" if result.numbers.get("worst_agent") else check.text
    return ResultRow(check.name, value, "; ".join(filter(None, (wrong_value, check.reason))), holds=False)


def _communication_rows(result: Result) -> list[ResultRow]:
    first_round_seconds = result.first_round_seconds
    virtual = result.mode == "virtual"
    rounds_remark = describe_play_rounds(result)
    if has_world(result):
        rounds_remark = f"{result.acting_rounds} of them for acting"
    rounds_remark = "; ".join(filter(None, (rounds_remark, describe_waits(result))))
    is_asynchronous = result.synchrony == "free"
    unit = "tick" if is_asynchronous else "round"
    rounds_per_second = result.rounds / result.seconds if result.seconds else 0.0
    mean_size = result.bytes / max(1, result.messages)
    # Omit the mean message size if it is smaller than a header. In that case most messages stayed within one
    # process and were never encoded.
    sizes = (
        f"{format_bytes(mean_size)} per message"
        if mean_size >= SHORTEST or not result.messages
        else "sent between hosts; most messages were local"
    )
    pace = ""
    if rounds_per_second:
        pace = f"{rounds_per_second:{',.0f' if rounds_per_second >= 10 else '.2g'}} {unit}s/s"
    stop_text = getattr(result.family, "stop_text", "converged")
    convergence = (
        f"{format_count(result.stopped_unsatisfied, 'agent')} not converged"
        if result.stopped_unsatisfied
        else f"all {stop_text}"
    )
    has_converged = not result.stopped_unsatisfied
    if is_asynchronous or result.stopped_in_round != result.rounds - 1:
        convergence += "; counted in rounds of the stopping rule" if is_asynchronous else ""
        round_rows = [
            ResultRow(f"{unit}s", f"{result.rounds}", rounds_remark),
            ResultRow("stopped in round", f"{result.stopped_in_round}", convergence, has_converged),
        ]
    else:
        remark = "; ".join(filter(None, (rounds_remark, convergence)))
        round_rows = [ResultRow("rounds", f"{result.rounds}", remark, has_converged)]
    rows = [
        ResultRow("agents", f"{result.agents}", f"diameter {result.diameter}"),
        *_membership_rows(result),
        *round_rows,
        *([ResultRow("stalled", "no progress", stall, False)] if (stall := result.stalled) else []),
        ResultRow("messages", f"{result.messages:,}", _describe_messages(result, unit)),
        *([] if result.mode == "lockstep" else [ResultRow("bytes", format_bytes(result.bytes), sizes)]),
    ]
    if limit := result.presentation.get(ROUND_LIMIT):
        rows.append(ResultRow("round limit", "reached", describe_round_limit(limit), False))
    if not virtual and first_round_seconds is not None:
        pace = f"first round complete after {format_duration(first_round_seconds)}"
    if result.seconds is not None:
        rows.append(
            ResultRow("virtual time" if virtual else "wall time", format_duration(result.seconds), pace)
        )
    return rows


def _describe_messages(result: Result, unit: str) -> str:
    rate = f"{result.messages / max(1, result.rounds):,.0f} per {unit}"
    if result.mechanism != "protocol":
        return rate
    sent = count_sent_messages(Path(result.run_dir)) if result.run_dir else None
    if sent is None:
        return f"{rate}, including empty ones"
    return rate if sent == result.messages else f"including empty ones; the function sent {sent:,}"


def _async_agent_rows(result: Result) -> list[ResultRow]:
    """Return the rows on the network of a run of async agents, which has seconds in place of rounds."""
    seconds, returned = result.numbers["ended_at"], len(result.numbers["returned"])
    down = [agent for component in result.components for agent in component.unheard]
    rate = f"{result.messages / seconds:,.1f} per second" if seconds else ""
    size_remark = f"{format_bytes(result.bytes / result.messages)} per message" if result.messages else ""
    return [
        ResultRow("agents", f"{result.agents + len(down)}", f"diameter {result.diameter}"),
        *([ResultRow("down at the end", f"{len(down)}", _list_agents(result, down))] if down else []),
        ResultRow(
            "virtual time" if result.mode == "virtual" else "duration",
            format_duration(seconds),
            f"{returned} of the agents returned" if returned else "",
        ),
        ResultRow("messages", f"{result.messages:,}", rate),
        ResultRow("bytes", format_bytes(result.bytes), size_remark),
    ]


def _membership_rows(result: Result) -> list[ResultRow]:
    """Return table rows that list the agents that left, died or joined late, and the network's final
    connected components.
    """
    rows = []
    for name, agents in (("left", result.left), ("died", result.died), ("joined late", result.joined)):
        if agents:
            rows.append(ResultRow(name, f"{len(agents)}", _list_agents(result, agents)))
    components = result.components
    if rows or len(components) > 1 or any(component.epoch for component in components):
        sizes = ", ".join(str(component.size) for component in components[:8]) + (
            " ..." if len(components) > 8 else ""
        )
        epochs = ", ".join(str(component.epoch) for component in components[:8])
        rows.append(ResultRow("components", f"{len(components)}", f"with {sizes} agents, in epoch {epochs}"))
    for component in components:
        if component.stranded is not None:
            rows.append(
                ResultRow("no result", _list_agents(result, component.reported), component.stranded, False)
            )
        if component.unheard:
            rows.append(
                ResultRow(
                    "result unknown",
                    _list_agents(result, component.unheard),
                    "exited before reporting a result",
                )
            )
    return rows


def _list_agents(result: Result, agents: Collection[str]) -> str:
    names = list_agent_names(sort_names(agents), result.nodes)[:5]
    return ", ".join(names) + (" ..." if len(agents) > 5 else "")


def _verdict_mark(holds: bool | None, ascii_only: bool) -> Text:
    if holds is None:
        return Text()
    if holds:
        return Text("ok" if ascii_only else "✓", style="green")
    return Text("NO" if ascii_only else "✗", style="bold red")
