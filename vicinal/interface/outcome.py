"""The result that an agent returns, and the declaration of a mechanism's outcome."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


@dataclass(frozen=True, kw_only=True)
class AgentResult:
    """Base class for the value that an agent's protocol returns. Subclass it to add the outcome's fields.

    The runner fills in the counts that are left at None.

    Attributes:
        satisfied: whether the agent had converged when it stopped. False fails the run.
        stalled: the reason for giving up, if the protocol detected that it made no progress.
        agents: the number of agents that took part.
        diameter: the diameter of their communication graph.
        play_rounds: the number of rounds, not counting any set-up phase.
    """

    satisfied: bool = True
    stalled: str | None = None
    agents: int | None = None
    diameter: int | None = None
    play_rounds: int | None = None


@dataclass(frozen=True)
class Allocation(AgentResult):
    """The amounts that an agent receives, and its payment.

    Attributes:
        allocation: the amount of each good.
        payment: the money that the agent pays; negative if it is paid.
    """

    allocation: Sequence[float]
    payment: float = 0.0

    def __post_init__(self) -> None:
        object.__setattr__(self, "allocation", tuple(map(float, self.allocation)))
        object.__setattr__(self, "payment", float(self.payment))


@dataclass(frozen=True)
class Column:
    """One column of a mechanism's outcome.

    Attributes:
        name: the column's name, which is also the field of an agent's result that holds it.
        key: the attribute of the run's ``Result`` that maps agents to their values; by default ``name``.
    """

    name: str
    key: str = ""

    def __post_init__(self) -> None:
        object.__setattr__(self, "key", self.key or self.name)


@dataclass(frozen=True, kw_only=True)
class OutcomeSpec:
    """The columns of a mechanism's outcome, declared separately from its convergence measure.

    Attributes:
        payment: the column with the money that an agent pays, or None for a mechanism without money.
        allocation: the column with the amounts that utilities depend on, or None if nothing is allocated.
        extra: further columns, such as prices.
    """

    payment: Column | None
    allocation: Column | None = Column("allocation")
    extra: tuple[Column, ...] = ()

    @property
    def columns(self) -> tuple[Column, ...]:
        """All columns in display order: the allocation first and the payment last."""
        return tuple(column for column in (self.allocation, *self.extra, self.payment) if column is not None)


@dataclass(frozen=True)
class OutcomeTable:
    """The outcome of a run, with one row per agent.

    Attributes:
        columns: the column names.
        rows: agent -> column name -> value. A value is None if the column does not apply to the agent.
        payment: the name of the payment column, or None for a mechanism without money.
    """

    columns: tuple[str, ...]
    rows: Mapping[str, Mapping[str, object]]
    payment: str | None
