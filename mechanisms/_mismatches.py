"""The line of ``vicinal check`` that names reported fields which differ from their recomputed values."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from vicinal.mechanisms.laws import Law, measured

if TYPE_CHECKING:
    from collections.abc import Iterable


class Mismatch(NamedTuple):
    """A field of an agent's result that is not what the mechanism gives."""

    agent: str
    field: str
    reported: object
    expected: object


def judge_mismatches(mismatches: Iterable[Mismatch]) -> Law:
    """Return a law that fails if there is any mismatch, naming the first three."""
    found = [f"agent {m.agent} reports {m.field} = {m.reported}, expected {m.expected}" for m in mismatches]
    reason = "fields of agents' results that differ from their recomputed values; none may"
    return measured("reported-fields", float(len(found)), 0.0, reason, "; ".join(found[:3]) or None)
