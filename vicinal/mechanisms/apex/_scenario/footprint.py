"""Estimate the memory use and message sizes of the APEX mechanisms. The constants come from
benchmarks/memory.py.
"""

from dataclasses import replace
from typing import TYPE_CHECKING

from vicinal.interface.footprint import Footprint
from vicinal.mechanisms.apex._protocol.assignment_protocol import MAX_STORED_PRICES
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
    rounds = 1 if scenario.mechanism.rule == TOTAL_RULE else int(scenario.mechanism.rounds)
    return min(rounds, scenario.stopping.max_rounds or rounds)


def _measure_assignment_matrix(size: ProblemSize) -> tuple[int, int]:
    """Return lower bounds on the rows and columns of the assignment problem: the places, and the open items
    or the larger side of a matching. Both are 0 until the inputs are built.
    """
    if not size.private:
        return 0, 0
    capacities = next(iter(size.private.values())).get("capacities", [1] * _scores_per_agent(size))
    places = [min(capacity, size.agents) for capacity in capacities if capacity]
    return sum(places), len(places)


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
    """Estimate the memory use of an allocation or a matching. Each process solves the whole assignment
    problem in every round. Each agent has a copy of all preferences and bids, except in lockstep.
    """
    rounds, (places, columns) = _count_rounds(scenario), _measure_assignment_matrix(size)
    score_count = sum(len(private_input["scores"]) for private_input in size.private.values())
    # The agents store as many prices as the judge, but not at the same time.
    priced_rounds = min(rounds, MAX_STORED_PRICES // max(1, places))
    # The preferences of all agents are sent in one message. Each score is a fixed-point integer, and takes
    # five bytes in that message if it is 2^16 or more.
    scores = (
        normalise_scores(private_input["scores"])
        for private_input in size.private.values()
        if "alone" not in private_input
    )
    message = sum(5 if score >= 1 << 16 else 1 for row in scores for score in row)
    if scenario.mechanism.rule == TOTAL_RULE:  # this rule sends each score as a float of nine bytes
        message = 9 * score_count
    return Footprint(
        agent=10 * message + (250 + 8 * size.agents) * rounds,
        lockstep_agent=150 * rounds,
        process=50 * places * columns,
        judge=25 * places * columns + 100 * score_count + (150 + 8 * priced_rounds) * size.agents * columns,
        message=message,
        advice="use fewer agents or items; environment.capacities lets one item stand for several equal ones",
    )
