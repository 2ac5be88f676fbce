"""The part of a member's state that survives a restart."""

from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING, Any

from vicinal._standing.member.holding import Holding, Turn
from vicinal._standing.member.inputs import InputUpdate
from vicinal._standing.member.ledger import LedgerError
from vicinal._standing.member.limits import UsageLimits
from vicinal._standing.member.share_history import ShareHistory

if TYPE_CHECKING:
    from vicinal._standing.member.ledger import Ledger
    from vicinal._standing.member.mechanism_interface import Vector


@dataclass(slots=True)
class DurableState:
    """The part of a member's state that must survive a restart. Every write to the ledger stores it.

    Attributes:
        limits: the recent limits and fallback shares.
        reserved: the largest fallback share that may still be in use.
        update: the owner's latest input.
        memory: the data that the mechanism carries from one decision to the next.
        revision: the revision of the latest schedule at the time of the write.
        history: what the member knows about changes of fallback shares.
        from_backup: whether the state was loaded from a marked backup. The next write removes the mark.
    """

    limits: UsageLimits
    reserved: Vector
    update: InputUpdate = field(default_factory=InputUpdate)
    memory: Mapping[str, Any] | None = None
    revision: int = 0
    history: ShareHistory = field(default_factory=ShareHistory)
    from_backup: bool = False

    def as_dict(self) -> dict[str, object]:
        """Return a snapshot as JSON data, which another thread can write while the state changes."""
        return {
            "fallbacks": [(first, holding.amount) for first, holding in self.limits.fallbacks],
            "turns": [holding.turn for _, holding in self.limits.fallbacks],
            "decided": list(self.limits.decided),
            "blocked": list(self.limits.blocked),
            "reserved": self.reserved,
            "update": self.update.as_dict(),
            "memory": self.memory,
            "revision": self.revision,
            "history": asdict(self.history),
        }

    @classmethod
    def load(cls, ledger: Ledger) -> DurableState | None:
        """Return the stored state, or None for a new ledger. Raise ``LedgerError`` if the stored state is
        corrupt.
        """
        data = ledger.load_state()
        if data.keys() <= {"backup"}:
            return None
        try:
            turns = data.get("turns", [None] * len(data["fallbacks"]))
            limits = UsageLimits(
                [
                    (first, Holding(tuple(amount), Turn(*turn) if turn else None))
                    for (first, amount), turn in zip(data["fallbacks"], turns, strict=True)
                ],
                {number: entry.limit for number in data["decided"] if (entry := ledger.get(number))},
                list(data["blocked"]),
            )
            update = InputUpdate.parse(data["update"])
            history = ShareHistory(**data.get("history", {}))
            return cls(
                limits,
                tuple(data["reserved"]),
                update,
                data["memory"],
                int(data["revision"]),
                history,
                "backup" in data,
            )
        except (KeyError, TypeError, ValueError) as error:
            raise LedgerError(
                f"{ledger.path}: the ledger is damaged ({error!r}); use another state folder"
            ) from error
