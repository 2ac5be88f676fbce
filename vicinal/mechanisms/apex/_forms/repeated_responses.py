"""Keep only each person's last response to a form."""

import contextlib
import re
from collections.abc import Sequence
from datetime import date
from typing import TYPE_CHECKING

from vicinal.interface.errors import format_for_error
from vicinal.mechanisms.apex._forms.form_export import (
    find_identity_columns,
    identify_voter,
    names_somebody,
    table_error,
)
from vicinal.topologies._files.table_loading import DATE_PATTERN
from vicinal.topologies._tables.table_times import TimeError, parse_time

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._forms.form_export import Responses
    from vicinal.topologies._files.cells import Rows

_TIME_HEADER = re.compile(r"timestamp|(start|completion) time|submitted.*|date submitted", re.I)
# Forms end a time with its zone in the user's language, as in "9:00:00 AM GMT+1". The order needs no zone.
_ZONE_SUFFIX = re.compile(r"(:\d\d(?:\s*[ap]m)?+) .*", re.I)


def keep_last_responses(responses: Responses, notes: list[str]) -> Rows:
    """Return the rows without those that a later response of the same person replaces.

    Timestamps decide which response is later. Without them, or if they are equal, the lower row is later.

    Raises:
        Invalid: if the table does not show whose response a row is, or which response is the last.
    """
    file, header = responses.file, responses.header
    padded = responses.padded()
    rows = dict(padded.body)
    columns, address = find_identity_columns(padded)
    if not columns:
        raise table_error(
            f"{file}: got no column that names people", '"Name", "Email" or --names for --keep-last'
        )
    lines_by_person: dict[str, list[int]] = {}
    for line, cells in rows.items():
        person = identify_voter(header[columns[0]], " ".join(cells[k] for k in columns).strip())
        if names_somebody(person):
            lines_by_person.setdefault(person, []).append(line)
    readings = _read_timestamps(header, rows)
    replaced = set()
    for lines in lines_by_person.values():
        name = format_for_error(" ".join(rows[lines[0]][k] for k in columns))
        got = f"{file}, lines {' and '.join(map(str, lines))}: got {name}"
        if address is not None and len({rows[line][address].casefold() for line in lines} - {""}) > 1:
            raise table_error(
                f"{got} with different email addresses", "one address, or different names for two people"
            )
        latest = {max((times[line], line) for line in lines)[1] for times in readings} or {lines[-1]}
        if len(latest) > 1:
            raise table_error(f"{got} with dates whose day and month are unclear", "dates like 2027-01-31")
        last = latest.pop()
        for line in sorted(set(lines) - {last}):
            replaced.add(line)
            notes.append(f"line {line} is left out, because line {last} is a later response of {name}")
    return [row for row in responses.body if row[0] not in replaced]


def _read_timestamps(
    header: Sequence[str], rows: dict[int, list[str]]
) -> list[dict[int, tuple[date, float]]]:
    """Return a sortable time for each line, once for every possible order of day and month.

    Forms append responses, so if one order leaves the rows sorted, it is the only one returned. The list is
    empty if the table has no timestamps.
    """
    column = next((k for k, name in enumerate(header) if _TIME_HEADER.fullmatch(name)), 0)
    stamps = {
        line: _ZONE_SUFFIX.sub(r"\1", cells[column])
        for line, cells in rows.items()
        if DATE_PATTERN.fullmatch(cells[column])
    }
    if not stamps:
        return []
    readings = []
    for day_first in (True, False):
        times = {}
        time = (date.min, 0.0)
        with contextlib.suppress(TimeError):
            for line in rows:
                # A row that was added by hand may have no timestamp. It counts as following the row above.
                if line in stamps and (written := parse_time(stamps[line], day_first=day_first)).day:
                    time = written.day, written.seconds
                times[line] = time
            readings.append(times)
    return [times for times in readings if list(times.values()) == sorted(times.values())] or readings
