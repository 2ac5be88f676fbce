"""Recognise in stored texts what versions up to 0.21 have said only in words, and later ones in a field.

These are the words of those versions. They stay as they are when today's messages are reworded.
"""

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal._base.notice import NoticeCase

_FAILED_RECORD = re.compile(
    r"the recorder (failed|ended with code|did not end|never became ready)"
    r"|the record is incomplete: .*; (the run goes on unrecorded|buffers overflowed)",
    re.DOTALL,
)
_LOST_ROWS = re.compile(r"the record (is|will be) incomplete")


def recognise_case(notice: object) -> NoticeCase | None:
    """Return the case of a run's notice."""
    if not isinstance(notice, str):
        return None
    if notice.startswith("not checked: "):
        return "gap"
    if _FAILED_RECORD.match(notice):
        return "failed-record"
    return "lost-rows" if _LOST_ROWS.match(notice) else None


def recognise_verdict_case(verdict: str) -> NoticeCase | None:
    """Return the case of a verdict in a sweep's row, such as "passed, but partly not checked: ..."."""
    return "gap" if "not checked: " in verdict else None


def mark_lacking_result(check: Mapping[str, Any]) -> dict[str, Any]:
    """Return a stored check, with ``lacks_result`` if its reason says so."""
    lacks_result = str(check.get("reason")).endswith(" took part but reported no result")
    return {"lacks_result": True, **check} if lacks_result else dict(check)


def recognise_flat_slope(cause: str) -> bool:
    """Return whether the cause of a run's worst slope is that the utility is flat there."""
    return " is lost in rounding" in cause
