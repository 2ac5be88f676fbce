"""Store the cases of a run's notices in ``result.json``, beside their texts, and read them again.

The key ``notice_cases`` marks the notices that stand for an unchecked pass or an incomplete record.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from vicinal._base.notice import Notice, case_of
from vicinal._results.record.run_files.earlier_words import recognise_case

# The key that lists the case of each notice, or None. It is absent if the run has no notices.
NOTICE_CASES_KEY = "notice_cases"


def store_cases(notices: Sequence[object]) -> dict[str, Any]:
    """Return the entry of ``result.json`` for the cases of these notices."""
    return {NOTICE_CASES_KEY: [case_of(notice) for notice in notices]} if notices else {}


def get_notices_key(stored: Mapping[str, Any]) -> str:
    """Return the key of the notices in a ``result.json``. A mechanism's metric may have the usual one."""
    return "run_notices" if "run_notices" in stored else "notices"


def read_stored_notices(stored: Mapping[str, Any]) -> list[Any]:
    """Return the notices of a ``result.json`` with their cases. In version 0.1, they could be a metric."""
    texts = stored.get(get_notices_key(stored))
    if not isinstance(texts, list):
        return []
    cases = stored.get(NOTICE_CASES_KEY)
    if not (isinstance(cases, list) and len(cases) == len(texts)):
        cases = [recognise_case(text) for text in texts]
    return [Notice(None, text, case) if case else text for text, case in zip(texts, cases, strict=True)]
