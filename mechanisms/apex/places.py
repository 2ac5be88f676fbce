"""The APEX protocol for item allocation and matching. Each agent broadcasts its preferences, bids in every
round, and then bounds what it could have gained by deviating.
"""

from __future__ import annotations

import json
import math
import random
from typing import TYPE_CHECKING

from vicinal.mechanisms.apex._scaling import is_revised, rescale, token_unit
from vicinal.mechanisms.apex.agent import ApexResult, deciding, rounds_of
from vicinal.mechanisms.apex.bidding import BiddingRules, TokenBudget, bidder
from vicinal.mechanisms.apex.market import market_of
from vicinal.mechanisms.apex.regularised import SAMPLE
from vicinal.mechanisms.apex.schema import typed_input, typed_rules
from vicinal.mechanisms.apex.seats import AssignmentBidder, PreferenceReporter, RegularisedBidder
from vicinal.mechanisms.apex.units import UNIT, chance, normalised
from vicinal.mechanisms.apex.waves import Schedule, waves

if TYPE_CHECKING:
    from collections.abc import Generator

    from vicinal.mechanisms.apex.agent import ApexSnapshot
    from vicinal.mechanisms.apex.market import AssignmentMarket, Wish
    from vicinal.mechanisms.apex.schema import ApexInput, ApexRules
    from vicinal.mechanisms.apex.strategies import ApexStrategy
    from vicinal.mechanisms.apex.waves import Alarm, Snapshot, WaveTotals
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.part import AgentConfig

    Exchanged = tuple[tuple[Wish, ...], bytes, Alarm | None]  # all preferences, their hash, and any alarm

# Agents adjust their bids in ever smaller steps. After the results of t rounds, the step size is its initial
# value divided by (1 + t/HALF)^POWER.
HALF, POWER = 30.0, 0.7
# The maximum number of prices that an agent stores to bound its gain from deviating. If a run has more, the
# agent stores the prices of a sample of the rounds.
KEPT = 2_000_000


def terms_of(rules: ApexRules, *, two_sided: bool) -> BiddingRules:
    """Derive the bidding parameters from the public rules.

    A matching starts with low bids. At high, equal bids no agent is pivotal, so charges would be 0 and bids
    would only rise.
    """
    unit, rules = token_unit(rules), rescale(rules)
    budget, cap = rules["budget"], rules["cap"]
    start = min(rules.get("start") or (0.5 if two_sided else 2.0) * budget, cap)
    damped = is_revised(rules) and "eta" not in rules and rules["rule"] in ("pace", "hold", "rem", "mult")
    return BiddingRules(
        rounds_of(rules), budget, cap, start, rules.get("eta"), HALF, POWER, rules["lag"], unit, damped
    )


def sides_of(own: ApexInput) -> tuple[tuple[str, ...], ...] | None:
    """Return the ids on the two sides of a matching, which are public; None for item allocation."""
    return tuple(map(tuple, own["sides"])) if "sides" in own else None


def public(rules: ApexRules, own: ApexInput) -> str:
    """Serialise the parameters that all agents must share. Agents hash this text to detect disagreement."""
    shared = [rescale(rules), own.get("sides", own.get("capacities")), *own.get("forbidden", {}).items()]
    return json.dumps(shared, sort_keys=True)


def _market_for(rules: ApexRules, own: ApexInput, wishes: tuple[Wish, ...]) -> AssignmentMarket:
    """Build the assignment problem from all agents' preferences (``wishes``).

    ``own`` may be any agent's input, because only its public entries are read.
    """
    capacities = tuple(own["capacities"]) if "capacities" in own else None
    forbidden = tuple((i, k) for i, indices in own.get("forbidden", {}).items() for k in indices)
    return market_of(wishes, sides_of(own), capacities, is_revised(rules), forbidden)


def wish_of(agent: str, own: ApexInput) -> Wish:
    """Return the normalised preferences that an agent broadcasts."""
    sides, scores = sides_of(own), list(own["scores"])
    if sides is None:
        return agent, 0, normalised(scores)
    # By default, staying unmatched is as good as the least liked partner.
    return agent, int(agent in sides[1]), normalised([*scores, own.get("alone", min(scores))])


def regulariser_of(rules: ApexRules) -> tuple[str, float] | None:
    """Return the regulariser's kind and weight, or None if there is no regulariser."""
    return (rules["regulariser"], rescale(rules)["beta"]) if "regulariser" in rules else None


def certified(rules: ApexRules, size: int) -> list[int]:
    """Return the rounds used to bound an agent's gain from deviating. Short runs use all rounds, and long
    runs use a sample that is the same at every agent.

    The sample is random instead of evenly spaced, because assignments may be periodic.
    """
    rounds = rounds_of(rules)
    most = SAMPLE if "regulariser" in rules else max(100, KEPT // size)
    if rounds <= most:
        return list(range(rounds))
    return sorted(random.Random(f"{rules['draw']} {rounds}").sample(range(rounds), most))


class AssignmentDecision:
    """The APEX protocol steps (``agent.Decision``) for items and partners."""

    def __init__(self, part: AgentConfig, strategy: ApexStrategy | None = None) -> None:
        self.part = part
        self._rules, self._private = typed_rules(part.rules), typed_input(part.private)
        agent, side, true = wish_of(part.agent, self._private)
        self._true = true
        self._wish = (agent, side, true if strategy is None else strategy.report(true))
        self._bend = () if strategy is None else (strategy.price,)
        self._sides = sides_of(self._private)

    def set_up(self, tree: ConvergecastResult) -> Generator[Say, Heard, Exchanged]:
        """Exchange the preferences of all agents. Return the preferences, their hash, and an alarm if
        tampering was detected.
        """
        width = max(map(len, self._sides)) + 1 if self._sides is not None else len(self._true)
        schedule, player = Schedule(1, 1, tree.depth, last=False), PreferenceReporter(self._wish, width)
        said = public(self._rules, self._private)
        summed = yield from waves(self.part.agent, tree, schedule, said, player, {}, kind="apex-wishes")
        return summed.totals[0], summed.mark, summed.alarm

    def run_bidding(
        self, tree: ConvergecastResult, known: Exchanged, resume: Snapshot | None
    ) -> Generator[Say, Heard, WaveTotals]:
        """Run all bidding rounds."""
        rules, (wishes, mark, alarm) = self._rules, known
        sides = self._sides
        terms = self._terms = terms_of(rules, two_sided=sides is not None)
        self._market = _market_for(rules, self._private, wishes)
        true = self._market.utilities(self.part.agent)
        if self._wish[2] != self._true:  # a misreporting agent evaluates outcomes by its true utilities
            true = self._market.utilities_in_matrix_order(self.part.agent, self._true)
        self._worth = true / UNIT
        purse = TokenBudget(terms, bidder(rules["rule"]), lambda bid: bid, lambda tokens: tokens, *self._bend)
        self._kept = certified(rules, self._market.size)
        seat = self.part.agent, self._market, self._worth, purse, terms.cap, self._kept
        self._regulariser = regulariser_of(rules)
        self._seat = (
            RegularisedBidder(*seat, self._regulariser) if self._regulariser else AssignmentBidder(*seat)
        )
        facts = {"N": float(tree.agents), "diameter": float(tree.diameter)}
        schedule = Schedule(terms.rounds, terms.lag, tree.depth, terms.warm_up_rounds)
        return waves(self.part.agent, tree, schedule, mark, self._seat, facts, resume, alarm)

    def build_result(self, tree: ConvergecastResult, known: Exchanged, summed: WaveTotals) -> ApexResult:
        """Compute the agent's mean lottery, its sampled outcome and the bounds on its gain from deviating."""
        terms, seat, purse = self._terms, self._seat, self._seat.purse
        had = math.fsum(purse.utilities[t] for t in self._kept)
        spent = math.fsum(purse.charges[t] for t in self._kept)
        # The agent's gain from deviating may be evaluated on only a sample of the rounds. In that evaluation,
        # the agent may spend the budget of the sampled rounds, or what it actually spent in them if that is
        # more.
        budget = max(terms.budget * len(self._kept), spent)
        found = seat.deviation_menu().bound_deviation_gain(self._worth, had, budget, terms.cap)
        return ApexResult(
            allocation=tuple(seat.mean_lottery()),
            drawn=seat.sample_outcome(chance(summed.mark, self._rules["draw"])),
            utility=math.fsum(purse.utilities) / terms.rounds,
            spent=terms.unit * purse.spent,
            budget=terms.unit * terms.budget * terms.rounds,
            regret=found.regret,
            bound=found.bound,
            best=terms.unit * found.bid,
            certified=len(self._kept),
            bids=tuple(purse.bids),
            beta=terms.unit * self._regulariser[1] if self._regulariser else 0.0,
            mark=summed.mark.hex(),
            alarm=summed.alarm,
            agents=tree.agents,
            diameter=tree.diameter,
            play_rounds=terms.rounds,
            satisfied=summed.alarm is None,
        )


def placing(
    part: AgentConfig, resume: ApexSnapshot[Exchanged] | None = None, strategy: ApexStrategy | None = None
) -> Generator[Say, Heard, ApexResult]:
    """Return one agent's protocol for all bidding rounds of an item allocation or matching.

    Raises:
        ValueError: if the bidding rule is invalid.
    """
    return deciding(AssignmentDecision(part, strategy), resume)
