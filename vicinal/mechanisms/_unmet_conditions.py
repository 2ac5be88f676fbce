"""The entry of a result's numbers for a condition that the outcome violates."""

from collections.abc import Iterable


def report_first_unmet(flaws: Iterable[str | None]) -> dict[str, str]:
    """Return the first flaw as ``unmet_condition``. A right run has no such entry."""
    flaw = next(filter(None, flaws), None)
    return {} if flaw is None else {"unmet_condition": flaw}
