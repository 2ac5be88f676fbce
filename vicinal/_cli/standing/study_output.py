"""Format the summary of a study for a terminal."""

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

from rich.console import Console

from vicinal._base.amounts import format_cell
from vicinal._base.spelling import format_count
from vicinal._show.outcome_text import OutcomeText, replace_control_characters
from vicinal._show.terminal_text import lay_out_lines, lay_out_table

if TYPE_CHECKING:
    from vicinal._standing.study.summary import StudySummary

_MAX_MEMBERS, _MAX_OUTCOMES = 40, 6
_UNCONFIRMED = ("unconfirmed", "fallback", "offline")


def format_summary(summary: StudySummary, *, everybody: bool) -> str:
    """Format a simulation's summary as text: the outcome for each member, the outcome for each resource,
    and the results of the checks.

    Args:
        everybody: whether to list all members and outcomes of a large network.
    """
    start, end = (datetime.fromisoformat(summary[key]) for key in ("start", "end"))
    clock = "%Y-%m-%d %H:%M:%S" if start.second or end.second else "%Y-%m-%d %H:%M"
    count = summary["decisions"]
    decisions = f"{count:,} decision{'' if count == 1 else 's'}, one every {summary['interval']:g} s"
    lines = [f"{summary['network']}: {decisions}, from {start:{clock}} to {end:{clock}} ({start.tzname()})"]
    members = dict(list(summary["members"].items())[: None if everybody else _MAX_MEMBERS])
    has_several_resources = len(summary["resources"]) > 1
    if summary["resources"]:
        lines += _format_rows(list(_limit_rows(members, has_several_resources=has_several_resources)))
    else:
        lines += _format_rows(list(_outcome_rows(members, None if everybody else _MAX_OUTCOMES)))
    if omitted := len(summary["members"]) - len(members):
        lines.append(f"    and {format_count(omitted, 'more member')}; --agents prints all")
    resources = [
        {"resource": name, **{key.replace("_", " "): value for key, value in figures.items()}}
        for name, figures in summary["resources"].items()
    ]
    lines += ["", *_format_rows(resources)] if resources else []
    lines += ["", "checks"]
    lines += [
        f"{'✓' if check['passed'] else '✗'}   {check['name']:<9}  {replace_control_characters(check['text'])}"
        for check in summary["checks"]
    ]
    return "".join(f"{line}\n" for line in lay_out_lines(lines, Console()))


def _limit_rows(members: Mapping[str, Any], *, has_several_resources: bool) -> Iterator[dict[str, Any]]:
    """Yield a row for each member and each resource that it uses."""
    for member, member_summary in members.items():
        charging = {key: member_summary.get(key) for key in ("charged", "starts", "shortfall")}
        first = {"pays": member_summary["due"], **charging, **_count_decisions(members, member)}
        for resource, figures in member_summary["resources"].items() or [("", {})]:
            named = {key.replace("_", " "): value for key, value in figures.items()}
            share = {"fallback share": named.pop("fallback", None)}
            yield {
                "member": member,
                "resource": resource if has_several_resources else None,
                **share,
                **named,
                **first,
            }
            first = {}


def _outcome_rows(members: Mapping[str, Any], limit: int | None) -> Iterator[dict[str, Any]]:
    """Yield a table row for each member, with the mean of each outcome quantity. If ``limit`` is given,
    include only that many quantities, choosing those of largest magnitude.
    """
    sizes: dict[str, float] = {}
    for member_summary in members.values():
        for name, mean in member_summary["mean_outcome"].items():
            sizes[name] = sizes.get(name, 0.0) + abs(mean)
    largest = sorted(sizes, key=sizes.__getitem__, reverse=True)[:limit]
    paying = any(member_summary["due"] for member_summary in members.values())
    for member, member_summary in members.items():
        means = {
            f"mean {name}": member_summary["mean_outcome"].get(name) for name in sizes if name in largest
        }
        pays = member_summary["due"] if paying else None
        yield {"member": member, **means, "pays": pays, **_count_decisions(members, member)}


def _count_decisions(members: Mapping[str, Any], member: str) -> dict[str, int]:
    """Count a member's decisions by status. A status other than "confirmed" is included only if at least
    one member has a decision with that status.
    """
    statuses = [
        key for key in _UNCONFIRMED if any(member_summary[key] for member_summary in members.values())
    ]
    return {key: members[member][key] for key in ("confirmed", *statuses)}


def _format_rows(rows: Sequence[Mapping[str, object]]) -> list[str]:
    """Format rows as an aligned table whose headings are the first row's keys. Omit empty columns."""
    header = [key for key in rows[0] if any(row.get(key) is not None for row in rows)]
    table = OutcomeText(
        common=[],
        header=list(map(replace_control_characters, header)),
        numeric=[key not in ("member", "resource") for key in header],
        rows=[[_format_cell(row.get(key)) for key in header] for row in rows],
        omitted=0,
    )
    return lay_out_table(table, Console(), keys=table.numeric.count(False))


def _format_cell(value: object) -> str:
    if isinstance(value, float):
        return format_cell(value)
    if value is None:
        return ""
    if isinstance(value, int):
        return f"{value:,}"
    return replace_control_characters(str(value))
