"""What a loaded table of agents leaves behind for later messages."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.topologies._tables.column_units import ColumnUnit


@dataclass(frozen=True, slots=True)
class ParsedAgents:
    """The agent ids, source locations and notices that result from reading a table with one row per agent.

    Attributes:
        agents: the ids of the agents in the table.
        places: dotted scenario key -> the row and column that it came from.
        notes: notices for the user.
        units: those that its headings state for amounts and prices.
    """

    agents: frozenset[str] = frozenset()
    places: Mapping[str, str] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
    units: tuple[ColumnUnit, ...] = ()
