"""The size of a problem, and the memory and message size that a mechanism needs for it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.interface._run_data.data_types import PrivateInput
    from vicinal.node.protocol import AgentId


@dataclass(frozen=True, slots=True)
class ProblemSize:
    """The size of a scenario, as passed to ``Mechanism.estimate_footprint``.

    Until the scenario has been built, the counts are lower bounds and ``private`` is empty.

    Attributes:
        agents: the number of agents.
        edges: the number of directed edges. An undirected edge counts twice.
        degree: the largest number of neighbours from which an agent receives messages.
        numbers: how many numbers all private inputs contain together.
        private: each agent's private input.
        repeated_numbers: how many of the ``numbers`` repeat a table that several inputs share.
    """

    agents: int = 0
    edges: int = 0
    degree: int = 0
    numbers: int = 0
    private: Mapping[AgentId, PrivateInput] = field(default_factory=dict, repr=False)
    repeated_numbers: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Footprint:
    """A mechanism's memory use and largest message, in bytes.

    The runner adds the memory of the graph, the private inputs, the network and the record. It refuses a run
    if even half of the estimate does not fit, so give typical values rather than upper bounds.

    Attributes:
        agent: the mean memory of one agent.
        lockstep_agent: the same in lockstep, if it differs because agents share data.
        process: the memory that each process needs once, such as a cached table.
        judge: the memory for evaluating the finished run.
        message: a lower bound on the size of the largest message, or 0 if it is not known.
        first_message: a lower bound on the first message of some kind, at every agent. Lockstep encodes only
            first messages, so the size limit applies there to this value alone.
        columns: a lower bound on the number of values that an agent records in one round.
        advice: how to need less, completing a sentence such as "The run needs 9 GiB; ...".
    """

    agent: int = 0
    lockstep_agent: int | None = None
    process: int = 0
    judge: int = 0
    message: int = 0
    first_message: int = 0
    columns: int = 0
    advice: str = "use fewer agents"
