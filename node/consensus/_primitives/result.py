"""What every consensus algorithm returns and records."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from vicinal.node.consensus.average import AverageResult


@dataclass(frozen=True, slots=True)
class ConsensusAgentResult:
    """One agent's result of a consensus run.

    Attributes:
        primitive: the name of the primitive.
        value: the extremum or exact sum (set, tree) of each coordinate, the diameter, or the agent's estimate
            of the mean. Empty if the agent never had an estimate.
        agents, diameter: N and D from discovery, or the D given in the rules.
        rounds: the rounds of the primitive, or this agent's ticks in asynchronous mode. Discovery is not
            counted, except for the ``diameter`` primitive.
        exact: whether the value is bit-identical at all agents.
        satisfied: False if ``max_rounds`` or a stall ended an average. Always true for exact primitives and
            for trimmed averaging, which runs a fixed number of rounds.
        root, parent, height: this agent's position in the ``tree`` primitive, otherwise None. The root's
            parent is None.
        stopped: in asynchronous mode, the stopping rule's last round, including the rounds of discovery.
        stalled: why the agents gave up, if they did.
    """

    primitive: str
    value: tuple[float, ...]
    agents: int
    diameter: int
    rounds: int
    exact: bool
    satisfied: bool
    root: str | None = None
    parent: str | None = None
    height: int | None = None
    stopped: int | None = None
    stalled: str | None = None


@dataclass(frozen=True, slots=True)
class ResultWithoutRelays(ConsensusAgentResult):
    """A mean whose tolerance was relative to the range of the inputs with positive weight."""

    ignored_relays: bool = True


def graph_size_measurements(agents: int, diameter: int) -> dict[str, float]:
    """Return the number of agents and the diameter as measurements, to be recorded with the first round."""
    return {"N": float(agents), "diameter": float(diameter)}


def build_agent_result(
    primitive: str, averaged: AverageResult, agents: int, diameter: int, stopped: int | None = None
) -> ConsensusAgentResult:
    """Convert an averaging result into the agent's final result."""
    value = () if averaged.estimate is None else (averaged.estimate,)
    return ConsensusAgentResult(
        primitive,
        value,
        agents,
        diameter,
        averaged.rounds,
        False,
        averaged.agreed,
        stopped=stopped,
        stalled=averaged.stalled,
    )
