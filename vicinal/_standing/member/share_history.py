"""Decide when a member may take the fallback share that its network file gives it.

A *series* is a sequence of network files in which no share ever falls. The newest file of a series fits the
capacity and bounds all others, so members can take their shares from any of its files without coordination.
A member *trusts* a series while it knows that nobody holds more than that series allows. Shares leave a
series only in a *change*: a decision from which nobody is absent, and before whose vote every member stores
that it trusts no series.

The key ``series`` names the series, with a checksum that an edit by hand voids. A participant that trusts the
series of its own file is a *witness*. A member takes its file's share:

- by itself, if it trusts the series of that file;
- through a witness, if the roll call has a witness of that series, or every participant claims exactly its
  share in a witness's file;
- in a change, if all members of its file take part, nobody misses a neighbour, the claims fit, and its file
  is not older than any file of an earlier change;
- at the first start, if more than half of the members take part, with files of one series, and none has seen
  or heard of the network running.

The last three apply only after a vote without a veto, when every device has its lower schedule. A new or
restored ledger holds 0 and trusts nothing, and its member skips a decision, because it may have voted.

This is safe, because a share outside the trusted series arises only in a change, in which all claims fit
together. Before that vote, each member stores the highest revision present, and that it trusts no series.
Afterwards no intact ledger vouches for the old series, and each exposes an older file. Trust returns, for the
newest series, when a change shows that all files agree. Two first starts would share a member, which votes
for one series only.

A member whose ledger lacks a change that its neighbours announce drops to 0. If a roll call still finds more
shares than capacity, the participants fall back and report the problem ``capacity``, and those with an older
file drop to 0.

At Unix time t, entry ``floor(t / every) mod size`` of a group of turns holds the sum of its shares. Under a
changed table, a member keeps only what both tables allow, and its claim counts at its largest turn until all
files agree.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, NamedTuple

from vicinal._standing.member.mechanism_interface import AggregationTerms

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig

Doubt = Literal["new", "restored", "outdated"]
# Stands for "no value" in a maximum. It is below every hash and decision number, and their negatives.
_NOTHING = -(2.0**60)


class _Maxima(NamedTuple):
    """The numbers of which a roll call finds the maximum. A negated entry yields the minimum. A *witness*
    is a participant that trusts the series of its own file.
    """

    series: float
    negated_series: float
    revision: float
    listed_members: float
    witness_series: float
    negated_witness_series: float
    witness_table: float
    negated_witness_change: float
    last_change: float
    completed_change: float
    required_revision: float
    established: float
    waiting: float


@dataclass(frozen=True, slots=True)
class ShareCensus:
    """What a roll call has shown one participant about fallback shares.

    Attributes:
        has_room: whether this member may take the share of its file if the vote completes without a veto.
        trusted: whether it may then also trust the series of its file.
        is_change: whether members may take shares outside the trusted series. All participants agree on this.
        is_first_start: whether most members are here, and none of them has seen the network run.
        is_complete: whether this member is sure that it is a change with all members, or the first start.
        anyone_waiting: whether a participant holds 0 in place of its share.
        revision: the highest revision of a participant's file.
        last_change: the highest ``ShareHistory.last_change`` of a participant.
    """

    has_room: bool
    trusted: bool
    is_change: bool
    is_first_start: bool
    is_complete: bool
    anyone_waiting: bool
    revision: int
    last_change: int


@dataclass(slots=True)
class ShareHistory:
    """What a member knows about changes of fallback shares. The defaults describe a ledger that version 0.2
    wrote: the member keeps its share, but vouches for nothing.

    Attributes:
        doubt: why the member holds 0 until a roll call shows room, or None.
        series: the series that it trusts, or 0.
        founding: the series with which it may still vote on a first start; 0 for any, and None if it knows
            that the network has run.
        last_change: the number of the latest change that it voted on or heard of.
        completed_change: the number of the latest change that is known to have completed.
        revision: the highest revision of any participant's file in those changes.
    """

    doubt: Doubt | None = None
    series: int = 0
    founding: int | None = None
    last_change: int = 0
    completed_change: int = 0
    revision: int = 0

    def is_waiting(self, config: NetworkConfig, member: str) -> bool:
        """Return whether the member holds 0 out of doubt, although its file gives it a share."""
        return self.doubt is not None and any(config.fallback_share_of(member))

    def contribute(self, config: NetworkConfig, member: str) -> AggregationTerms:
        """Return the member's contribution to a roll call. It reveals nothing about the private input."""
        series, witness = config.series, self.series == config.series
        maxima = _Maxima(
            series=series,
            negated_series=-series,
            revision=config.revision,
            listed_members=len(config.neighbours),
            witness_series=series if witness else _NOTHING,
            negated_witness_series=-series if witness else _NOTHING,
            witness_table=config.hash_holdings() if witness else _NOTHING,
            negated_witness_change=-self.last_change if witness else _NOTHING,
            last_change=self.last_change,
            completed_change=self.completed_change,
            required_revision=self.revision,
            established=self.founding not in (0, series),
            waiting=self.is_waiting(config, member),
        )
        return AggregationTerms((config.hash_holding(member), *config.holding_of(member).amount), maxima)

    def record_vote(self, census: ShareCensus, number: int, series: int) -> None:
        """Note that the member is about to vote. The result must be on disk before the vote leaves."""
        if census.is_change or census.is_first_start:
            self.series, self.founding = 0, series if census.is_first_start else None
            self.last_change = max(self.last_change, number)
            self.revision = max(self.revision, census.revision)

    def record_agreement(self, census: ShareCensus, number: int, series: int) -> None:
        """Note that the vote has completed without a veto."""
        if census.is_complete:
            self.completed_change = max(self.completed_change, number)
        if census.has_room:
            self.doubt, self.founding = None, None
            self.last_change = max(self.last_change, census.last_change)
        if census.trusted:
            self.series = series

    def hear_of_change(self, number: int, revision: int) -> bool:
        """Note a change that a neighbour knows to have completed. Return whether the ledger missed it."""
        self.completed_change = max(self.completed_change, number)
        if number <= self.last_change:
            return False
        self.series, self.founding = 0, None
        self.last_change, self.revision = number, max(self.revision, revision)
        return True


def assess_roll_call(
    config: NetworkConfig, totals: AggregationTerms, members: int, *, absent: bool, everybody: bool
) -> ShareCensus:
    """Interpret the totals of ``ShareHistory.contribute``.

    Args:
        members: the number of participants.
        absent: whether a participant misses a neighbour.
        everybody: whether none does, and the participants are exactly the members of ``config``.
    """
    (table, *claims), maxima = totals.sums, _Maxima(*totals.maxima)
    one_series = maxima.series == -maxima.negated_series
    # A witness that has missed a change runs on a backup that was copied by hand.
    witnessed = (
        maxima.witness_series == -maxima.negated_witness_series
        and -maxima.negated_witness_change >= maxima.completed_change
    )
    all_vouched_for = witnessed and (one_series or table == maxima.witness_table)
    is_change = not absent and not all_vouched_for
    is_first_start = one_series and not maxima.established and members > maxima.listed_members / 2
    # A file from before the last change may lack a member that has received a share since.
    all_voting = is_change and everybody and config.revision >= maxima.required_revision
    same_shares = all_voting and table == config.hash_holdings()
    trusted = (
        is_first_start
        or (all_voting and one_series)
        # Two series can begin with the same shares and then grow apart, so only the newest may be trusted.
        or (same_shares and config.revision == maxima.revision)
        or (not is_change and witnessed and maxima.witness_series == config.series)
    )
    # No participant holds more than its own file gives it in any turn, so the claims bound what all hold.
    claims_fit = config.describe_excess(tuple(claims)) is None
    return ShareCensus(
        has_room=trusted or all_vouched_for or same_shares or (all_voting and claims_fit),
        trusted=trusted,
        is_change=is_change,
        is_first_start=is_first_start,
        is_complete=all_voting or is_first_start,
        anyone_waiting=bool(maxima.waiting),
        revision=int(maxima.revision),
        last_change=int(maxima.last_change),
    )


def explain_missing_share(history: ShareHistory, config: NetworkConfig) -> str:
    """Return why a member holds less than its file gives it, and what the owner can do."""
    if history.doubt is None:
        text = (
            "the higher fallback share applies once all members of this network file "
            "are connected and have confirmed a decision with shares that leave room for it"
        )
    else:
        cause = {
            "new": "the ledger is new",
            "restored": "the ledger was restored from a backup",
            "outdated": "the other members have shown that the ledger or the network file is out of date",
        }[history.doubt]
        text = f"the higher fallback share applies once a roll call shows room; it is 0 because {cause}"
    if config.revision < history.revision:
        text += (
            f"; this network file has revision {config.revision}, but the network has reached "
            f"{history.revision}, so get the current file from the operator"
        )
    return text
