"""What a loaded table of agents leaves behind for later messages."""

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class ParsedAgents:
    """The agent ids, source locations and notices that result from reading a table with one row per agent.

    Attributes:
        agents: the ids of the agents in the table.
        places: dotted scenario key -> the row and column that it came from.
        notes: notices for the user.
    """

    agents: frozenset[str] = frozenset()
    places: Mapping[str, str] = field(default_factory=dict)
    notes: tuple[str, ...] = ()
