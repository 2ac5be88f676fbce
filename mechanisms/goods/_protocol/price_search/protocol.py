"""The agent's protocol for the price search: bracket the price, then send the equilibrium message."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.interface.contract import Outcome
from vicinal.mechanisms.game._schema import goods_rules
from vicinal.mechanisms.game.outcome import AllocationResult, count_goods, to_nested_tuples
from vicinal.mechanisms.game.play import measurements
from vicinal.mechanisms.goods._protocol.price_search.bracket import (
    CANDIDATES_PER_BATCH,
    REPLY_ROWS,
    RootSearch,
    evaluate_candidates,
)
from vicinal.mechanisms.goods._protocol.price_search.participant import NO_NORM_LABEL
from vicinal.mechanisms.goods._protocol.scales import allows_price_search, share_bounds
from vicinal.node.protocol import Say

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.mechanisms.game.play import Answering
    from vicinal.mechanisms.goods._protocol.price_search.participant import SearchParticipant
    from vicinal.node.protocol import AgentConfig, Heard
    from vicinal.node.protocol.numbers import Matrix, Vector


class HonestSearchBehaviour:
    """The behaviour of an honest agent in the price search. Strategies override these methods."""

    def respond(self, seat: SearchParticipant, round_: int, candidate: Vector) -> Vector:
        """Return the demand at a price, or the marginal value at a level of the public good."""
        utility = seat.contract.utility
        return utility.gradient(candidate) if seat.public else utility.demand(candidate)

    def announce(self, seat: SearchParticipant, round_: int, found: Outcome, message: Matrix) -> Matrix:
        """Return the final message to send. An honest agent sends the equilibrium message unchanged."""
        return message


class _AgentPriceSearch:
    """One agent's running price search. It keeps an estimate of the agent's outcome, which can be recorded or
    returned in any round.
    """

    def __init__(self, seat: SearchParticipant, conduct: HonestSearchBehaviour) -> None:
        self.seat, self.conduct = seat, conduct
        self.outcome = Outcome(seat.share, np.zeros_like(seat.share), 0.0)
        self.message = seat.contract.opening()
        self.residual = float(seat.scales.amount.max())
        self.rounds = 0

    def run(self) -> Generator[Say, Heard, str | None]:
        """Search for the equilibrium price, then exchange the equilibrium messages with the neighbours.
        Return None on success, or the reason if the search finds no solution.
        """
        seat, contract = self.seat, self.seat.contract
        search = RootSearch(seat.rules, seat.scales)
        while not search.done:
            candidates = search.candidates()
            own = evaluate_candidates(
                contract.utility, partial(self.conduct.respond, seat, self.rounds + 1), candidates
            )
            search.narrow(candidates, (yield from seat.total(own)), own)
            root, response = search.estimate()
            amount, price = (root, response) if seat.public else (response, root)
            self.outcome = Outcome(amount, price, float((price * (amount - seat.share)).sum()))
            self.residual = search.allocation_uncertainty()
        if search.stalled:
            return search.stalled
        found = self.outcome
        demand = seat.equilibrium_demand(found.allocation, found.price, search.used_capacities())
        following = contract.opening()
        following[0] = demand
        # Every demand reaches every agent within `diameter` rounds. One more round delivers the final
        # messages to the neighbours.
        for _ in range(seat.diameter + 1):
            self.message = following
            heard = yield Say(self.message, kind="play", accepts=contract.accepts)
            view: Any = contract.view(heard.messages)
            following = self.conduct.announce(seat, self.rounds, found, seat.message(demand, view))
        self.outcome = _snap_to_bounds(seat, contract.outcome(self.message, view))
        self.residual = contract.residual(following, self.message, view)
        return None


def _snap_to_bounds(seat: SearchParticipant, outcome: Outcome) -> Outcome:
    """Return the outcome with any share that is within rounding error of its floor or ceiling set to that
    bound. For example, -2e-14 becomes 0.
    """
    share = outcome.allocation
    for bound in share_bounds(seat.contract.utility):
        share = np.where(np.abs(share - bound) <= 1e-13 * seat.scales.amount, bound, share)
    return Outcome(share, outcome.price, outcome.tax)


def search_price(
    seat: SearchParticipant, answering: Answering | None = None
) -> Generator[Say, Heard, AllocationResult]:
    """Find this agent's allocation, price and tax. All agents return in the same round.

    The number of rounds is bounded, so the search takes no snapshots: like the survey, it is replayed after
    a restart.

    Raises:
        ValueError: if ``answering`` only defines replies for best-response play.
    """
    conduct = answering or HonestSearchBehaviour()
    if not isinstance(conduct, HonestSearchBehaviour):
        raise ValueError('custom answers need mechanism.solver = "best-response"')
    searcher = _AgentPriceSearch(seat, conduct)
    steps = searcher.run()
    say = next(steps)
    say.record = {"N": float(seat.agents), "diameter": float(seat.diameter), **seat.parameters}
    satisfied, stalled = False, None
    while searcher.rounds != seat.rules["stopping"].get("max_rounds"):
        heard = yield say
        searcher.rounds += 1
        try:
            say = steps.send(heard)
        except StopIteration as stop:
            satisfied, stalled = stop.value is None, stop.value
            break
        say.record = measurements(searcher.outcome, searcher.residual)
    return AllocationResult(
        allocation=tuple(searcher.outcome.allocation.tolist()),
        price=tuple(searcher.outcome.price.tolist()),
        tax=searcher.outcome.tax,
        agents=seat.agents,
        diameter=seat.diameter,
        parameters=seat.parameters,
        bound=1.0,
        norm=NO_NORM_LABEL,
        guaranteed=True,
        play_rounds=searcher.rounds,
        residual=searcher.residual,
        satisfied=satisfied,
        message=to_nested_tuples(searcher.message),
        stalled=stalled,
    )


def reply_bytes(part: AgentConfig) -> int:
    """Return the size in bytes of one agent's reply to a batch of candidate prices, or 0 if the rules exclude
    the price search.
    """
    rules = goods_rules(part.rules)
    return 8 * CANDIDATES_PER_BATCH * REPLY_ROWS * count_goods(rules) if allows_price_search(rules) else 0
