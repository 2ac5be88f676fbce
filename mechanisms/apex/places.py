"""What an agent plays that wants an item, or a partner: tell its wishes to all, bid for them, certify how it
fared."""

from __future__ import annotations

import json
import math
import random
from typing import TYPE_CHECKING, Any

from vicinal.mechanisms.apex._scaling import is_revised, rescale, token_unit
from vicinal.mechanisms.apex.agent import ApexResult, deciding, rounds_of
from vicinal.mechanisms.apex.bidding import BiddingRules, TokenBudget, bidder
from vicinal.mechanisms.apex.market import market_of
from vicinal.mechanisms.apex.regularised import SAMPLE
from vicinal.mechanisms.apex.seats import AssignmentBidder, PreferenceReporter, RegularisedBidder
from vicinal.mechanisms.apex.units import UNIT, chance, normalised
from vicinal.mechanisms.apex.waves import Schedule, waves

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

    from vicinal.mechanisms.apex.market import AssignmentMarket, Wish
    from vicinal.mechanisms.apex.strategies import ApexStrategy
    from vicinal.mechanisms.apex.waves import WaveTotals
    from vicinal.node.consensus.spanning_tree import ConvergecastResult
    from vicinal.node.protocol import Heard, Say
    from vicinal.node.protocol.part import AgentConfig

# The step after t charges is eta / (1 + t/HALF)^POWER.
HALF, POWER = 30.0, 0.7
# Prices that an agent keeps for its certificate at most; of longer runs it keeps those of some rounds.
KEPT = 2_000_000


def terms_of(rules: Mapping[str, Any], *, two_sided: bool) -> BiddingRules:
    """What follows from the public rules.

    With high equal bids nobody's wishes decide anything in a matching, so charges are 0 and bids only rise:
    it starts low.
    """
    unit, rules = token_unit(rules), rescale(rules)
    budget, cap = rules["budget"], rules["cap"]
    start = min(rules.get("start") or (0.5 if two_sided else 2.0) * budget, cap)
    damped = is_revised(rules) and "eta" not in rules and rules["rule"] in ("pace", "rem", "mult")
    return BiddingRules(
        rounds_of(rules), budget, cap, start, rules.get("eta"), HALF, POWER, rules["lag"], unit, damped
    )


def sides_of(own: Mapping[str, Any]) -> tuple[tuple[str, ...], ...] | None:
    """Who may be matched with whom, as every agent is told alike; None: agents share out items."""
    return tuple(map(tuple, own["sides"])) if "sides" in own else None


def public(rules: Mapping[str, Any], own: Mapping[str, Any]) -> str:
    """All that agents have to know alike: their first mark is made of it."""
    return json.dumps([rescale(rules), own.get("sides", own.get("capacities"))], sort_keys=True)


def _market_for(
    rules: Mapping[str, Any], own: Mapping[str, Any], wishes: tuple[Wish, ...]
) -> AssignmentMarket:
    """Return the market of these wishes. ``own`` may be any agent's: only its public entries are read."""
    capacities = tuple(own["capacities"]) if "capacities" in own else None
    return market_of(wishes, sides_of(own), capacities, is_revised(rules))


def wish_of(agent: str, own: Mapping[str, Any]) -> Wish:
    """What an agent tells all others."""
    sides, scores = sides_of(own), list(own["scores"])
    if sides is None:
        return agent, 0, normalised(scores)
    # Staying alone is as good as the least liked partner, unless the agent says otherwise.
    return agent, int(agent in sides[1]), normalised([*scores, own.get("alone", min(scores))])


def regulariser_of(rules: Mapping[str, Any]) -> tuple[str, float] | None:
    """Its kind and its weight; None without one."""
    return (rules["regulariser"], rescale(rules)["beta"]) if "regulariser" in rules else None


def certified(rules: Mapping[str, Any], size: int) -> list[int]:
    """The rounds that certificates are of: all, or so many that anybody would draw alike.

    At random and not evenly: assignments may repeat with a period.
    """
    rounds = rounds_of(rules)
    most = SAMPLE if "regulariser" in rules else max(100, KEPT // size)
    if rounds <= most:
        return list(range(rounds))
    return sorted(random.Random(f"{rules['draw']} {rounds}").sample(range(rounds), most))


class AssignmentDecision:
    """A ``decision.Decision`` about places."""

    def __init__(self, part: AgentConfig, strategy: ApexStrategy | None = None) -> None:
        self.part = part
        agent, side, true = wish_of(part.agent, part.private)
        self._true = true
        self._wish = (agent, side, true if strategy is None else strategy.report(true))
        self._bend = () if strategy is None else (strategy.price,)
        self._sides = sides_of(part.private)

    def set_up(self, tree: ConvergecastResult) -> Generator[Say, Heard, Any]:
        """Everybody's wishes, the hash of them, and who altered them, if anybody did."""
        width = max(map(len, self._sides)) + 1 if self._sides is not None else len(self._true)
        schedule, player = Schedule(1, 1, tree.depth, last=False), PreferenceReporter(self._wish, width)
        said = public(self.part.contract, self.part.utility)
        summed = yield from waves(self.part.agent, tree, schedule, said, player, {}, kind="apex-wishes")
        return summed.totals[0], summed.mark, summed.alarm

    def begin(self, tree: ConvergecastResult, known: Any, resume: Any) -> Generator[Say, Heard, WaveTotals]:
        """Bid and settle."""
        rules, (wishes, mark, alarm) = self.part.contract, known
        sides = self._sides
        terms = self._terms = terms_of(rules, two_sided=sides is not None)
        self._market = _market_for(rules, self.part.utility, wishes)
        true = self._market.utilities(self.part.agent)
        if self._wish[2] != self._true:  # a liar knows better
            true = self._market.by_place(self.part.agent, self._true)
        self._worth = true / UNIT
        purse = TokenBudget(terms, bidder(rules["rule"]), lambda bid: bid, lambda tokens: tokens, *self._bend)
        self._kept = certified(rules, self._market.size)
        seat = self.part.agent, self._market, self._worth, purse, terms.cap, self._kept
        self._regulariser = regulariser_of(rules)
        self._seat = (
            RegularisedBidder(*seat, self._regulariser) if self._regulariser else AssignmentBidder(*seat)
        )
        facts = {"N": float(tree.agents), "diameter": float(tree.diameter)}
        schedule = Schedule(terms.rounds, terms.lag, tree.depth, terms.patient)
        return waves(self.part.agent, tree, schedule, mark, self._seat, facts, resume, alarm)

    def end(self, tree: ConvergecastResult, known: Any, summed: WaveTotals) -> ApexResult:
        """Mean, draw and certificate."""
        terms, seat, purse = self._terms, self._seat, self._seat.purse
        had = math.fsum(purse.utilities[t] for t in self._kept)
        spent = math.fsum(purse.charges[t] for t in self._kept)
        # Of a sample of rounds the budget is that of so many, or what was spent in them if that is more.
        budget = max(terms.budget * len(self._kept), spent)
        found = seat.menu().certificate(self._worth, had, budget, terms.cap)
        return ApexResult(
            allocation=tuple(seat.lottery()),
            drawn=seat.drawn(chance(summed.mark, self.part.contract["draw"])),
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
    part: AgentConfig, resume: Any = None, strategy: ApexStrategy | None = None
) -> Generator[Say, Heard, ApexResult]:
    """Share out items, or match two sides, T times.

    Raises:
        ValueError: as ``bidding.bidder``.
    """
    return deciding(AssignmentDecision(part, strategy), resume)
