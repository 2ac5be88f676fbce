"""The keys and types of fair sharing's public rules, private inputs and results."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NotRequired, TypedDict, cast

if TYPE_CHECKING:
    from vicinal.interface.game import Game
    from vicinal.node.protocol.agent_config import AgentConfig


class FairSharingRules(TypedDict):
    """The public rules. ``weather`` holds the probability of each common state, and ``priors`` the
    distribution of types in each. The optional keys depend on the mechanism.
    """

    mechanism: NotRequired[str]
    valuation: str
    types: list[float]
    weather: list[float]
    priors: list[list[float]]
    cost: float
    minimum: float
    capacity: float
    eps: NotRequired[float]
    taxes: NotRequired[str]
    margin: NotRequired[float]
    nudge: NotRequired[float]
    rationality: NotRequired[str]


class FairSharingInput(TypedDict):
    """One agent's private input. Its type ``theta`` has the index ``kind`` in the public list of types."""

    family: str
    valuation: str
    theta: float
    kind: int
    secret: str


class StoredSharingResult(TypedDict):
    """A ``FairSharingResult`` as the runner stores it."""

    allocation: Sequence[float]
    tax: float
    kind: int
    counts: Sequence[int]
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool
    table: Sequence[float]


def fair_rules(source: AgentConfig | Game) -> FairSharingRules:
    """Return the public rules, typed as those of fair sharing."""
    return cast("FairSharingRules", source.rules)


def fair_input(config: AgentConfig) -> FairSharingInput:
    """Return one agent's private input, typed as that of fair sharing."""
    return cast("FairSharingInput", config.private)


def fair_inputs(game: Game) -> Mapping[str, FairSharingInput]:
    """Return all agents' private inputs, typed as those of fair sharing."""
    return cast("Mapping[str, FairSharingInput]", game.private)


def fair_results(results: Mapping[str, Mapping[str, object]]) -> Mapping[str, StoredSharingResult]:
    """Return the agents' stored results, typed as those of fair sharing."""
    return cast("Mapping[str, StoredSharingResult]", results)
