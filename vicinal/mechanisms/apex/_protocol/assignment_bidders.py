"""Define what an agent sends up the spanning tree in an allocation or matching: first its preferences, then
one bid per round.
"""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.assignment_menu import AssignmentMenu
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT
from vicinal.mechanisms.apex._protocol.market import WEIGHT_SCALE, solve_round
from vicinal.mechanisms.apex._protocol.regularised import (
    RegularisedMenu,
    sample_regularised_outcome,
    solve_regularised_round,
)
from vicinal.node.protocol.shapes import ID, integer, many, row

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.beta_schedule import BetaSchedule
    from vicinal.mechanisms.apex._protocol.bidding import TokenBudget
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.mechanisms.apex._protocol.market import AgentPreferences, AssignmentMarket
    from vicinal.node.protocol.numbers import Matrix, Vector


class PreferenceReporter:
    """One agent's role in the initial round, which collects all preferences over the spanning tree."""

    def __init__(self, wish: AgentPreferences, width: int) -> None:
        self._preferences, self._width = wish, width

    def next_contribution(self) -> tuple[AgentPreferences, ...]:
        """Return this agent's preferences."""
        return (self._preferences,)

    def merge_partials(self, parts: Sequence[tuple[AgentPreferences, ...]]) -> tuple[AgentPreferences, ...]:
        """Concatenate the preferences from the subtrees."""
        return tuple(preferences for aggregate in parts for preferences in aggregate)

    def finalise_total(self, part: tuple[AgentPreferences, ...]) -> tuple[AgentPreferences, ...]:
        """Sort all preferences by agent id."""
        return tuple(sorted(part))

    def process_total(self, total: tuple[AgentPreferences, ...]) -> Mapping[str, float]:
        """Do nothing and return no measurements, because the round that exchanges preferences has no outcome
        or charge.
        """
        return {}

    def is_valid_partial(self, part: object, agents: int) -> bool:
        """Return whether ``part`` holds valid preferences of exactly ``agents`` distinct agents."""
        has_valid_shape = many(row(ID, integer(0, 1), many(integer(0, UNIT), 1, self._width)), agents, agents)
        return (
            isinstance(part, tuple)
            and has_valid_shape(part)
            and len({preferences[0] for preferences in part}) == agents
        )

    is_valid_total = is_valid_partial


class BiddingHistory:
    """The bids of all rounds so far, and what they gave to some agents: one in its own process, or all.

    Args:
        agents: the positions of these agents in ``market.agents``.
        true: for each of them, its true utility of each matrix index, from 0 to 1.
        certificate_rounds: the rounds that the certificates will cover.

    Attributes:
        chances: each agent's lotteries, summed over all rounds.
    """

    def __init__(
        self, market: AssignmentMarket, agents: slice, true: Matrix, certificate_rounds: Sequence[int]
    ) -> None:
        self._market = market
        self._agents = agents
        self._true = true
        self._names = market.agents[agents]
        self._certificate_rounds = {t: k for k, t in enumerate(certificate_rounds)}
        self._prices = np.empty((len(certificate_rounds), *true.shape))
        self.bids: list[FixedPointRow] = []
        self.chances = np.zeros(true.shape)

    @classmethod
    def of_all_agents(cls, market: AssignmentMarket, certificate_rounds: Sequence[int]) -> BiddingHistory:
        """Return an empty history of all agents, with the utilities that they reported."""
        return cls(
            market,
            slice(None),
            np.array([market.utilities(i) for i in market.agents]) / UNIT,
            certificate_rounds,
        )

    def add_round(self, bids: FixedPointRow) -> tuple[Sequence[float], Vector]:
        """Settle the next round, and return each agent's charge and utility."""
        solution = solve_round(self._market, bids)
        if (k := self._certificate_rounds.get(len(self.bids))) is not None:
            self._prices[k] = solution.row_prices[self._agents] / WEIGHT_SCALE
        self.bids.append(bids)
        lotteries = solution.lotteries[self._agents]
        self.chances += lotteries
        return solution.charges[self._agents], (lotteries * self._true).sum(axis=1)

    def mean_lottery(self, agent: str) -> Vector:
        """Return an agent's mean probability of each item or partner."""
        chances = self.chances[self._names.index(agent)]
        return self._market.lottery_in_outcome_order(agent, chances) / len(self.bids)

    def prices(self, agent: str) -> Matrix:
        """Return the price in tokens that an agent faced for each matrix index, in each kept round."""
        return self._prices[:, self._names.index(agent)]


class AssignmentBidder:
    """One agent's role in the bidding rounds for items or partners. It implements ``WaveParticipant``.

    Args:
        true: the agent's true utility of each matrix index, from 0 to 1.
        kept: the rounds that its certificate will cover.

    Attributes:
        history: the agent's own history. Agents that are stepped together share one instead.
    """

    def __init__(
        self,
        agent: str,
        market: AssignmentMarket,
        true: Vector,
        purse: TokenBudget,
        cap: float,
        kept: Sequence[int],
    ) -> None:
        self._agent = agent
        self._market = market
        self._true = true
        self.purse = purse
        self._number, self._agents = market.agents.index(agent), len(market.agents)
        self._max_bid, self._certificate_rounds = math.ceil(cap * UNIT), kept
        self.history = BiddingHistory(market, slice(self._number, self._number + 1), true[None], kept)

    def next_contribution(self) -> FixedPointRow:
        """Return this agent's index and its next bid."""
        return (self._number, self.purse.next_bid())

    def merge_partials(self, parts: Sequence[FixedPointRow]) -> FixedPointRow:
        """Concatenate the (index, bid) pairs from the subtrees."""
        return tuple(number for aggregate in parts for number in aggregate)

    def finalise_total(self, part: FixedPointRow) -> FixedPointRow:
        """Return all bids, ordered by agent id."""
        bids = dict(zip(part[::2], part[1::2], strict=True))
        return tuple(bids.get(k, 0) for k in range(self._agents))

    def process_total(self, total: FixedPointRow) -> Mapping[str, float]:
        """Record this agent's assignment and charge, and the prices of its other choices."""
        (cost,), utilities = self.history.add_round(total)
        utility = utilities.item()
        self.purse.record_charge(cost, utility)
        unit = self.purse.unit
        return {"utility": utility, "bid": unit * total[self._number] / UNIT, "charge": unit * cost}

    def is_valid_partial(self, part: object, agents: int) -> bool:
        """Return whether ``part`` holds exactly ``agents`` valid (index, bid) pairs."""
        if type(part) is not tuple or len(part) != 2 * agents:
            return False
        return all(type(v) is int for v in part) and all(
            0 <= k < self._agents and 0 <= bid <= self._max_bid
            for k, bid in zip(part[::2], part[1::2], strict=True)
        )

    def is_valid_total(self, whole: object, agents: int) -> bool:
        """Return whether ``whole`` holds one valid bid per agent."""
        return (
            type(whole) is tuple
            and len(whole) == agents
            and all(type(bid) is int and 0 <= bid <= self._max_bid for bid in whole)
        )

    def mean_lottery(self) -> list[float]:
        """Return the agent's mean probability of each item or partner."""
        lottery: list[float] = self.history.mean_lottery(self._agent).tolist()
        return lottery

    def sample_outcome(self, number: float) -> int:
        """Return the agent's outcome in the round selected by ``number`` in [0, 1).

        All agents select the same round, so their outcomes form a valid assignment.
        """
        return self._market.to_outcome_index(
            self._agent, self._market.draw_matrix_index(self.history.bids, number, self._agent)
        )

    def deviation_menu(self) -> AssignmentMenu | RegularisedMenu:
        """Return the prices that the agent faced, for computing what it could have gained by deviating. Long
        runs keep the prices of only a sample of the rounds.
        """
        return AssignmentMenu(self.history.prices(self._agent))


class RegularisedBidder(AssignmentBidder):
    """A bidder for runs with a regulariser, in which every round gives a lottery."""

    def __init__(
        self,
        agent: str,
        market: AssignmentMarket,
        true: Vector,
        purse: TokenBudget,
        cap: float,
        kept: Sequence[int],
        regulariser: tuple[str, BetaSchedule],
    ) -> None:
        super().__init__(agent, market, true, purse, cap, kept)
        self._kind, self._betas = regulariser
        self._lotteries: list[Vector] = []
        self._bids_by_round: list[FixedPointRow] = []

    def process_total(self, total: FixedPointRow) -> Mapping[str, float]:
        """Record this agent's lottery and charge for one round."""
        t = len(self._bids_by_round)
        solution = solve_regularised_round(self._market, total, self._kind, self._betas.at(t))
        lottery, cost = solution.lottery(self._market, self._agent), solution.charges[self._agent]
        utility = float(lottery @ self._true)
        self._bids_by_round.append(total)
        self._lotteries.append(lottery)
        self.purse.record_charge(cost, utility)
        unit = self.purse.unit
        record = {"utility": utility, "bid": unit * total[self._number] / UNIT, "charge": unit * cost}
        return record | self._betas.measurements(t, unit)

    def mean_lottery(self) -> list[float]:
        """Return the agent's mean lottery over all rounds."""
        lottery: list[float] = self._market.lottery_in_outcome_order(
            self._agent, np.mean(self._lotteries, axis=0)
        ).tolist()
        return lottery

    def sample_outcome(self, number: float) -> int:
        """Sample a round, then sample an assignment from that round's lottery. Return the agent's item or
        partner in that assignment.
        """
        return sample_regularised_outcome(
            self._market, self._bids_by_round, number, self._agent, (self._kind, self._betas)
        )

    def deviation_menu(self) -> AssignmentMenu | RegularisedMenu:
        """Return the lotteries that the agent could have obtained by bidding differently.

        They cover only the rounds sampled to bound its gain from deviating.
        """
        sampled_bids = [self._bids_by_round[t] for t in self._certificate_rounds]
        return RegularisedMenu(
            self._market, self._agent, sampled_bids, self._kind, self._betas.over(self._certificate_rounds)
        )
