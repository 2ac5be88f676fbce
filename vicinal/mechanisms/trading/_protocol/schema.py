"""The keys and types of the trading post's rules, private inputs, bids and results.

The runner passes this data as plain dicts. The functions at the end only give it these types; they neither
copy nor validate it.
"""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NotRequired, TypedDict, cast

if TYPE_CHECKING:
    from vicinal.interface.game import Game, Results
    from vicinal.node.protocol.agent_config import AgentConfig

# A bid: the link, its cost (None to ask for free use), the amount that the bidder can afford, the bid's
# weight, the bidder's previous amount and, if the rules have ``coefficients``, the link's units per job.
type LinkBid = tuple[str, float | None, float, float, float, *tuple[float, ...]]
type BidTerms = tuple[float | None, float, float, float, *tuple[float, ...]]  # without the link
# A link's name, followed by the five fields of its reply to the bidders.
type NamedPriceReply = tuple[str, float, float, float, float, bool]


class TradingStopping(TypedDict):
    """When bidding ends."""

    tolerance: float
    max_rounds: NotRequired[int]


class TradingRules(TypedDict):
    """The public rules of the trading post."""

    mechanism: str
    life: str
    rho: float
    response: str
    relaxation: NotRequired[float]
    coefficients: NotRequired[bool]  # present if any agent needs its links in unequal amounts
    stopping: TradingStopping


class BandwidthInput(TypedDict):
    """One agent's private input in the ``bandwidth`` environment."""

    needs: dict[str, str]  # link -> the agent that manages it
    holds: dict[str, float]  # link that this agent manages -> its capacity
    reach: NotRequired[dict[str, str]]  # like ``needs``, for the other links that neighbours manage
    coefficients: NotRequired[dict[str, float]]  # link -> how much of it one job needs
    opening: NotRequired[dict[str, float]]  # link -> the logarithm of the first bid
    known: NotRequired[dict[str, list[str]]]  # other agent -> the links that it needs
    idle: NotRequired[bool]  # present if the agent is a bidder that needs no link


class RecordedTradingResult(TypedDict):
    """A ``TradingPostResult`` as plain data."""

    allocation: Sequence[float]
    costs: Mapping[str, float | None]
    prices: Mapping[str, float]
    could: float
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool
    stopped: NotRequired[int | None]
    stalled: NotRequired[str | None]


def trading_rules(source: AgentConfig | Game) -> TradingRules:
    """Return the public rules of an agent's configuration or of a game."""
    return cast("TradingRules", source.rules)


def trading_input(config: AgentConfig) -> BandwidthInput:
    """Return the private input in an agent's configuration."""
    return cast("BandwidthInput", config.private)


def trading_inputs(game: Game) -> Mapping[str, BandwidthInput]:
    """Return the private input of each agent of a game."""
    return cast("Mapping[str, BandwidthInput]", game.private)


def trading_results(results: Results) -> Mapping[str, RecordedTradingResult]:
    """Return each agent's recorded result."""
    return cast("Mapping[str, RecordedTradingResult]", results)
