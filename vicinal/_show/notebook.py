"""HTML rendering of a result for notebooks."""

from collections.abc import Iterable
from html import escape
from typing import TYPE_CHECKING, Any

from vicinal._base.amounts import format_cell
from vicinal._base.spelling import format_count
from vicinal._results.judge.verdict_summary import summarise_verdict
from vicinal._show.declared_tables import list_tables_after_outcome
from vicinal._show.outcome_text import format_declared_table, format_outcome
from vicinal._show.result_table import result_sections

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result

MAX_LISTED_AGENTS = 40
_SIGNS = {None: "", True: "✓", False: "✗"}
# marimo gives the cells of a table no padding, so that two numbers would read as one.
_TABLE_TAG = '<table style="border-collapse: separate; border-spacing: 0.8em 0">'


def result_to_html(result: Result) -> str:
    """Render a result as escaped HTML. It shows whether the run passed, the outcome for at most
    ``MAX_LISTED_AGENTS`` agents, and the checks.
    """
    summary = summarise_verdict(result)
    verdict = summary.headline.capitalize() + (f": {summary.details}" if summary.details else ".")
    parts = [f"<p><strong>{escape(result.scenario or result.mechanism)}</strong>: {escape(verdict)}</p>"]
    parts += [f"<p>Notice: {escape(notice)}</p>" for notice in result.notices]
    outcome = format_outcome(result, MAX_LISTED_AGENTS)
    parts += [f"<p>{escape(line)}</p>" for line in outcome.common]
    if outcome.rows:
        parts.append(_html_table([outcome.header, *outcome.rows]))
    if outcome.omitted:
        parts.append(
            f"<p>and {format_count(outcome.omitted, 'more agent')}; <code>to_frame()</code> has all</p>"
        )
    for name in list_tables_after_outcome(result):
        table = format_declared_table(result, name, None)
        cells = _html_table([table.header, *table.rows])
        parts.append(f"<details><summary>{escape(name)}</summary>{cells}</details>")
    rows: list[Iterable[Any]] = []
    for title, section_rows in result_sections(result):
        rows.append((title,))
        rows += [(_SIGNS[row.holds], row.name, row.value, row.remark) for row in section_rows]
    parts.append(_html_table(rows, ends_in_remark=True))
    if result.run_dir is not None:
        parts.append(f"<p>record: <code>{escape(result.run_dir)}</code></p>")
    # Without these classes, a notebook sets the text between two dollar signs as a formula.
    return "\n".join(['<div class="tex2jax_ignore mathjax_ignore">', *parts, "</div>"])


def _html_table(rows: Iterable[Iterable[object]], *, ends_in_remark: bool = False) -> str:
    """Render an HTML table. The first row and all single-cell rows become headings."""
    lines = []
    for k, row in enumerate(rows):
        cells = [_escape_cell(cell) for cell in row]
        if len(cells) == 1:
            lines.append(f'<tr><th colspan="4" style="text-align: left">{cells[0]}</th></tr>')
        else:
            tag = "td" if k else "th"
            remark = f'<td style="text-align: left">{cells.pop()}</td>' if ends_in_remark else ""
            lines.append("<tr>" + "".join(f"<{tag}>{cell}</{tag}>" for cell in cells) + f"{remark}</tr>")
    return "\n".join([_TABLE_TAG, *lines, "</table>"])


def _escape_cell(cell: object) -> str:
    if cell is None:
        return ""
    return escape(format_cell(cell) if isinstance(cell, float) else str(cell))
