"""The APEX voting protocol. In every round, each voter bids and computes a lottery from the sum of all bids.
At the end it bounds what it could have gained by deviating.
"""

import json
import math
from collections.abc import Callable, Generator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.mechanisms.apex._protocol import voting_lottery
from vicinal.mechanisms.apex._protocol.agent import (
    ApexResult,
    count_bidding_rounds,
    run_apex_agent,
    sample_lottery,
)
from vicinal.mechanisms.apex._protocol.batch_certificates import certify_voters
from vicinal.mechanisms.apex._protocol.beta_schedule import BetaSchedule
from vicinal.mechanisms.apex._protocol.bidding import BiddingParameters, TokenBudget, create_bidder
from vicinal.mechanisms.apex._protocol.fixed_point import (
    MAX_WEIGHTED_SUM,
    UNIT,
    normalise_scores,
    shared_random_number,
)
from vicinal.mechanisms.apex._protocol.pipelined_aggregation import BiddingTimetable, aggregate_rounds
from vicinal.mechanisms.apex._protocol.schema import (
    list_candidates,
    list_counted_scores,
    typed_input,
    typed_rules,
)
from vicinal.mechanisms.apex._protocol.token_scaling import (
    budget_share,
    rescale_token_amounts,
    tokens_per_unit,
)
from vicinal.node.protocol.block import vectorised

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._protocol.agent import ApexSnapshot
    from vicinal.mechanisms.apex._protocol.fixed_point import FixedPointRow
    from vicinal.mechanisms.apex._protocol.pipelined_aggregation import AggregationSnapshot, WaveTotals
    from vicinal.mechanisms.apex._protocol.schema import ApexInput, ApexRules
    from vicinal.mechanisms.apex._protocol.strategies import ApexStrategy
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.agent_config import AgentConfig

# Voters adjust their bids in ever smaller steps. After the results of t rounds, the step size is its initial
# value divided by (1 + t / STEP_DECAY_ROUNDS)^STEP_DECAY_POWER.
STEP_DECAY_ROUNDS = 50.0
# The exponent of that decay.
STEP_DECAY_POWER = 0.5
# By default, a vote with at most this many voters runs one bidding round at a time.
MAX_VOTERS_WITHOUT_LAG = 100
# A larger vote overlaps this many rounds to hide latency, because its spanning tree is deeper and each hop is
# slower.
DEFAULT_LAG = 20


def derive_voting_parameters(
    rules: ApexRules, agents: int, voter: str | None = None
) -> tuple[BiddingParameters, float]:
    """Return the bidding parameters for a vote of this size, and beta, the weight of the entropy regulariser
    that smooths the lottery in the first round. Without a ``voter``, the parameters are for the mean budget.
    """
    unit, rules = tokens_per_unit(rules), rescale_token_amounts(rules)
    budget = rules["budget"]
    # Limit the bids so that their sum fits in 63 bits.
    cap = min(rules["cap"], float(MAX_WEIGHTED_SUM // (agents * UNIT * UNIT)))
    beta = rules.get("beta") or min(25.0, max(1.0, agents / 4.0)) * budget
    # Choose a first bid that costs about one round's budget. A bid costs roughly bid^2 * variance / (2 beta),
    # where the variance is that of the voter's utility and beta is the weight of the entropy regulariser.
    own_budget = budget * budget_share(rules, voter)
    start = 4.0 * math.sqrt(beta * own_budget)
    eta = rules.get("eta")
    if rules["rule"] == "steady":
        # This first bid cannot cost more than the budget. Bids then never fall below it, so no voter runs
        # out of tokens. A group's charges react to its bids in proportion to its size / beta, which limits
        # the step that does not overshoot.
        start = voting_lottery.largest_safe_bid(own_budget, beta)
        lowest_beta = min(beta, rules.get("final_beta", beta))
        eta = eta or min(0.5, 2.0 * lowest_beta / (lowest_beta + agents * budget))
    start = min(rules.get("start") or start, cap)
    lag = rules.get("lag") or (1 if agents <= MAX_VOTERS_WITHOUT_LAG else DEFAULT_LAG)
    return BiddingParameters(
        count_bidding_rounds(rules),
        own_budget,
        cap,
        start,
        eta,
        STEP_DECAY_ROUNDS,
        STEP_DECAY_POWER,
        lag,
        unit,
    ), beta


def candidate_utilities(private_input: ApexInput) -> FixedPointRow:
    """Return a voter's utilities for the alternatives that can win. Bids and lotteries cover only these."""
    row = normalise_scores(list_counted_scores(private_input))
    return tuple(row[k] for k in list_candidates(private_input))


def include_excluded(lottery: Sequence[float], excluded: Sequence[int]) -> list[float]:
    """Extend a lottery to all alternatives, with the chance 0 at the ascending indices ``excluded``."""
    chances = list(lottery)
    for k in excluded:
        chances.insert(k, 0.0)
    return chances


class Voter:
    """One voter's role in the bidding rounds of a vote. It implements ``WaveParticipant``.

    Args:
        row, true: the reported and the true utilities.
        excluded: the indices of the alternatives that these rows leave out.
    """

    def __init__(
        self,
        row: FixedPointRow,
        true: FixedPointRow,
        betas: BetaSchedule,
        purse: TokenBudget,
        cap: float,
        excluded: Sequence[int] = (),
    ) -> None:
        self._excluded = excluded
        self._row = row
        self._true = [u / UNIT for u in true]
        self._betas = betas
        self.purse = purse
        self._max_contribution = math.ceil(cap * UNIT) * UNIT

    def next_contribution(self) -> FixedPointRow:
        """Return this voter's contribution to the next round: its reported utilities times its bid."""
        return self._weight_utilities(self.purse.next_bid())

    def _weight_utilities(self, bid: int) -> FixedPointRow:
        return tuple([bid * u for u in self._row])

    def merge_partials(self, parts: Sequence[FixedPointRow]) -> FixedPointRow:
        """Add the bid-weighted utilities of this voter and of its subtrees, for each alternative."""
        return tuple(map(sum, zip(*parts, strict=True)))

    def finalise_total(self, part: FixedPointRow) -> FixedPointRow:
        """Return the root's partial sum as the round's total. It already covers all voters, so it needs no
        further processing.
        """
        return part

    def process_total(self, total: FixedPointRow) -> Mapping[str, float]:
        """Compute a round's lottery, and record this voter's charge."""
        t = len(self.purse.charges)
        beta = self._betas.at(t)
        lottery = voting_lottery.compute_lottery(total, beta)
        cost = voting_lottery.compute_vcg_charge(
            total, self._weight_utilities(self.purse.bids[t]), beta, lottery
        )
        self.purse.record_charge(cost, math.fsum(u * x for u, x in zip(self._true, lottery, strict=True)))
        measurements = {f"chance.{k}": x for k, x in enumerate(include_excluded(lottery, self._excluded))}
        unit = self.purse.unit
        measurements |= self._betas.measurements(t, unit)
        return {**measurements, "bid": unit * self.purse.bids[t] / UNIT, "charge": unit * cost}

    def is_valid_partial(self, part: object, agents: int) -> bool:
        """Return whether ``part`` is a possible sum of bids from a subtree of ``agents`` voters. It must have
        one integer per alternative, within the range that those bids can reach.
        """
        if type(part) is not tuple or len(part) != len(self._row):
            return False
        max_sum = agents * self._max_contribution
        return all(type(s) is int and 0 <= s <= max_sum for s in part)

    is_valid_total = is_valid_partial


class VotingSteps:
    """The APEX protocol steps (``agent.ApexSteps``) for voting."""

    def __init__(self, config: AgentConfig, strategy: ApexStrategy | None = None) -> None:
        self.config = config
        self._true = candidate_utilities(typed_input(config.private))
        self._excluded = typed_input(config.private).get("excluded", ())
        self._row = self._true if strategy is None else strategy.report(self._true)
        self._bid_deviation = () if strategy is None else (strategy.price,)

    def set_up(self, tree: ConvergecastResult) -> Generator[Say, Heard]:
        """Do nothing: voters need only each round's sum of bids, so they exchange no data beforehand."""
        return
        yield

    def run_bidding(
        self, tree: ConvergecastResult, known: None, resume: AggregationSnapshot | None
    ) -> Generator[Say, Heard, WaveTotals]:
        """Run all bidding rounds."""
        rules = typed_rules(self.config.rules)
        parameters, beta = derive_voting_parameters(rules, tree.agents, self.config.agent)
        self._parameters = parameters
        self._betas = BetaSchedule.from_rules(rules, beta)
        # A bid costs most at the lowest weight, so that weight bounds the charges of all rounds.
        self._token_budget = create_token_budget(
            rules["rule"], parameters, min(beta, self._betas.last), *self._bid_deviation
        )
        voter = Voter(self._row, self._true, self._betas, self._token_budget, parameters.cap, self._excluded)
        constants = initial_measurements(tree, parameters.unit * beta)
        timetable = BiddingTimetable(parameters.rounds, parameters.lag, tree.depth, parameters.warm_up_rounds)
        public_parameters = json.dumps(rescale_token_amounts(rules), sort_keys=True)
        return aggregate_rounds(
            self.config.agent, tree, timetable, public_parameters, voter, constants, resume, is_packed=True
        )

    def build_result(self, tree: ConvergecastResult, known: None, summed: WaveTotals) -> ApexResult:
        """Compute the mean lottery, the sampled winner and the bounds on this voter's gain from deviating."""
        rules, token_budget = typed_rules(self.config.rules), self._token_budget
        build = make_result_builder(rules, tree, summed, self._excluded, self.config.agent)
        realised_utility = math.fsum(token_budget.utilities)
        betas = self._betas.over(range(self._parameters.rounds))
        totals: Any = np.fromiter(summed.totals, np.dtype((float, (len(self._row),))), len(summed.totals))
        bids, reported, true = (np.array([x], float) for x in (token_budget.bids, self._row, self._true))
        (certificate,) = certify_voters(
            totals, bids, reported, true, [realised_utility], self._parameters, betas
        )
        return build(token_budget.bids, realised_utility, token_budget.spent, certificate)


def create_token_budget(
    rule: str, parameters: BiddingParameters, beta: float, *alter_bid: Callable[[float, int], float]
) -> TokenBudget:
    """Create a voter's token budget with the named bidding rule."""
    return TokenBudget(
        parameters,
        create_bidder(rule),
        lambda bid: voting_lottery.charge_upper_bound(bid, beta),
        lambda tokens: voting_lottery.largest_safe_bid(tokens, beta),
        *alter_bid,
    )


def initial_measurements(tree: ConvergecastResult, beta: float) -> dict[str, float]:
    """Return the constants that a voter records before its first bid."""
    return {"N": float(tree.agents), "diameter": float(tree.diameter), "beta": beta}


def make_result_builder(
    rules: ApexRules,
    tree: ConvergecastResult,
    wave_totals: WaveTotals,
    excluded: Sequence[int],
    voter: str | None = None,
) -> Callable[[Sequence[int], float, float, voting_lottery.GainCertificate], ApexResult]:
    """Compute the outcome that all voters share. Return a function that builds one voter's result from its
    bids, total utility, total charge and certificate. If budgets differ, it serves only ``voter``.
    """
    parameters, beta = derive_voting_parameters(rules, tree.agents, voter)
    betas = BetaSchedule.from_rules(rules, beta)
    lotteries = np.empty((len(wave_totals.totals[0]), len(wave_totals.totals)))
    for t, total in enumerate(wave_totals.totals):
        lotteries[:, t] = voting_lottery.compute_lottery(total, betas.at(t))
    mean = tuple(
        include_excluded([math.fsum(column.tolist()) / len(column) for column in lotteries], excluded)
    )
    winner = sample_lottery(mean, shared_random_number(wave_totals.mark, rules["draw"]))
    budget = parameters.budget * parameters.rounds

    def build(
        bids: Sequence[int],
        realised_utility: float,
        spent: float,
        certificate: voting_lottery.GainCertificate,
    ) -> ApexResult:
        return ApexResult(
            allocation=mean,
            drawn=winner,
            utility=realised_utility / parameters.rounds,
            spent=parameters.unit * spent,
            budget=parameters.unit * budget,
            regret=certificate.regret,
            bound=certificate.bound,
            best=parameters.unit * certificate.bid,
            certified=parameters.rounds,
            bids=tuple(bids),
            beta=parameters.unit * beta,
            mark=wave_totals.mark.hex(),
            alarm=wave_totals.alarm,
            agents=tree.agents,
            diameter=tree.diameter,
            play_rounds=parameters.rounds,
            satisfied=wave_totals.alarm is None,
        )

    return build


@vectorised("vicinal.mechanisms.apex._protocol.vectorised_voting")
def voting(
    config: AgentConfig, resume: ApexSnapshot[None] | None = None, strategy: ApexStrategy | None = None
) -> Generator[Say, Heard, ApexResult]:
    """Return one voter's protocol for all bidding rounds of a vote.

    Raises:
        ValueError: if the bidding rule is invalid or a sum could overflow.
    """
    return run_apex_agent(VotingSteps(config, strategy), resume)
