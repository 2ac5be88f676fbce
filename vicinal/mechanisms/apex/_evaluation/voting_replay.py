"""Replay a vote from all bids and utilities, to verify the agents' results."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal.mechanisms.apex._protocol.agent import sample_lottery
from vicinal.mechanisms.apex._protocol.batch_certificates import certify_voters
from vicinal.mechanisms.apex._protocol.beta_schedule import BetaSchedule
from vicinal.mechanisms.apex._protocol.fixed_point import (
    UNIT,
    extend_running_hash,
    start_running_hash,
)
from vicinal.mechanisms.apex._protocol.schema import list_candidates
from vicinal.mechanisms.apex._protocol.token_scaling import (
    budget_share,
    rescale_token_amounts,
)
from vicinal.mechanisms.apex._protocol.voting import (
    candidate_utilities,
    derive_voting_parameters,
    include_excluded,
)
from vicinal.mechanisms.apex._protocol.voting_lottery import GainCertificate, VotingMenu

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.schema import ApexInput, ApexRules
    from vicinal.mechanisms.apex._protocol.strategies import ApexStrategy
    from vicinal.node.protocol.numbers import Matrix, Vector


class VotingReplay:
    """A replay of a finished vote.

    Args:
        rules: the public rules.
        private: each agent's private input.
        bids: each agent's bid in every round, in units of 1 / UNIT tokens.
    """

    def __init__(
        self,
        rules: ApexRules,
        private: Mapping[str, ApexInput],
        bids: Mapping[str, Sequence[int]],
    ) -> None:
        self.agents = sorted(private)
        self._index = {agent: k for k, agent in enumerate(self.agents)}
        self.terms, self.beta = derive_voting_parameters(rules, len(private))
        self._betas = BetaSchedule.from_rules(rules, self.beta).over(range(self.terms.rounds))
        self._rules, self.certified = rescale_token_amounts(rules), self.terms.rounds
        self._rows = np.array([candidate_utilities(private[i]) for i in self.agents], np.int64)
        self._bids = np.array([bids[i] for i in self.agents], np.int64)
        # This product is exact, because all values are integers below 2^63.
        totals = self._bids.T @ self._rows
        self._totals = totals
        # The lotteries do not rely on the agents' schedule of weights.
        growth = self._rules.get("final_beta", self.beta) / self.beta
        betas = self.beta * growth ** np.linspace(0.0, 1.0, self.terms.rounds)
        exponents = totals / float(UNIT) ** 2 / betas[:, None]
        weights = np.exp(exponents - exponents.max(axis=1, keepdims=True))
        self.lotteries: Matrix = weights / weights.sum(axis=1, keepdims=True)
        excluded = private[self.agents[0]].get("excluded", ())
        self._candidates = list_candidates(private[self.agents[0]])
        self._mean: Vector = np.array(include_excluded(self.lotteries.mean(axis=0).tolist(), excluded))

    @property
    def budget(self) -> float:
        """The mean budget for the whole run."""
        return self.terms.budget * self.terms.rounds

    def _budget_of(self, agent: str) -> float:
        return self.budget * budget_share(self._rules, agent)

    def mean_lottery(self, agent: str) -> Vector:
        """Return the mean lottery, which is the same for all voters."""
        return self._mean.copy()

    def sample_outcome(self, agent: str, number: float) -> int:
        """Sample the winning alternative, given a uniform random number in [0, 1)."""
        return sample_lottery(self.mean_lottery(agent).tolist(), number)

    def mean_utility(self, agent: str) -> float:
        """Return an agent's mean utility per round."""
        return self.realised_utility(agent) / self.terms.rounds

    def identical_groups(self) -> list[list[str]]:
        """Return an empty list. All voters share one lottery, so equal treatment needs no check."""
        return []

    def deviation_payoff(self, agent: str, strategy: ApexStrategy) -> float:
        """Return a voter's true utility per round if it misreports according to ``strategy``.

        The voter makes the best affordable constant bid for the utilities that it reports.
        """
        menu, true = self.deviation_menu(agent), self.utilities(agent)
        row = np.array(strategy.report(tuple(self._rows[self._index[agent]].tolist()))) / UNIT
        bid = strategy.price(menu.largest_affordable_bid(row, self._budget_of(agent)), 1)
        return menu.utility_of_report(row, bid, true, self._budget_of(agent))

    def optimal_welfare(self) -> float:
        """Return the largest sum of utilities of any alternative."""
        return float(self._rows.sum(axis=0).max()) / UNIT

    def expected_hash(self) -> str:
        """Return the hash of the rules and of every round's sum of bids. Every agent must report it."""
        running_hash = start_running_hash(json.dumps(self._rules, sort_keys=True))
        for t, total in enumerate(self._totals.tolist()):
            running_hash = extend_running_hash(running_hash, t, tuple(total))
        return running_hash.hex()

    def utilities(self, agent: str) -> Vector:
        """Return an agent's utility for each alternative, scaled to lie between 0 and 1."""
        utilities: Vector = self._rows[self._index[agent]] / UNIT
        return utilities

    def utilities_by_outcome(self, agent: str) -> dict[int, float]:
        """Return an agent's utility for each alternative that can win, by its index in a lottery."""
        return dict(zip(self._candidates, self.utilities(agent).tolist(), strict=True))

    def deviation_menu(self, agent: str) -> VotingMenu:
        """Return the lotteries that an agent could have obtained by bidding differently, while the other
        agents keep their bids.
        """
        k = self._index[agent]
        return VotingMenu(
            self._totals.astype(float),
            np.multiply.outer(self._bids[k], self._rows[k]).astype(float),
            self._betas,
        )

    def total_charge(self, agent: str) -> float:
        """Return the sum of an agent's charges."""
        k = self._index[agent]
        return float(
            self.deviation_menu(agent)
            .lotteries_and_charges(self.utilities(agent), self._bids[k] / UNIT)[1]
            .sum()
        )

    def realised_utility(self, agent: str) -> float:
        """Return an agent's total utility over all rounds."""
        return float((self.lotteries @ self.utilities(agent)).sum())

    def bound_deviation_gain(self, agent: str) -> GainCertificate:
        """Return the bounds on an agent's gain from deviating."""
        k, totals = [self._index[agent]], self._totals.astype(float)
        bids = self._bids[k].astype(float)
        rows = self._rows[k].astype(float)
        return next(
            certify_voters(
                totals,
                bids,
                rows,
                rows,
                [self.realised_utility(agent)],
                replace(self.terms, budget=self.terms.budget * budget_share(self._rules, agent)),
                self._betas,
            )
        )

    def best_misreport_gain(self, agent: str, tries: int, seed: int) -> float:
        """Try ``tries`` false reports of a voter's utilities, and return its largest gain per round. With
        each report the voter makes the highest bid that it can afford.

        The first reports make each alternative the only good one, or the only bad one. The rest add noise of
        various sizes to the true utilities.
        """
        menu = self.deviation_menu(agent)
        true = self.utilities(agent)
        realised_utility = self.realised_utility(agent)
        rng, identity = np.random.default_rng([seed, self._index[agent]]), np.eye(len(true))
        rows = [*identity, *(1.0 - identity)]
        while len(rows) < tries:
            rows.append(true + rng.normal(size=len(true)) * rng.choice((0.01, 0.1, 0.5, 2.0)))
        best = -np.inf
        for row in rows[:tries]:
            if (span := float(np.ptp(row))) > 0.0:
                row = (row - row.min()) / span
                lottery, _ = menu.lotteries_and_charges(
                    row, menu.largest_affordable_bid(row, self._budget_of(agent))
                )
                best = max(best, float((lottery @ true).sum()) - realised_utility)
        return best / self.terms.rounds
