"""A connected group of agents at the end of a run."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Component:
    """A connected group of agents that computed one result together.

    Attributes:
        agents: the members, in ascending order.
        unheard: the members that departed before reporting their result.
        epoch: the number of the computation, counted from 0.
        diameter: the component's diameter, or None if it has no result.
        rounds: its number of rounds (the largest tick count in asynchronous mode), or None without a result.
        stranded: the reason why it has no result, or None if it has one.
    """

    agents: tuple[str, ...]
    unheard: tuple[str, ...]
    epoch: int
    diameter: int | None
    rounds: int | None
    stranded: str | None

    @property
    def size(self) -> int:
        """The number of agents in the component."""
        return len(self.agents)

    @property
    def reported(self) -> tuple[str, ...]:
        """The agents of the component that reported a result."""
        return tuple(i for i in self.agents if i not in self.unheard) if self.unheard else self.agents

    def as_dict(self) -> dict[str, object]:
        """Return the component as JSON data."""
        return {
            "size": self.size,
            "epoch": self.epoch,
            "diameter": self.diameter,
            "rounds": self.rounds,
            "stranded": self.stranded,
            "unheard": list(self.unheard),
            "agents": list(self.agents),
        }
