"""Replay an allocation or matching from all bids and preferences, to verify the agents' results."""

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.apex._evaluation.charge_conditions import (
    describe_wrong_regularised_round,
    describe_wrong_round,
)
from vicinal.mechanisms.apex._evaluation.competitive_equilibrium import distance_from_equilibrium, vcg_prices
from vicinal.mechanisms.apex._protocol.assignment_bidders import BiddingHistory
from vicinal.mechanisms.apex._protocol.assignment_menu import AssignmentMenu
from vicinal.mechanisms.apex._protocol.assignment_protocol import (
    build_market,
    derive_bidding_parameters,
    matching_sides,
    normalised_preferences,
    regulariser_settings,
    select_certificate_rounds,
    serialise_public_parameters,
)
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT, extend_running_hash, start_running_hash
from vicinal.mechanisms.apex._protocol.market import WEIGHT_SCALE
from vicinal.mechanisms.apex._protocol.optimal_assignment import solve_assignment
from vicinal.mechanisms.apex._protocol.regularised import (
    RegularisedMenu,
    sample_regularised_outcome,
    solve_regularised_round,
)
from vicinal.mechanisms.apex._protocol.token_scaling import budget_share

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.schema import ApexInput, ApexRules
    from vicinal.mechanisms.apex._protocol.strategies import ApexStrategy
    from vicinal.mechanisms.apex._protocol.voting_lottery import GainCertificate
    from vicinal.node.protocol.numbers import Matrix, Vector


class AssignmentReplay:
    """A replay of a finished allocation or matching.

    Args:
        rules: the public rules.
        private: each agent's private input.
        bids: each agent's bids, in units of 1 / UNIT tokens.
    """

    def __init__(
        self,
        rules: ApexRules,
        private: Mapping[str, ApexInput],
        bids: Mapping[str, Sequence[int]],
    ) -> None:
        self.agents = sorted(private)
        first = private[self.agents[0]]
        self._item_names = first.get("names") or [str(k + 1) for k in range(len(first["scores"]))]
        self._preferences = tuple(normalised_preferences(i, private[i]) for i in self.agents)
        self.two_sided = matching_sides(first) is not None
        self.terms = derive_bidding_parameters(rules, two_sided=self.two_sided)
        self._shares = [budget_share(rules, i) for i in self.agents]
        self._incomes = [self.terms.budget * share for share in self._shares]
        self.market = build_market(rules, first, self._preferences)
        self._initial_hash = extend_running_hash(
            start_running_hash(serialise_public_parameters(rules, first)), 0, self._preferences
        )
        self._bids = np.array([bids[i] for i in self.agents], np.int64)
        self._certificate_rounds = select_certificate_rounds(rules, self.market.size)
        self.certified, self.beta = len(self._certificate_rounds), 0.0
        self._bids_by_round = list(zip(*(bids[i] for i in self.agents), strict=True))
        self._replay_rounds(rules)

    def _replay_rounds(self, rules: ApexRules) -> None:
        self._history = history = BiddingHistory.of_all_agents(self.market, self._certificate_rounds)
        self._charges, self._utilities = np.empty((2, self.terms.rounds, len(self.agents)))
        for t, round_bids in enumerate(self._bids_by_round):
            if t == self.terms.rounds // 2:
                self._early_chances = history.chances.copy()
            self._charges[t], self._utilities[t] = history.add_round(round_bids)

    @property
    def budget(self) -> float:
        """The mean budget for the whole run."""
        return self.terms.budget * self.terms.rounds

    def expected_hash(self) -> str:
        """Return the hash of the rules, the preferences and all bids. Every agent must report this hash."""
        running_hash = self._initial_hash
        for t, round_bids in enumerate(self._bids_by_round):
            running_hash = extend_running_hash(running_hash, t, round_bids)
        return running_hash.hex()

    def utilities(self, agent: str) -> Vector:
        """Return an agent's utility for each partner or item, scaled to [0, 1], by matrix index."""
        return self.market.utilities(agent) / UNIT

    def utilities_by_outcome(self, agent: str) -> dict[int, float]:
        """Return an agent's utility for each open item or present partner, by its index in a lottery."""
        utilities = enumerate(self.utilities(agent).tolist())
        return {self.market.to_outcome_index(agent, k): utility for k, utility in utilities}

    def mean_lottery(self, agent: str) -> Vector:
        """Return an agent's mean chance of each item or partner."""
        return self._history.mean_lottery(agent)

    def mean_utility(self, agent: str) -> float:
        """Return an agent's mean utility per round."""
        return float(self._utilities[:, self.agents.index(agent)].mean())

    def sample_outcome(self, agent: str, number: float) -> int:
        """Sample an agent's item or partner, given a uniform random number in [0, 1)."""
        return self.market.to_outcome_index(
            agent, self.market.draw_matrix_index(self._bids_by_round, number, agent)
        )

    def identical_groups(self) -> list[list[str]]:
        """Return the groups of agents that have the same preferences and the same budget."""
        groups: dict[tuple[int, float], list[str]] = {}
        for number, group in enumerate(self.market.identical_groups()):
            for k in group:
                groups.setdefault((number, self._shares[k]), []).append(self.agents[k])
        return [group for group in groups.values() if len(group) > 1]

    def total_charge(self, agent: str) -> float:
        """Return the sum of an agent's charges."""
        return math.fsum(self._charges[:, self.agents.index(agent)])

    def describe_wrong_round(self, t: int) -> str | None:
        """Describe why a round's outcome or charges are wrong, by conditions that need no solver."""
        return describe_wrong_round(self.market, self._bids_by_round[t], self._charges[t], self._utilities[t])

    def deviation_menu(self, agent: str) -> AssignmentMenu:
        """Return the prices that an agent faced, for computing what it could have gained by deviating. Long
        runs keep the prices of only a sample of the rounds.
        """
        return AssignmentMenu(self._history.prices(agent))

    def realised_utility_and_budget(self, agent: str) -> tuple[float, float]:
        """Return an agent's total utility and token budget, as the baseline for its gain from deviating.

        Both cover only the rounds sampled to bound that gain.
        """
        k = self.agents.index(agent)
        utility = float(self._utilities[self._certificate_rounds, k].sum())
        return utility, self._certificate_budget(k)

    def _certificate_budget(self, k: int) -> float:
        """Return the k-th agent's income in the certified rounds, or its charges if they are higher."""
        rounds = self._certificate_rounds
        return max(self._incomes[k] * len(rounds), math.fsum(self._charges[rounds, k]))

    def bound_deviation_gain(self, agent: str) -> GainCertificate:
        """Return the bounds on an agent's gain from deviating."""
        return self.deviation_menu(agent).bound_deviation_gain(
            self.utilities(agent), *self.realised_utility_and_budget(agent), self.terms.cap
        )

    def best_misreport_gain(self, agent: str, tries: int, seed: int) -> float:
        """Try ``tries`` false reports of an agent's utilities, and return its largest gain per round. With
        each report the agent makes the highest bid that it can afford.
        """
        menu = self.deviation_menu(agent)
        true = self.utilities(agent)
        realised_utility, budget = self.realised_utility_and_budget(agent)
        rng, identity = np.random.default_rng([seed, self.agents.index(agent)]), np.eye(len(true))
        rows = [*identity, *(1.0 - identity)][: tries // 2]
        while len(rows) < tries:
            rows.append(true + rng.normal(size=len(true)) * rng.choice((0.001, 0.01, 0.1, 0.5)))
        best = -math.inf
        for row in rows:
            choices, cost = menu.best_choices_and_cost(row, menu.budget_shadow_price(row, budget))
            if cost <= budget:
                best = max(best, float(true[choices].sum()) - realised_utility)
        return best / len(self._certificate_rounds)

    def deviation_payoff(self, agent: str, strategy: ApexStrategy) -> float:
        """Return an agent's true utility per round if it misreports according to ``strategy``.

        The agent makes the best affordable bids for the utilities that it reports.
        """
        _, budget = self.realised_utility_and_budget(agent)
        row = np.array(strategy.report(tuple(self.market.utilities(agent).tolist()))) / UNIT
        return self.deviation_menu(agent).utility_of_report(
            row, strategy.price(1.0, 1), self.utilities(agent), budget
        )

    def optimal_welfare(self) -> float:
        """Return the largest possible sum of utilities."""
        weights, column = self.market.own + self.market.theirs, self.market.maximise_welfare()
        return float(weights[np.arange(len(column)), column].sum()) / UNIT

    def compare_with_equilibrium(self) -> dict[str, Any]:
        """Compare the second half of the run with a competitive equilibrium whose incomes are the budgets.

        The result is empty for a matching and with forbidden pairs, where prices are personal.

        Returns:
            The numbers ``delta``, ``price_scale``, ``support``, ``prices`` and ``late_allocation`` of
            ``judge.evaluate_run``.
        """
        if self.two_sided or self.market.allowed is not None:
            return {}
        n, half = self.market.size, self.terms.rounds // 2
        bids = np.zeros(n)
        bids[: len(self.agents)] = self._bids[:, half:].mean(axis=1) / UNIT
        utilities = self.market.own / UNIT
        chances = self.second_half_lotteries()
        agent_count = len(self.agents)
        weights, places = bids[:, None] * utilities, self.market.places
        prices = vcg_prices(weights, places) / self.terms.budget
        distance = distance_from_equilibrium(utilities[:agent_count], chances, prices, np.array(self._shares))
        units = np.round(weights * WEIGHT_SCALE).astype(np.int64)
        best = int(units[np.arange(n), solve_assignment(units, None, places).column].sum()) / WEIGHT_SCALE
        welfare_gap = (best - float((weights[:agent_count] * chances).sum())) / n
        return {
            "delta": distance.delta,
            "price_scale": distance.scale,
            "support": self.terms.unit * welfare_gap,
            "prices": self._name_prices(prices),
            "late_allocation": {
                i: self.market.lottery_in_outcome_order(i, chances[k]).tolist()
                for k, i in enumerate(self.agents)
            },
        }

    def _name_prices(self, prices: Vector) -> dict[str, float]:
        """Return item -> price, given that of each matrix index. The places of an item have equal prices."""
        items = (self.market.to_outcome_index(self.agents[0], k) for k in range(len(prices)))
        return {self._item_names[item]: price for item, price in zip(items, prices.tolist(), strict=True)}

    def second_half_lotteries(self) -> Matrix:
        """Return each agent's probability of each matrix index in the second half of the run."""
        return (self._history.chances - self._early_chances) / (self.terms.rounds - self.terms.rounds // 2)


class RegularisedReplay(AssignmentReplay):
    """A replay of a run with a regulariser, in which every round gives a lottery."""

    def _replay_rounds(self, rules: ApexRules) -> None:
        regulariser = regulariser_settings(rules)
        assert regulariser is not None
        self._kind, self._betas = regulariser
        self.beta = self._betas.first
        stated = np.geomspace(rules["beta"], rules.get("final_beta", rules["beta"]), self.terms.rounds)
        self._stated_betas = stated / self.terms.unit  # for tests that share no code with the agents
        count = len(self.agents)
        self._lotteries = np.empty((self.terms.rounds, count, self.market.size))
        self._charges = np.empty((self.terms.rounds, count))
        for t, round_bids in enumerate(self._bids_by_round):
            solution = solve_regularised_round(self.market, round_bids, self._kind, self._betas.at(t))
            for k, agent in enumerate(self.agents):
                self._lotteries[t, k] = solution.lottery(self.market, agent)
                self._charges[t, k] = solution.charges[agent]

    def mean_lottery(self, agent: str) -> Vector:
        """Return an agent's mean lottery over all rounds."""
        return self.market.lottery_in_outcome_order(
            agent, self._lotteries[:, self.agents.index(agent)].mean(axis=0)
        )

    def mean_utility(self, agent: str) -> float:
        """Return an agent's mean utility per round."""
        return float((self._lotteries[:, self.agents.index(agent)] @ self.utilities(agent)).mean())

    def sample_outcome(self, agent: str, number: float) -> int:
        """Sample an agent's item or partner, given a uniform random number in [0, 1)."""
        return sample_regularised_outcome(
            self.market, self._bids_by_round, number, agent, (self._kind, self._betas)
        )

    def describe_wrong_round(self, t: int) -> str | None:
        """Describe why a round's lotteries or charges are wrong, by conditions that need no solver."""
        bids, beta = self._bids_by_round[t], self._stated_betas[t]
        return describe_wrong_regularised_round(
            self.market, bids, self._kind, beta, self._charges[t], self._lotteries[t]
        )

    def deviation_menu(self, agent: str) -> RegularisedMenu:  # type: ignore[override]  # both have certificates
        """Return the lotteries that an agent could have obtained by bidding differently.

        They cover only the rounds sampled to bound its gain from deviating.
        """
        sampled_bids = self._bids[:, self._certificate_rounds].T.tolist()
        return RegularisedMenu(
            self.market, agent, sampled_bids, self._kind, self._betas.over(self._certificate_rounds)
        )

    def realised_utility_and_budget(self, agent: str) -> tuple[float, float]:
        """Return an agent's total utility and token budget, as the baseline for its gain from deviating.

        Both cover only the rounds sampled to bound that gain.
        """
        k = self.agents.index(agent)
        utility = float((self._lotteries[self._certificate_rounds, k] @ self.utilities(agent)).sum())
        return utility, self._certificate_budget(k)

    def deviation_payoff(self, agent: str, strategy: ApexStrategy) -> float:
        """Return an agent's true utility per round if it misreports according to ``strategy``.

        The agent makes the best affordable constant bid for the utilities that it reports.
        """
        menu, (_, budget) = self.deviation_menu(agent), self.realised_utility_and_budget(agent)
        row = np.array(strategy.report(tuple(self.market.utilities(agent).tolist()))) / UNIT
        bid = strategy.price(menu.largest_affordable_bid(row, budget), 1)
        return menu.utility_of_report(row, bid, self.utilities(agent), budget)

    def best_misreport_gain(self, agent: str, tries: int, seed: int) -> float:
        """Try ``tries`` false reports of an agent's utilities, and return its largest gain per round. With
        each report the agent makes the highest bid that it can afford.
        """
        menu = self.deviation_menu(agent)
        true = self.utilities(agent)
        realised_utility, budget = self.realised_utility_and_budget(agent)
        rng, best = np.random.default_rng([seed, self.agents.index(agent)]), -math.inf
        for _ in range(tries):
            row = np.clip(true + rng.normal(size=len(true)) * rng.choice((0.01, 0.1, 0.5)), 0.0, 1.0)
            lottery, _ = menu.lotteries_and_charges(row, menu.largest_affordable_bid(row, budget))
            best = max(best, float((lottery @ true).sum()) - realised_utility)
        return best / len(self._certificate_rounds)

    def second_half_lotteries(self) -> Matrix:
        """Return each agent's probability of each matrix index in the second half of the run."""
        lotteries: Matrix = self._lotteries[self.terms.rounds // 2 :].mean(axis=0)
        return lotteries


def replay_assignment(
    rules: ApexRules, private: Mapping[str, ApexInput], bids: Mapping[str, Sequence[int]]
) -> AssignmentReplay:
    """Replay a finished allocation or matching from its bids. Use the regulariser if the rules specify
    one.
    """
    return (RegularisedReplay if regulariser_settings(rules) else AssignmentReplay)(rules, private, bids)
