"""Define what an agent sends up the spanning tree in an allocation or matching: first its preferences, then
one bid per round.
"""

from __future__ import annotations

import math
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
    from collections.abc import Mapping, Sequence

    from vicinal.mechanisms.apex._protocol.bidding import TokenBudget
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.mechanisms.apex._protocol.market import AgentPreferences, AssignmentMarket
    from vicinal.node.protocol.numbers import Vector


class PreferenceReporter:
    """One agent's role in the initial round, which collects all preferences over the spanning tree."""

    def __init__(self, wish: AgentPreferences, width: int) -> None:
        self._wish, self._width = wish, width

    def next_contribution(self) -> tuple[AgentPreferences, ...]:
        """Return this agent's preferences."""
        return (self._wish,)

    def merge_partials(self, parts: Sequence[tuple[AgentPreferences, ...]]) -> tuple[AgentPreferences, ...]:
        """Concatenate the preferences from the subtrees."""
        return tuple(wish for part in parts for wish in part)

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
        wishes = many(row(ID, integer(0, 1), many(integer(0, UNIT), 1, self._width)), agents, agents)
        return isinstance(part, tuple) and wishes(part) and len({wish[0] for wish in part}) == agents

    is_valid_total = is_valid_partial


class AssignmentBidder:
    """One agent's role in the bidding rounds for items or partners. It implements ``WaveParticipant``.

    Args:
        true: (n,) the agent's true utilities, from 0 to 1.
        kept: the rounds that its certificate will cover.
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
        self._agent, self._market, self._true, self.purse = agent, market, true, purse
        self._number, self._agents = market.agents.index(agent), len(market.agents)
        self._most, self._kept = math.ceil(cap * UNIT), frozenset(kept)
        self.places: list[int] = []
        self.prices: list[Vector] = []
        self._said: list[FixedPointRow] = []
        self._chances = np.zeros(market.size)  # this agent's lotteries, summed over all rounds

    def next_contribution(self) -> FixedPointRow:
        """Return this agent's index and its next bid."""
        return (self._number, self.purse.next_bid())

    def merge_partials(self, parts: Sequence[FixedPointRow]) -> FixedPointRow:
        """Concatenate the (index, bid) pairs from the subtrees."""
        return tuple(number for part in parts for number in part)

    def finalise_total(self, part: FixedPointRow) -> FixedPointRow:
        """Return all bids, ordered by agent id."""
        bids = dict(zip(part[::2], part[1::2], strict=True))
        return tuple(bids.get(k, 0) for k in range(self._agents))

    def process_total(self, total: FixedPointRow) -> Mapping[str, float]:
        """Record this agent's assignment and charge, and the prices of its other choices."""
        found, t = solve_round(self._market, total), len(self.places)
        place, prices = (
            self._market.assigned_matrix_index(found, self._agent),
            self._market.prices(found, self._agent),
        )
        lottery, cost = self._market.lottery_and_charge(found, self._agent)
        utility = float((lottery * self._true).sum())
        self._said.append(total)
        self._chances += lottery
        self.places.append(place)
        if t in self._kept:
            self.prices.append(prices / WEIGHT_SCALE)
        self.purse.record_charge(cost, utility)
        unit = self.purse.unit
        return {"utility": utility, "bid": unit * total[self._number] / UNIT, "charge": unit * cost}

    def is_valid_partial(self, part: object, agents: int) -> bool:
        """Return whether ``part`` holds exactly ``agents`` valid (index, bid) pairs."""
        if type(part) is not tuple or len(part) != 2 * agents:
            return False
        return all(type(v) is int for v in part) and all(
            0 <= k < self._agents and 0 <= bid <= self._most
            for k, bid in zip(part[::2], part[1::2], strict=True)
        )

    def is_valid_total(self, whole: object, agents: int) -> bool:
        """Return whether ``whole`` holds one valid bid per agent."""
        return (
            type(whole) is tuple
            and len(whole) == agents
            and all(type(bid) is int and 0 <= bid <= self._most for bid in whole)
        )

    def mean_lottery(self) -> list[float]:
        """Return the agent's mean probability of each item or partner."""
        found: list[float] = (
            self._market.lottery_in_outcome_order(self._agent, self._chances) / len(self._said)
        ).tolist()
        return found

    def sample_outcome(self, number: float) -> int:
        """Return the agent's outcome in the round selected by ``number`` in [0, 1).

        All agents select the same round, so their outcomes form a valid assignment.
        """
        return self._market.to_outcome_index(
            self._agent, self._market.draw_matrix_index(self._said, number, self._agent)
        )

    def deviation_menu(self) -> AssignmentMenu | RegularisedMenu:
        """Return the prices that the agent faced, for computing what it could have gained by deviating. Long
        runs keep the prices of only a sample of the rounds.
        """
        return AssignmentMenu(np.array(self.prices))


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
        regulariser: tuple[str, float],
    ) -> None:
        super().__init__(agent, market, true, purse, cap, kept)
        self._kind, self._beta = regulariser
        self._lotteries: list[Vector] = []

    def process_total(self, total: FixedPointRow) -> Mapping[str, float]:
        """Record this agent's lottery and charge for one round."""
        found = solve_regularised_round(self._market, total, self._kind, self._beta)
        lottery, cost = found.lottery(self._market, self._agent), found.charges[self._agent]
        utility = float(lottery @ self._true)
        self._said.append(total)
        self._lotteries.append(lottery)
        self.purse.record_charge(cost, utility)
        unit = self.purse.unit
        return {"utility": utility, "bid": unit * total[self._number] / UNIT, "charge": unit * cost}

    def mean_lottery(self) -> list[float]:
        """Return the agent's mean lottery over all rounds."""
        found: list[float] = self._market.lottery_in_outcome_order(
            self._agent, np.mean(self._lotteries, axis=0)
        ).tolist()
        return found

    def sample_outcome(self, number: float) -> int:
        """Sample a round, then sample an assignment from that round's lottery. Return the agent's item or
        partner in that assignment.
        """
        return sample_regularised_outcome(
            self._market, self._said, number, self._agent, (self._kind, self._beta)
        )

    def deviation_menu(self) -> AssignmentMenu | RegularisedMenu:
        """Return the lotteries that the agent could have obtained by bidding differently.

        They cover only the rounds sampled to bound its gain from deviating.
        """
        said = [self._said[t] for t in sorted(self._kept)]
        return RegularisedMenu(self._market, self._agent, said, self._kind, self._beta)
