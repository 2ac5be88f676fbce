"""One member's record of one decision."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

# The start of ``reason`` if the roll call found more fallback shares than capacity. Ledgers store this text.
EXCESS_REASON = "the members' network files disagree about fallback shares: "
_VECTOR_FIELDS = ("share", "limit", "fallback", "price")


@dataclass(frozen=True, slots=True)
class Decision:
    """One member's outcome of the decision for one time interval. Tuples have one entry for each resource
    that the members share.

    Attributes:
        number: the interval's number.
        start: the Unix time from which the decision applies.
        status: ``confirmed`` if all participants voted and the verdict is good; ``unconfirmed`` if this
            member may have voted and does not know the outcome; ``fallback`` otherwise.
        reason: why the decision is not confirmed.
        id: the identifier that all participants share; None if the mechanism produced no result.
        share: the amount that the mechanism assigned to this member; empty without a result.
        limit: the amount that the member may use.
        fallback: the member's fallback share in this interval.
        price: the price of each resource; empty without a result.
        payment: what the member pays if the decision is confirmed; negative if it receives money.
        members: the number of participants; 0 without a result.
        verdict: the measurements by which the participants judged the result.
        tag: the tag of the input that the decision answers.
        result: the mechanism's further results.
        method: ``computed``, or ``renewed`` if nothing had changed and the previous result was reused.
        late: whether the outcome was learnt from a neighbour, too late to change the limit.
        rounds: the number of message rounds.
        seconds: the time that the decision took.
        roster: the sum of the hashes of the participants' names, which shows who took part; None without a
            result, and in entries written by version 0.2.
        energy: the kWh that the member's meter counted in this interval, or None. It is recorded afterwards.
        excess: how the member's charger exceeded its limit, if that was noticed in this interval.
        doubt: why ``energy`` may be wrong or incomplete, or None.
    """

    number: int
    start: float
    status: Literal["confirmed", "unconfirmed", "fallback"]
    reason: str | None = None
    id: str | None = None
    share: tuple[float, ...] = ()
    limit: tuple[float, ...] = ()
    fallback: tuple[float, ...] = ()
    price: tuple[float, ...] = ()
    payment: float | None = None
    members: int = 0
    verdict: Mapping[str, Any] | None = None
    tag: str | None = None
    result: Mapping[str, Any] | None = None
    method: str | None = None
    late: bool = False
    rounds: int = 0
    seconds: float = 0.0
    roster: int | None = None
    energy: float | None = None
    excess: str | None = None
    doubt: str | None = None

    @property
    def imbalance(self) -> float:
        """What the participants' payments are meant to sum to. It is 0 unless the mechanism reports a surplus
        (positive) or a deficit in its verdict.
        """
        return float((self.verdict or {}).get("imbalance", 0.0))

    @property
    def due(self) -> float:
        """The amount to pay: the payment of a confirmed decision, and otherwise 0."""
        return (self.payment or 0.0) if self.status == "confirmed" else 0.0

    def as_dict(self) -> dict[str, Any]:
        """Return the decision as JSON data."""
        data = {name: getattr(self, name) for name in self.__slots__}
        return data | {name: list(data[name]) for name in _VECTOR_FIELDS}

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Decision:
        """Rebuild a decision from the output of ``as_dict``."""
        return cls(**{**data, **{name: tuple(data[name]) for name in _VECTOR_FIELDS}})
