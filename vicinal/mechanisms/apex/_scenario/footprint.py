"""Estimate the memory use and message sizes of the APEX mechanisms. The constants come from
benchmarks/memory.py.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint
from vicinal.mechanisms.apex._protocol.fixed_point import normalise_scores
from vicinal.mechanisms.apex._protocol.schema import TOTAL_RULE
from vicinal.topologies._sections.value_types import Uniform

if TYPE_CHECKING:
    from vicinal.interface.footprint import ProblemSize
    from vicinal.topologies.model import Scenario


def measure_problem_size(scenario: Scenario, size: ProblemSize) -> ProblemSize:
    """Return the problem size, including the scores that will be generated at random."""
    environment = scenario.environment
    if environment.file is not None or not isinstance(environment.scores, Uniform):
        return size
    return replace(size, numbers=size.agents * len(environment.alternatives))


def _scores_per_agent(size: ProblemSize) -> int:
    if size.private:
        return max(len(private_input["scores"]) for private_input in size.private.values())
    return size.numbers // max(1, size.agents)


def _count_rounds(scenario: Scenario) -> int:
    return 1 if scenario.mechanism.rule == TOTAL_RULE else int(scenario.mechanism.rounds)


def estimate_vote_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of a vote. Each voter stores the sum of bids of every round. In a lockstep
    run, all voters are in one process and share one copy of these sums.
    """
    rounds, alternatives = _count_rounds(scenario), _scores_per_agent(size)
    totals = rounds * alternatives
    return Footprint(
        agent=5000 + 100 * alternatives + 250 * rounds + 8 * totals,
        lockstep_agent=2000 + 100 * alternatives + 80 * rounds,
        process=30 * totals,
        judge=60 * totals + 20 * rounds * size.agents,
        message=alternatives,
        advice="lower mechanism.rounds, or use fewer alternatives or voters",
    )


def estimate_assignment_memory(scenario: Scenario, size: ProblemSize) -> Footprint:
    """Estimate the memory use of an allocation or a matching. Each agent solves the whole assignment problem
    in every round.
    """
    rounds, width = _count_rounds(scenario), _scores_per_agent(size)
    # The preferences of all agents are sent in one message. Each score is a fixed-point integer, and takes
    # five bytes in that message if it is 2^16 or more.
    scores = (
        normalise_scores(private_input["scores"])
        for private_input in size.private.values()
        if "alone" not in private_input
    )
    message = sum(5 if score >= 1 << 16 else 1 for row in scores for score in row)
    if scenario.mechanism.rule == TOTAL_RULE:  # this rule sends each score as a float of nine bytes
        message = 9 * sum(len(private_input["scores"]) for private_input in size.private.values())
    return Footprint(
        agent=9 * width**2 + 250 * rounds + 8 * min(rounds * width, 2_000_000),
        judge=200 * width**2,
        message=message,
        advice="use fewer agents or items; environment.capacities lets one item stand for several equal ones",
    )
