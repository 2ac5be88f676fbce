"""Work out when the traced messages of a run with ``links`` arrived.

A sender traces what its link has drawn: the message's number ends in ``:lost``, or in a colon and the delay.
But a late message waits for a round of its own kind, and an agent that has returned receives nothing. So each
agent also traces the kind of each of its rounds.
"""

import bisect
import re
from collections import defaultdict
from collections.abc import Collection
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal._results.record.journal.trace_file import Event

_DELAY = re.compile(r"\d{1,9}")


class LinkArrivals:
    """The rounds in which the agents took part, as far as the trace has them.

    Args:
        acting_kinds: those of the rounds that a world takes, in which no message gets older.
    """

    def __init__(self, acting_kinds: Collection[str] = ()) -> None:
        self._acting_kinds = acting_kinds
        self._kinds: dict[tuple[str, int, int], str] = {}  # by agent, epoch and round
        # By agent, epoch and kind.
        self._rounds: dict[tuple[str, int, str | None], list[int]] = defaultdict(list)

    def add_round(self, agent: str, epoch: int, round_: int, kind: str) -> None:
        """Enter a line ``round`` of the trace."""
        self._kinds[agent, epoch, round_] = kind
        bisect.insort(self._rounds[agent, epoch, kind], round_)

    def count_round(self, agent: str, epoch: int, round_: int) -> int:
        """Return a round of the trace as the links count it."""
        acting = (self._rounds.get((agent, epoch, kind), ()) for kind in self._acting_kinds)
        return round_ - sum(bisect.bisect_left(rounds, round_) for rounds in acting)

    def resolve(self, event: Event) -> list[Event]:
        """Return a traced event, or for a message one event for each outcome.

        Its number then ends in the rounds that it took, in ``:lost``, or in ``:unheard`` if the receiver's
        trace ends too soon.
        """
        if event[3] != "send":
            return [event]
        sender, epoch, sent, _, receivers, kind, body, number = event
        channel, _, drawn = number.partition(":")
        groups = defaultdict(list)
        for receiver in receivers:
            groups[self._find_outcome(sender, receiver, epoch, sent, drawn)].append(receiver)
        return [
            [sender, epoch, sent, "send", group, kind, body, f"{channel}:{outcome}"]
            for outcome, group in groups.items()
        ]

    def _find_outcome(self, sender: str, receiver: str, epoch: int, sent: int, drawn: str) -> str:
        if not _DELAY.fullmatch(drawn):
            return "lost" if (receiver, epoch, sent) in self._kinds else "unheard"
        rounds = self._rounds.get((receiver, epoch, self._kinds.get((sender, epoch, sent))), [])
        count = partial(self.count_round, receiver, epoch)
        index = bisect.bisect_left(rounds, count(sent) + int(drawn), key=count)
        return str(int(rounds[index] - sent)) if index < len(rounds) else "unheard"


def find_arrival_round(sent: int, number: str) -> int | None:
    """Return the round in which the message of a resolved event arrived, or None if it did not."""
    outcome = number.partition(":")[2]
    return sent + int(outcome) if outcome.isdecimal() else None
