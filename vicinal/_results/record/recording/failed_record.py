"""Tell from a run's notices whether its recording broke down, so that any of its rounds may be missing."""

from collections.abc import Iterable

from vicinal._base.notice import Notice, case_of

FAILED_RECORD_REASON = "writing the record has failed"


def describe_failed_record(text: str, name: str | None = "incomplete-record") -> Notice:
    """Return a text as the notice of such a failure."""
    return Notice(name, text, case="failed-record")


def has_failed_record(notices: Iterable[object]) -> bool:
    """Return whether one of a run's notices reports such a failure."""
    return any(case_of(notice) == "failed-record" for notice in notices)
