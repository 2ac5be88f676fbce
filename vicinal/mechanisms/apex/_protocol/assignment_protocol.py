"""The APEX protocol for item allocation and matching. Each agent broadcasts its preferences, bids in every
round, and then bounds what it could have gained by deviating.
"""

import json
import math
import random
from collections.abc import Generator
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.apex._protocol.agent import ApexResult, count_bidding_rounds, run_apex_agent
from vicinal.mechanisms.apex._protocol.assignment_bidders import (
    AssignmentBidder,
    PreferenceReporter,
    RegularisedBidder,
)
from vicinal.mechanisms.apex._protocol.beta_schedule import BetaSchedule
from vicinal.mechanisms.apex._protocol.bidding import BiddingParameters, TokenBudget, create_bidder
from vicinal.mechanisms.apex._protocol.fixed_point import UNIT, normalise_scores, shared_random_number
from vicinal.mechanisms.apex._protocol.market import get_cached_market
from vicinal.mechanisms.apex._protocol.pipelined_aggregation import BiddingTimetable, aggregate_rounds
from vicinal.mechanisms.apex._protocol.regularised import CERTIFICATE_SAMPLE_ROUNDS
from vicinal.mechanisms.apex._protocol.schema import (
    PUBLIC_INPUT_KEYS,
    list_counted_scores,
    typed_input,
    typed_rules,
)
from vicinal.mechanisms.apex._protocol.shared_results import reuse_last_result
from vicinal.mechanisms.apex._protocol.token_scaling import (
    budget_share,
    rescale_token_amounts,
    tokens_per_unit,
)
from vicinal.node.protocol.block import vectorised

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.agent import ApexSnapshot
    from vicinal.mechanisms.apex._protocol.market import AgentPreferences, AssignmentMarket
    from vicinal.mechanisms.apex._protocol.pipelined_aggregation import AggregationSnapshot, Alarm, WaveTotals
    from vicinal.mechanisms.apex._protocol.schema import ApexInput, ApexRules
    from vicinal.mechanisms.apex._protocol.strategies import ApexStrategy
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.agent_config import AgentConfig

    Exchanged = tuple[
        tuple[AgentPreferences, ...], bytes, Alarm | None
    ]  # all preferences, their hash, and any alarm

# Agents adjust their bids in ever smaller steps. After the results of t rounds, the step size is its initial
# value divided by (1 + t / STEP_DECAY_ROUNDS)^STEP_DECAY_POWER.
STEP_DECAY_ROUNDS = 30.0
# The exponent of that decay.
STEP_DECAY_POWER = 0.7
# The maximum number of prices that an agent stores to bound its gain from deviating. If a run has more, the
# agent stores the prices of a sample of the rounds.
MAX_STORED_PRICES = 2_000_000


def derive_bidding_parameters(
    rules: ApexRules, *, two_sided: bool, agent: str | None = None
) -> BiddingParameters:
    """Derive the bidding parameters from the public rules, for an ``agent`` or else for the mean budget.

    A matching starts with low bids. At high, equal bids no agent is pivotal, so charges would be 0 and bids
    would only rise.
    """
    unit, rules = tokens_per_unit(rules), rescale_token_amounts(rules)
    budget = rules["budget"] * budget_share(rules, agent)
    cap = rules["cap"]
    start = min(rules.get("start") or (0.5 if two_sided else 2.0) * budget, cap)
    damped = "eta" not in rules and rules["rule"] in ("pace", "hold", "rem", "mult")
    return BiddingParameters(
        count_bidding_rounds(rules),
        budget,
        cap,
        start,
        rules.get("eta"),
        STEP_DECAY_ROUNDS,
        STEP_DECAY_POWER,
        rules["lag"],
        unit,
        damped,
    )


def matching_sides(private: ApexInput) -> tuple[tuple[str, ...], ...] | None:
    """Return the ids on the two sides of a matching, which are public; None for item allocation."""
    return tuple(map(tuple, private["sides"])) if "sides" in private else None


def serialise_public_parameters(rules: ApexRules, private: ApexInput) -> str:
    """Serialise the parameters that all agents must share. Agents hash this text to detect disagreement.

    The hash also seeds the draw. So it leaves out ``agent_order``, which must matter only in a tie.
    """
    hashed = {key: value for key, value in rescale_token_amounts(rules).items() if key != "agent_order"}
    public = {key: value for key, value in private.items() if key in PUBLIC_INPUT_KEYS}
    return _serialise(json.dumps(hashed, sort_keys=True), public)


@reuse_last_result
def _serialise(rules: str, public: dict[str, Any]) -> str:
    shared = [
        json.loads(rules),
        public.get("sides", public.get("capacities")),
        *public.get("forbidden", {}).items(),
        *([key, value] for key, value in public.items() if key in ("complete", "excluded")),
    ]
    return json.dumps(shared, sort_keys=True)


def build_market(
    rules: ApexRules, private_input: ApexInput, preferences: tuple[AgentPreferences, ...]
) -> AssignmentMarket:
    """Build the assignment problem from all agents' preferences.

    ``private_input`` may be any agent's input, because only its public entries are read.
    """
    capacities = tuple(private_input["capacities"]) if "capacities" in private_input else None
    forbidden = tuple((i, k) for i, indices in private_input.get("forbidden", {}).items() for k in indices)
    return get_cached_market(
        preferences,
        matching_sides(private_input),
        capacities,
        forbidden,
        private_input.get("complete", False),
        "regulariser" in rules,
        tuple(rules["agent_order"]) if "agent_order" in rules else None,
    )


def normalised_preferences(agent: str, private: ApexInput) -> AgentPreferences:
    """Return the normalised preferences that an agent broadcasts."""
    sides, scores = matching_sides(private), list_counted_scores(private)
    if sides is None:
        return agent, 0, normalise_scores(scores)
    # By default, staying unmatched is as good as the least liked partner.
    return agent, int(agent in sides[1]), normalise_scores([*scores, private.get("alone", min(scores))])


def regulariser_settings(rules: ApexRules) -> tuple[str, BetaSchedule] | None:
    """Return the regulariser's kind and weights, or None if there is no regulariser."""
    if "regulariser" not in rules:
        return None
    return rules["regulariser"], BetaSchedule.from_rules(rules, rescale_token_amounts(rules)["beta"])


def select_certificate_rounds(rules: ApexRules, size: int) -> list[int]:
    """Return the rounds used to bound an agent's gain from deviating. Short runs use all rounds, and long
    runs use a sample that is the same at every agent.

    The sample is random instead of evenly spaced, because assignments may be periodic.
    """
    rounds = count_bidding_rounds(rules)
    max_rounds = CERTIFICATE_SAMPLE_ROUNDS if "regulariser" in rules else max(100, MAX_STORED_PRICES // size)
    if rounds <= max_rounds:
        return list(range(rounds))
    return sorted(random.Random(f"{rules['draw']} {rounds}").sample(range(rounds), max_rounds))


class AssignmentSteps:
    """The APEX protocol steps (``agent.ApexSteps``) for items and partners."""

    def __init__(self, config: AgentConfig, strategy: ApexStrategy | None = None) -> None:
        self.config = config
        self._rules, self._private = typed_rules(config.rules), typed_input(config.private)
        agent, side, true = normalised_preferences(config.agent, self._private)
        self._true = true
        self._reported_preferences = (agent, side, true if strategy is None else strategy.report(true))
        self._bid_deviation = () if strategy is None else (strategy.price,)
        self._sides = matching_sides(self._private)

    def set_up(self, tree: ConvergecastResult) -> Generator[Say, Heard, Exchanged]:
        """Exchange the preferences of all agents. Return the preferences, their hash, and an alarm if
        tampering was detected.
        """
        width = max(map(len, self._sides)) + 1 if self._sides is not None else len(self._true)
        timetable = BiddingTimetable(1, 1, tree.depth, last=False)
        reporter = PreferenceReporter(self._reported_preferences, width)
        public_parameters = serialise_public_parameters(self._rules, self._private)
        wave_totals = yield from aggregate_rounds(
            self.config.agent, tree, timetable, public_parameters, reporter, {}, kind="apex-wishes"
        )
        return wave_totals.totals[0], wave_totals.mark, wave_totals.alarm

    def create_bidder(self, wishes: tuple[AgentPreferences, ...]) -> AssignmentBidder:
        """Return the agent's role in the bidding, given all agents' preferences."""
        rules = self._rules
        sides = self._sides
        parameters = self.terms = derive_bidding_parameters(
            rules, two_sided=sides is not None, agent=self.config.agent
        )
        self.market = build_market(rules, self._private, wishes)
        true = self.market.utilities(self.config.agent)
        if (
            self._reported_preferences[2] != self._true
        ):  # a misreporting agent evaluates outcomes by its true utilities
            true = self.market.utilities_in_matrix_order(self.config.agent, self._true)
        self._true_utilities = true / UNIT
        token_budget = TokenBudget(
            parameters,
            create_bidder(rules["rule"]),
            lambda bid: bid,
            lambda tokens: tokens,
            *self._bid_deviation,
        )
        self.kept = select_certificate_rounds(rules, self.market.size)
        arguments = (
            self.config.agent,
            self.market,
            self._true_utilities,
            token_budget,
            parameters.cap,
            self.kept,
        )
        self._regulariser = regulariser_settings(rules)
        self._bidder = (
            RegularisedBidder(*arguments, self._regulariser)
            if self._regulariser
            else AssignmentBidder(*arguments)
        )
        return self._bidder

    def run_bidding(
        self, tree: ConvergecastResult, known: Exchanged, resume: AggregationSnapshot | None
    ) -> Generator[Say, Heard, WaveTotals]:
        """Run all bidding rounds."""
        preferences, running_hash, alarm = known
        bidder, parameters = self.create_bidder(preferences), self.terms
        constants = {"N": float(tree.agents), "diameter": float(tree.diameter)}
        timetable = BiddingTimetable(parameters.rounds, parameters.lag, tree.depth, parameters.warm_up_rounds)
        return aggregate_rounds(
            self.config.agent, tree, timetable, running_hash, bidder, constants, resume, alarm
        )

    def build_result(self, tree: ConvergecastResult, known: Exchanged, summed: WaveTotals) -> ApexResult:
        """Compute the agent's mean lottery, its sampled outcome and the bounds on its gain from deviating."""
        parameters = self.terms
        bidder = self._bidder
        token_budget = self._bidder.purse
        realised_utility = math.fsum(token_budget.utilities[t] for t in self.kept)
        spent = math.fsum(token_budget.charges[t] for t in self.kept)
        # The agent's gain from deviating may be evaluated on only a sample of the rounds. In that evaluation,
        # the agent may spend the budget of the sampled rounds, or what it actually spent in them if that is
        # more.
        budget = max(parameters.budget * len(self.kept), spent)
        certificate = bidder.deviation_menu().bound_deviation_gain(
            self._true_utilities, realised_utility, budget, parameters.cap
        )
        return ApexResult(
            allocation=tuple(bidder.mean_lottery()),
            drawn=bidder.sample_outcome(shared_random_number(summed.mark, self._rules["draw"])),
            utility=math.fsum(token_budget.utilities) / parameters.rounds,
            spent=parameters.unit * token_budget.spent,
            budget=parameters.unit * parameters.budget * parameters.rounds,
            regret=certificate.regret,
            bound=certificate.bound,
            best=parameters.unit * certificate.bid,
            certified=len(self.kept),
            bids=tuple(token_budget.bids),
            beta=parameters.unit * self._regulariser[1].first if self._regulariser else 0.0,
            mark=summed.mark.hex(),
            alarm=summed.alarm,
            agents=tree.agents,
            diameter=tree.diameter,
            play_rounds=parameters.rounds,
            satisfied=summed.alarm is None,
        )


@vectorised("vicinal.mechanisms.apex._protocol.vectorised_assignment")
def placing(
    config: AgentConfig, resume: ApexSnapshot[Exchanged] | None = None, strategy: ApexStrategy | None = None
) -> Generator[Say, Heard, ApexResult]:
    """Return one agent's protocol for all bidding rounds of an item allocation or matching.

    Raises:
        ValueError: if the bidding rule is invalid.
    """
    return run_apex_agent(AssignmentSteps(config, strategy), resume)
