"""How a group has fared: what agents report, held against the same decisions played again from their bids."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Protocol

import numpy as np

from vicinal.interface.checks import (
    CONTRACTION,
    DEVIATION,
    EFFICIENCY,
    FEASIBILITY,
    NASH,
    RATIONALITY,
    TAXES,
    Check,
    inapplicable,
    measured,
    shown,
    unchecked,
)
from vicinal.interface.errors import listed
from vicinal.mechanisms.apex import places, voting
from vicinal.mechanisms.apex._reports import differences, invalid_bids
from vicinal.mechanisms.apex._scaling import is_revised
from vicinal.mechanisms.apex.waves import ALTERED, FALSE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from vicinal.interface.game import FinishedRun, Results
    from vicinal.mechanisms.apex.ballot import Certificate
    from vicinal.mechanisms.apex.bidding import BiddingRules
    from vicinal.mechanisms.apex.strategies import ApexStrategy
    from vicinal.node.protocol.numbers import Vector
    from vicinal.runner.judge.result import Result

    # (rules, everybody's own, agent -> bids) -> the same decisions
    Play = Callable[[Mapping[str, Any], Mapping[str, Any], Mapping[str, Sequence[int]]], "Replay"]

AGREEMENT, BUDGET, REPORTS = "agreement", "budget", "reports"
# Reports and what is played again differ by the rounding of exponentials, and of sums over thousands of
# rounds.
ROUNDING = 1e-8
# What rounding may take from a budget, relative to it.
OVERSPENT = 1e-9
# False reports that a thorough judge tries, shared out among the agents, and at least so many for each it
# looks at.
TRIES, LEAST = 300, 12
_CERTIFICATE, _EQUAL_TREATMENT = "certificate", "equal-treatment"
# The chances of identical agents differ only by the accuracy of the regularised solver.
_EQUAL_CHANCES = 1e-6
# Online learning has a mean regret of the order sqrt(lag / rounds); the default limit is this multiple of it.
_GAIN_FACTOR = 2.5
# The default limit never exceeds this. Shorter runs are mostly warm-up and have no default limit.
_WEAKEST_LIMIT, _FEWEST_ROUNDS = 0.25, 100


class Replay(Protocol):
    """The same decisions, played again by somebody who knows all bids and all utilities."""

    agents: list[str]
    terms: BiddingRules
    beta: float
    certified: int

    def drawn(self, agent: str, number: float) -> int:
        """Return the outcome that a number in [0, 1) draws for an agent."""

    def utility(self, agent: str) -> float:
        """Return an agent's mean utility per round."""

    def identical(self) -> list[list[str]]:
        """Return the groups of agents that must have equal chances."""

    def mark(self) -> str:
        """What every agent's hash has to be."""

    def lottery(self, agent: str) -> Vector:
        """The outcome, as far as it concerns an agent."""

    def spent(self, agent: str) -> float:
        """All its charges."""

    def certificate(self, agent: str) -> Certificate:
        """How little it could have gained."""

    def misreported(self, agent: str, tries: int, seed: int) -> float:
        """The largest gain a round that so many false reports find."""

    def payoff(self, agent: str, strategy: ApexStrategy) -> float:
        """Utility a round of what a liar would have had."""

    def best(self) -> float:
        """The largest sum of utilities that there is."""


def judge(run: FinishedRun, again: Play) -> dict[str, Any]:
    """Hold reports against what is played again.

    Args:
        again: (rules, everybody's own, agent -> bids) -> the same decisions.
    Returns:
        allocation: agent -> the lottery that it has found; drawn: agent -> what was drawn by it.
        utilities, spent, regrets, bounds: agent -> numbers as it reports them; 1 is the utility of its
            favourite.
        regret, bound: the largest of them. utility, least_utility: their mean, and the smallest.
        welfare, optimal_welfare: the sum of utilities, and the largest that there is.
        overspent: the largest part of a budget that was spent beyond it.
        off_simplex: how far some lottery is from being one.
        alarm: what agents saw that held different sums; None if all held the same.
        differing: agents whose hash of all sums is not that of the bids that all report.
        mistaken: the largest difference between a report and what was played again; None, as ``differing``,
            where
            bids are missing because their agent is gone.
        mistake: the agent and field with that difference, if it exceeds rounding.
        drawn_names: agent -> the name of its alternative, item or partner; None for no partner.
        max_gain: the limit of ``bound``, which follows from the rules alone; None if there is none.
        inequality, unequal: the largest difference between the chances of two identical agents, and their
            ids; None if equal treatment is not judged.
        delta, price_scale, support: of items: see ``placed.Placed.equilibrium``; of the largest part.
        gain: the largest gain a round that ``tried`` false reports have found; excess: by how much one of
            them is
            above the certificate of its agent. None unless it was looked for.
    """
    results, rules = run.results, run.game.rules
    terms = _terms(run, run.finished_components[0].size)
    budget = rules["budget"] * terms.rounds
    utilities = {i: float(r["utility"]) for i, r in results.items()}
    lotteries = {i: list(r["allocation"]) for i, r in results.items()}
    alarms = sorted(tuple(r["alarm"]) for r in results.values() if r["alarm"] is not None)
    found: dict[str, Any] = {
        "allocation": lotteries,
        "drawn": {i: r["drawn"] for i, r in results.items()},
        "utilities": utilities,
        "spent": {i: r["spent"] for i, r in results.items()},
        "regrets": {i: r["regret"] for i, r in results.items()},
        "bounds": {i: r["bound"] for i, r in results.items()},
        "regret": max(r["regret"] for r in results.values()),
        "bound": max(r["bound"] for r in results.values()),
        "utility": math.fsum(utilities.values()) / len(utilities),
        "least_utility": min(utilities.values()),
        "welfare": math.fsum(utilities.values()),
        "overspent": max(r["spent"] / budget - 1.0 for r in results.values()),
        "off_simplex": max(max(abs(math.fsum(x) - 1.0), -min(x)) for x in lotteries.values()),
        "alarm": list(alarms[0]) if alarms else None,
        **dict.fromkeys(("optimal_welfare", "differing", "mistaken", "gain", "excess", "delta")),
        **dict.fromkeys(("mistake", "inequality", "unequal")),
        "drawn_names": _drawn_names(run),
        "max_gain": _gain_limit(rules, terms),
        "tried": 0,
    }
    if any(part.unheard for part in run.finished_components):
        return found
    for part in run.finished_components:
        if mistake := invalid_bids({i: results[i] for i in part.agents}, _terms(run, part.size)):
            return found | {"differing": list(part.agents), "mistaken": 1.0, "mistake": mistake}
    played = [
        again(
            run.game.rules,
            {i: run.game.private[i] for i in part.agents},
            {i: results[i]["bids"] for i in part.agents},
        )
        for part in run.finished_components
    ]
    found["optimal_welfare"] = math.fsum(one.best() for one in played)
    found["differing"] = [i for one in played for i in _differing(one, results)]
    errors = (error for one in played for error in differences(one, results, rules, run.thorough))
    found["mistaken"], mistake = max(errors, key=lambda error: error[0], default=(0.0, None))
    found["mistake"] = mistake if found["mistaken"] > ROUNDING else None
    # A user's own rule may be random, and identical agents that bid differently are not owed equal chances.
    if is_revised(rules) and ":" not in rules["rule"]:
        found["inequality"], found["unequal"] = max(_inequalities(played), default=(None, None))
    if hasattr(played[0], "equilibrium"):
        found |= played[0].equilibrium()
    if run.thorough and not (found["mistake"] or found["differing"] or alarms):
        found |= _misreported(played)
    return found


def _differing(again: Replay, results: Results) -> list[str]:
    mark = again.mark()
    return [i for i in again.agents if results[i]["mark"] != mark]


def _terms(run: FinishedRun, agents: int) -> BiddingRules:
    rules = run.game.rules
    if rules["life"].endswith(":voting"):
        return voting.terms_of(rules, agents)[0]
    return places.terms_of(rules, two_sided="sides" in next(iter(run.game.private.values())))


def _gain_limit(rules: Mapping[str, Any], terms: BiddingRules) -> float | None:
    """Return the largest certificate that passes, or None if the rules set no meaningful limit."""
    if "max_gain" in rules:
        return float(rules["max_gain"])
    limit = _GAIN_FACTOR * math.sqrt(terms.lag / terms.rounds)
    return min(limit, _WEAKEST_LIMIT) if is_revised(rules) and terms.rounds >= _FEWEST_ROUNDS else None


def _drawn_names(run: FinishedRun) -> dict[str, str | None]:
    found = {}
    for part in run.finished_components:
        for agent in part.reported:
            own = run.game.private[agent]
            names = own["sides"][agent in own["sides"][0]] if "sides" in own else own.get("names", ())
            if "sides" in own and not is_revised(run.game.rules):
                names = [i for i in names if i in part.agents]  # version 0.1 counts only those present
            found[agent] = dict(enumerate(names)).get(run.results[agent]["drawn"])
    return found


def _inequalities(played: Sequence[Replay]) -> Iterator[tuple[float, list[str]]]:
    """Yield the largest difference of chances in each group of identical agents, and who has it."""
    for one in played:
        for group in one.identical():
            lotteries = np.array([one.lottery(agent) for agent in group])
            chances = lotteries[:, np.ptp(lotteries, axis=0).argmax()]
            order = np.argsort(chances, kind="stable")
            yield float(np.ptp(chances)), [group[order[0]], group[order[-1]]]


def _certificate_law(found: Result, group: str) -> Check:
    limit = found.numbers.get("max_gain")
    if limit is None:
        why = f"no default limit below {_FEWEST_ROUNDS} rounds or with defaults = 1; set mechanism.max_gain"
        return replace(unchecked(_CERTIFICATE, why, found.bound), group=group)
    flaw = None
    if found.bound > limit:
        flaw = (
            f"agent {max(found.bounds, key=found.bounds.get)} might have gained {found.bound:.2g} per "
            f"round, more than {limit:.2g}; raise mechanism.rounds, and leave cap, eta and rule at their "
            "defaults"
        )
    text = "the bound, compared with a limit fixed before the run"
    return measured(_CERTIFICATE, found.bound, limit, text, flaw, group=group)


def _misreported(played: Sequence[Replay]) -> dict[str, Any]:
    """Look for lies that would have paid, of as many agents as there are tries for."""
    every = [(one, i) for one in played for i in one.agents]
    looked = every[:: max(1, -(-len(every) * LEAST // TRIES))]
    tries = -(-TRIES // len(looked))
    gains = [(one.misreported(i, tries, 0), one.certificate(i).bound) for one, i in looked]
    return {
        "gain": max(gain for gain, _ in gains),
        "excess": max(gain - bound for gain, bound in gains),
        "tried": tries * len(looked),
    }


def laws(found: Result) -> Iterator[Check]:
    """What is promised: the same outcome everywhere, within every budget, and no lie that beats a
    certificate."""
    group = "outcome"
    text = f"the optimum is {found.optimal_welfare:.6g}" if found.optimal_welfare is not None else ""
    yield shown(
        "welfare", found.welfare, f"sum of utilities, where each agent's favourite is 1; {text}", group=group
    )
    yield shown("least utility", found.least_utility, f"mean {found.utility:.6g}", group=group)
    if found.delta is not None:
        text = (
            f"largest utility shortfall at market prices scaled by {found.price_scale:.3g}, in the second "
            "half of the run"
        )
        yield shown("delta", found.delta, text, group=group)
        text = "gap to the optimal assignment for the mean bids, in tokens per agent"
        yield shown("support", found.support, text, group=group)
    group = "certificate: possible gain per round, where an agent's favourite is 1"
    yield shown("regret", found.regret, "largest gain from other bids on the true preferences", group=group)
    yield shown(
        "bound", found.bound, "largest gain from any deviation, with the other bids fixed", group=group
    )
    current = "max_gain" in found.numbers  # a result stored by version 0.1 keeps the laws that it had
    if current:
        yield _certificate_law(found, group)
    if found.excess is not None:
        text = (
            f"largest excess over the certificate among {found.tried} misreports (the best gains "
            f"{found.gain:.2g}); only rounding is allowed"
        )
        yield measured(DEVIATION, found.excess, ROUNDING, text, group=group)
    group = "guarantees"
    text = "largest overspending, as a fraction of the budget"
    yield measured(BUDGET, max(0.0, found.overspent), OVERSPENT, text, group=group)
    yield measured(
        FEASIBILITY, found.off_simplex, ROUNDING, "largest error in a lottery's sign or sum", group=group
    )
    if found.numbers.get("inequality") is not None:
        text = "largest difference between the chances of identical agents"
        unequal = f"agents {listed(found.unequal)} differ" if found.inequality > _EQUAL_CHANCES else None
        yield measured(_EQUAL_TREATMENT, found.inequality, _EQUAL_CHANCES, text, unequal, group=group)
    flaw = None if found.alarm is None else told(found.alarm)
    if found.differing is None:
        why = "some agents did not report, so their bids are unknown"
        yield (
            unchecked(AGREEMENT, why)
            if flaw is None
            else measured(AGREEMENT, 1.0, 0.0, why, flaw, group=group)
        )
        return
    if flaw is None and found.differing:
        flaw = f"the mark of {listed(found.differing)} is not the hash of the reported bids"
    text = "number of agents whose hash of all sums does not match the reported bids"
    yield measured(AGREEMENT, float(len(found.differing)), 0.0, text, flaw, group=group)
    compared = "any reported field" if current else "lotteries, spending and certificates"
    text = f"largest difference of {compared} from a replay of the bids; only rounding is allowed"
    yield measured(REPORTS, found.mistaken, ROUNDING, text, found.numbers.get("mistake"), group=group)


def told(alarm: Sequence[Any]) -> str:
    """What an alarm says, in words."""
    round_, kind, one, other = alarm
    if kind == FALSE:
        return (
            f"agent {one} altered the sum of round {round_}: the sum it sent to {other} differs from its "
            "own copy"
        )
    if kind == ALTERED:
        return f"agents {one} and {other} disagree on what one sent the other in round {round_}"
    return f"agents {one} and {other} hold different sums since round {round_}"


def checked(laws: Iterator[Check]) -> Iterator[Check]:
    """The same for ``vicinal check``, with what such a run has no laws about."""
    yield from laws
    tokens = "tokens are worth nothing outside, and nobody receives what others spend"
    yield inapplicable(
        EFFICIENCY, "fairness costs welfare: the sum of utilities is shown, and nothing is promised of it"
    )
    yield inapplicable(NASH, "the outcome is a mean over a fixed number of rounds; see the certificate")
    yield inapplicable(TAXES, tokens)
    yield inapplicable(RATIONALITY, tokens)
    yield inapplicable(CONTRACTION, "nothing is claimed of how fast bids settle")
