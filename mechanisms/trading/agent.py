"""What agents and links play: bids one way, prices the other, until nobody can gain and all stop together.

A link may have an agent of its own, or be held by one that uses it; whoever holds it hears its bidders and no
more. An agent knows its links and whom to ask for them.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.trading.bidder import LinkBidder
from vicinal.mechanisms.trading.link import HostedLinks
from vicinal.node.consensus._progress import ProgressMonitor
from vicinal.node.consensus.counters import counters
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Heard, Say, together

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

    from vicinal.interface.strategies import Strategy
    from vicinal.node.protocol.part import AgentConfig


@dataclass(frozen=True, slots=True)
class TradingPostResult:
    """What an agent knows at the end.

    Attributes:
        allocation: (u_i,), what it gets of each of its links; () of one that only holds a link.
        costs: link -> what its bid there costs; None: it wants it for free.
        prices: of the links that it holds: the factor q of the price curve q x^(1-rho); 0: free.
        could: the most that it could have got by other bids.
        agents, diameter: as surveyed, links included. play_rounds: rounds of bids.
        satisfied: whether these are the bids of a round with which all were satisfied.
        stopped: free mode: the round of the stopping rule in which all stopped.
        stalled: why the agents gave up, if they did.
    """

    allocation: tuple[float, ...]
    costs: Mapping[str, float | None]
    prices: Mapping[str, float]
    could: float
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool
    stopped: int | None = None
    stalled: str | None = None


@dataclass(frozen=True, slots=True)
class Profile:
    """One round of bids as this agent saw it, once it knows whether everything fitted."""

    allocation: tuple[float, ...]
    costs: Mapping[str, float | None]
    prices: Mapping[str, float]
    could: float

    def traded(self, agents: int, diameter: int, rounds: int, *, satisfied: bool) -> TradingPostResult:
        """The outcome, if this is the round that counts."""
        return TradingPostResult(
            self.allocation, self.costs, self.prices, self.could, agents, diameter, rounds, satisfied
        )


def trading(
    part: AgentConfig, resume: Any = None, strategy: Strategy | None = None
) -> Generator[Say, Heard, TradingPostResult]:
    """Survey, then bid.

    Raises:
        ValueError: if there is a snapshot: it takes none, and is replayed from the start.
    """
    if resume is not None:
        raise ValueError("the trading post takes no snapshots of its own; it is replayed from the start")
    routes = yield from survey(part.agent)
    return (yield from surveyed(part, len(routes.agents), routes.diameter, strategy))


def surveyed(
    part: AgentConfig, agents: int, diameter: int, strategy: Strategy | None = None
) -> Generator[Say, Heard, TradingPostResult]:
    """The rest of ``trading``, once N and D are known."""
    monitor = ProgressMonitor(enabled="detect_stall" in part.rules)
    traded: TradingPostResult = yield from together(
        lambda resume: _bidding(part, agents, diameter, strategy, monitor),
        lambda resume: monitor.watch(lambda state: counters(diameter, state), diameter, resume),
    )
    return traded


def _bidding(
    part: AgentConfig, agents: int, diameter: int, strategy: Strategy | None, monitor: ProgressMonitor
) -> Generator[Say, Heard, TradingPostResult]:
    """Rounds of bids and of prices in turn.

    What came of the bids of a round is known a round later: whoever asks for a link for free learns only then
    whether it has enough for all that do. So agents say in round k whether they were satisfied with round
    k - 2, and the outcome is the profile of the round with which all were.
    """
    stopping, me = part.rules["stopping"], part.agent
    bidder, links = LinkBidder(part, strategy), HostedLinks(part)
    # Enough to go back to the round with which all were satisfied: 2 D messages before they know.
    profiles: deque[Profile] = deque(maxlen=diameter + 3)
    measured: dict[str, float] = {"N": float(agents), "diameter": float(diameter)}
    quiet, limit, round_, closed = False, stopping.get("max_rounds"), 0, 0

    def ended(index: int, satisfied: bool) -> TradingPostResult:
        """The profile of a round, out of the last ones of those that are closed."""
        return profiles[index - closed].traded(agents, diameter, round_ + 1, satisfied=satisfied)

    def stop(verdict: int) -> TradingPostResult:
        if monitor.progress.stalled:
            return replace(ended(closed - 1, False), stalled=monitor.progress.stalled)
        return ended(satisfying_round(verdict, diameter), True)

    while True:
        bids, monitor.position = bidder.bids(), bidder._position()
        heard = yield Say(
            None,
            to={src: own for src, own in bids.items() if src != me},
            kind="bids",
            accepts=lambda body, src: body is None,
            accepts_told=links.accepts,
            report=quiet,
            record=measured,
        )
        if heard.decision is not None:
            return stop(heard.decision)
        if monitor.progress.faltered:
            links._fall_back()
        links.hear(heard.direct, bids.get(me, ()))
        grants = links.grants
        heard = yield Say(
            grants, kind="prices", accepts=bidder.accepts, accepts_told=lambda told, src: False, report=quiet
        )
        if heard.decision is not None:
            return stop(heard.decision)
        bidder.hear({**heard.messages, me: grants})
        quiet = False
        if round_:
            profiles.append(Profile(bidder.allocation, bidder.costs, links.prices, bidder.could))
            closed += 1
            quiet = bidder.satisfied and links.settled
            measured = measurements(links.prices, bidder.allocation, bidder.regret)
        if limit is not None and round_ >= max(limit, 1):
            return ended(round_ - 1, quiet)
        round_ += 1


def satisfying_round(stop: int, diameter: int) -> int:
    """The round of bids with which all were satisfied, if counters stop after so many messages."""
    return (stop - 2 * diameter) // 2 - 2


def measurements(
    prices: Mapping[str, float], allocation: tuple[float, ...], regret: float | None
) -> dict[str, float]:
    """What is recorded of a round: prices, and of who has a utility what it got and could have got more."""
    rows = {f"link_price.{name}": price for name, price in prices.items()}
    if allocation:
        rows["allocation"] = allocation[0]
        if regret is not None:
            rows["residual"] = regret
    return rows
