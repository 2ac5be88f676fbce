"""Regularised allocation and matching, in which every round gives a lottery over assignments."""

import functools
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

import numpy as np

from vicinal.mechanisms.apex._protocol.market import WEIGHT_SCALE
from vicinal.mechanisms.apex._protocol.regularised_solver import (
    sample_assignment,
    solve_regularised_assignments,
)
from vicinal.mechanisms.apex._protocol.voting_lottery import CHARGE_TOLERANCE, SmoothVotingMenu

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.beta_schedule import BetaSchedule
    from vicinal.mechanisms.apex._protocol.market import AssignmentMarket
    from vicinal.node.protocol.numbers import Matrix, Vector

# The number of rounds sampled to bound an agent's gain from deviating. Each needs a few dozen solves.
CERTIFICATE_SAMPLE_ROUNDS = 60


@dataclass(frozen=True, slots=True)
class RegularisedRound:
    """The lottery and charges of one round.

    Attributes:
        chances: (n, n) the probability that row i gets column j.
        charges: agent -> tokens.
    """

    chances: Matrix
    charges: Mapping[str, float]

    def lottery(self, market: AssignmentMarket, agent: str) -> Vector:
        """Return an agent's probability of getting each partner or item in this round. An item appears once
        per unit of its capacity.
        """
        side, k = market.seats[agent]
        lottery: Vector = self.chances[k] if side == 0 else self.chances[:, k]
        return lottery


@functools.lru_cache(maxsize=128)
def solve_regularised_round(
    market: AssignmentMarket, bids: tuple[int, ...], kind: str, beta: float
) -> RegularisedRound:
    """Compute one round's lottery and VCG charges. This solves the assignment problem once with all agents,
    and once more with each agent left out.

    The problems are solved in one batch, which is cached for all agents in the process.

    Raises:
        ArithmeticError: if a charge is negative beyond rounding error.
    """
    row_weights, column_weights = (weights / WEIGHT_SCALE for weights in market.bid_weighted_utilities(bids))
    problems = np.repeat((row_weights + column_weights)[None], len(bids) + 1, axis=0)
    for number, agent in enumerate(market.agents, 1):
        side, k = market.seats[agent]
        if side == 0:
            problems[number, k] = column_weights[k]
        else:
            problems[number, :, k] = row_weights[:, k]
    chances, values = solve_regularised_assignments(problems, kind, beta)
    charges = {}
    for number, agent in enumerate(market.agents, 1):
        side, k = market.seats[agent]
        value = float(
            (row_weights[k] * chances[0, k]).sum()
            if side == 0
            else (column_weights[:, k] * chances[0, :, k]).sum()
        )
        cost = float(values[number]) - (float(values[0]) - value)
        if cost < -CHARGE_TOLERANCE * len(bids):
            raise ArithmeticError(f"agent {agent}: a charge of {cost}; expected none below 0")
        charges[agent] = max(0.0, cost)
    if (pools := market.equal_treatment_groups(bids)) is not None:
        # Give identical agents exactly the same charge, or rounding errors would let their bids drift apart.
        first: dict[tuple[int, int], float] = {}
        for agent, (side, k) in market.seats.items():
            charges[agent] = first.setdefault((side, int(pools[side, k])), charges[agent])
    return RegularisedRound(chances[0], charges)


def sample_regularised_outcome(
    market: AssignmentMarket,
    bids: Sequence[Sequence[int]],
    number: float,
    agent: str,
    regulariser: tuple[str, BetaSchedule],
) -> int:
    """Sample a round, then sample an assignment from that round's lottery. Return the agent's item or
    partner in that assignment.
    """
    position = number * len(bids)
    round_ = int(position)
    kind, betas = regulariser
    chances = solve_regularised_round(market, tuple(bids[round_]), kind, betas.at(round_)).chances
    column = sample_assignment(chances, position - round_)
    side, k = market.seats[agent]
    return market.to_outcome_index(agent, column[k] if side == 0 else column.index(k))


class RegularisedMenu(SmoothVotingMenu):
    """The lotteries that an agent could have obtained in the given rounds by bidding differently, while
    the other agents keep their bids.

    Args:
        bids: for each round, the bids of all agents by ascending id.
        beta: the weight of the regulariser, for all these rounds or for each.
    """

    highest: ClassVar[float] = 1e3
    halvings: ClassVar[int] = 14

    def __init__(
        self,
        market: AssignmentMarket,
        agent: str,
        bids: Sequence[Sequence[int]],
        kind: str,
        beta: float | Vector,
    ) -> None:
        self._position = market.seats[agent]
        self._kind = kind
        self._beta = float(np.min(beta))
        self._beta_factors = np.reshape(beta, -1) / self._beta
        side, k = self._position
        others = []
        for round_bids in bids:
            row_weights, column_weights = (
                weights / WEIGHT_SCALE for weights in market.bid_weighted_utilities(round_bids)
            )
            (row_weights if side == 0 else column_weights.T)[k] = 0.0
            others.append(row_weights + column_weights)
        self._others = np.array(others)
        self._rest = self._solve(self._others)[1]

    def _solve(self, weights: Matrix) -> tuple[Matrix, Vector]:
        """Return each round's lottery and optimal value.

        The solver takes one beta for a batch. Dividing a round's whole objective by a factor gives it that
        beta, and leaves its lottery unchanged.
        """
        scaled = weights / self._beta_factors[:, None, None]
        chances, values = solve_regularised_assignments(scaled, self._kind, self._beta)
        return chances, values * self._beta_factors

    def __len__(self) -> int:
        """Return the number of rounds."""
        return len(self._others)

    def lotteries_and_charges(self, row: Vector, bid: float) -> tuple[Matrix, Vector]:
        """Return the agent's lottery and charge in each round, if it reports the utilities ``row`` and bids
        ``bid``. The first axis of both arrays is the round.
        """
        side, k = self._position
        weights = self._others.copy()
        index = (slice(None), k) if side == 0 else (slice(None), slice(None), k)
        weights[index] += bid * row
        chances, values = self._solve(weights)
        lottery: Matrix = chances[index]
        return lottery, self._rest - values + bid * (lottery @ row)
