"""What a member may use without a decision: a fixed amount, either always or only during its turns."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from vicinal._standing.member.mechanism_interface import Vector


class Turn(NamedTuple):
    """A member's place in a group whose members hold the sum of their fallback shares one after another.

    Attributes:
        position: its index in the group.
        size: the number of members in the group.
        length: the number of intervals in one turn.
    """

    position: int
    size: int
    length: int

    def includes(self, number: int) -> bool:
        """Return whether the member has the turn in this interval."""
        return number // self.length % self.size == self.position

    def list_changes(self, numbers: range) -> list[int]:
        """Return the intervals among ``numbers`` at whose start the member gains or loses the turn."""
        cycle = self.size * self.length
        starts = range(numbers.start // cycle * cycle + self.position * self.length, numbers.stop, cycle)
        return [k for start in starts for k in (start, start + self.length) if k in numbers]


@dataclass(frozen=True, slots=True)
class Holding:
    """A fallback share over time.

    Attributes:
        amount: what the member may use of each resource while it has the turn.
        turn: when it has the turn; None for always.
    """

    amount: Vector
    turn: Turn | None = None

    def amount_in(self, number: int) -> Vector:
        """Return what the member may use in an interval."""
        return self.amount if self.turn is None or self.turn.includes(number) else self.zero().amount

    @property
    def average(self) -> Vector:
        """The mean amount over a whole cycle of turns."""
        return self.amount if self.turn is None else tuple(x / self.turn.size for x in self.amount)

    def zero(self) -> Holding:
        """Return a holding of nothing, for the same resources."""
        return Holding((0.0,) * len(self.amount))

    def capped_by(self, other: Holding) -> Holding:
        """Return a holding that exceeds neither this one nor ``other`` in any interval. It is zero if the
        two have different turns.
        """
        amount = tuple(map(min, self.amount, other.amount))
        if not any(amount) or (self.turn and other.turn and self.turn != other.turn):
            return self.zero()
        return Holding(amount, self.turn or other.turn)
