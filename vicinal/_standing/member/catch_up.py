"""Ask the neighbours for the outcome of a vote if this member took part in it but never learnt the result."""

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal._standing.member.message_formats import MAX_QUERIES

if TYPE_CHECKING:
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.ledger import Ledger
    from vicinal._standing.member.message_formats import VoteOutcome

_QUERIES_PER_BATCH = MAX_QUERIES // 2


class MissedOutcomeExchange:
    """A helper for exchanging missed outcomes of votes with the neighbours. It uses the member's ledger to
    choose which decisions to ask about, and to answer the neighbours' queries.
    """

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._cursor: int | None = None

    def select_queries(self) -> list[Decision]:
        """Choose the unconfirmed decisions to ask the neighbours about: the newest ones and a batch of
        older ones. Repeated calls cycle through all the older ones.
        """
        newest = self._ledger.unconfirmed(_QUERIES_PER_BATCH)
        if len(newest) < _QUERIES_PER_BATCH:
            return newest
        older = self._ledger.unconfirmed(
            _QUERIES_PER_BATCH, newest[-1].number if self._cursor is None else self._cursor
        )
        self._cursor = older[-1].number if len(older) == _QUERIES_PER_BATCH else None
        return newest + older

    def find_answers(self, queries: Sequence[tuple[int, str]]) -> list[Decision]:
        """Return the queried decisions whose outcome this member knows."""
        decisions = (self._find_decision(number, decision_id) for number, decision_id in queries)
        return [decision for decision in decisions if decision and decision.status != "unconfirmed"]

    def apply_reported_outcome(self, outcome: VoteOutcome, neighbour: str) -> Decision | None:
        """Apply a neighbour's report of a vote's outcome to the matching unconfirmed decision. Return that
        decision with its final status, or None if the ledger has no such decision.
        """
        decision = self._find_decision(outcome.number, outcome.id)
        if decision is None or decision.status != "unconfirmed":
            return None
        if outcome.confirmed:
            return replace(decision, status="confirmed", reason=None, verdict=outcome.verdict)
        reason = f"neighbour {neighbour} reports that the vote failed"
        return replace(decision, status="fallback", reason=reason, verdict=outcome.verdict)

    def _find_decision(self, number: int, decision_id: str) -> Decision | None:
        # The number alone does not identify a decision, because each component of a partitioned network makes
        # its own decision under the same number. So compare the id too.
        decision = self._ledger.get(number)
        return decision if decision is not None and decision.id == decision_id else None
