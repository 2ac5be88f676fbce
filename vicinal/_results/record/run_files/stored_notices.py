"""Read notices from ``result.json`` and from the rows of a sweep, which hold their texts but not their cases.

If a notice that is recognised here is reworded, add the new words and keep the old.
"""

import re
from typing import Any

from vicinal._base.notice import Notice, NoticeCase

_FAILED_RECORD = re.compile(
    r"the recorder (failed|ended with code|did not end|never became ready)"
    r"|the record is incomplete: .*; (the run goes on unrecorded|buffers overflowed)",
    re.DOTALL,
)
_LOST_ROWS = re.compile(r"the record (is|will be) incomplete")


def read_stored_notice(text: str, name: str | None = None) -> Notice:
    """Return a stored text as a notice with its case."""
    return Notice(name, text, _find_case(text, name))


def restore_cases(notices: list[Any]) -> list[Any]:
    """Return the notices of a ``result.json``. In version 0.1, the list could be a mechanism's metric."""
    return [read_stored_notice(x) if isinstance(x, str) and _find_case(x, None) else x for x in notices]


def find_notice_of_gap(notices: list[Any]) -> Notice | None:
    """Return the first notice of a ``result.json`` that says that the record lacks rows, if there is one."""
    texts = (x for x in notices if isinstance(x, str) and (_FAILED_RECORD.match(x) or _LOST_ROWS.match(x)))
    return next((read_stored_notice(text, "incomplete-record") for text in texts), None)


def _find_case(text: str, name: str | None) -> NoticeCase | None:
    # In a row's verdict, the gaps follow a headline such as "passed, but partly not checked".
    if text.startswith("not checked: ") or (name == "not-checked" and "not checked: " in text):
        return "gap"
    return "failed-record" if _FAILED_RECORD.match(text) else None
