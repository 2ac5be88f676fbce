"""Hold the agents' results against the scores as the user stated them, with none of the agents' code.

A replay scales and arranges the scores as the agents do, so it would repeat their mistakes.
"""

import sys
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

import numpy as np

from vicinal.interface._judging.coarse_answers import OWN_SIZE_TOLERANCE

if TYPE_CHECKING:
    from vicinal.mechanisms.apex._evaluation.bid_replay import BidReplay
    from vicinal.mechanisms.apex._protocol.schema import ApexInput, ApexResultData
    from vicinal.node.protocol.numbers import Vector


def list_stated_scores(private: ApexInput) -> list[float]:
    """Return an agent's score for each outcome. In a matching, the last one is for staying unmatched."""
    alone = [private.get("alone", min(private["scores"]))] if "sides" in private else []
    return [float(score) for score in (*private["scores"], *alone)]


def list_contradictions(
    inputs: Mapping[str, ApexInput],
    results: Mapping[str, ApexResultData],
    replay: BidReplay,
    *,
    is_vote: bool,
) -> Iterator[str]:
    """Yield a sentence for each way in which the results of one component contradict the stated problem."""
    drawn = {}
    for agent in replay.agents:
        own, result = inputs[agent], results[agent]
        chances = np.array(result["allocation"], float)
        outcomes = _list_outcomes(own, len(chances))
        if chances[own.get("excluded", [])].any():
            yield f"agent {agent} gives an excluded alternative a chance"
        if not chances[result["drawn"]] > 0.0:
            yield f"agent {agent} has drawn an outcome whose chance is 0"
        drawn[agent] = outcomes[result["drawn"]]
        # The replay of a user's subclass need not show its utilities.
        used = replay.utilities_by_outcome(agent) if hasattr(replay, "utilities_by_outcome") else {}
        utilities, allowed = _scale_scores(own)
        if flaw := _describe_wrong_utility(utilities[outcomes], allowed, used, chances, result["utility"]):
            yield f"agent {agent} {flaw}"
    for agent in find_infeasible(inputs, drawn, is_vote):
        yield f"the outcome that agent {agent} has drawn is forbidden, or conflicts with the others' outcomes"


def _list_outcomes(private: ApexInput, entries: int) -> list[int]:
    """Return the index in ``list_stated_scores`` for each entry of an agent's lottery."""
    # A matching's lottery may end with several chances of staying unmatched.
    return [min(k, len(private["scores"])) for k in range(entries)]


def _scale_scores(private: ApexInput) -> tuple[Vector, float]:
    """Return the scores scaled to run from 0 to 1, and the error that such a utility may have."""
    scores = np.array(list_stated_scores(private)) / 2.0  # the difference of two halves cannot overflow
    if ignored := private.get("ignored"):
        scores[ignored] = np.delete(scores, ignored).min()
    lowest, highest = scores.min(), scores.max()
    span = (highest - lowest) or np.inf  # equal scores all have the utility 0
    rounding = 4.0 * sys.float_info.epsilon * max(highest, -lowest) / span
    return (scores - lowest) / span, max(OWN_SIZE_TOLERANCE, rounding)


def _describe_wrong_utility(
    stated: Vector, allowed: float, used: Mapping[int, float], chances: Vector, reported: float
) -> str | None:
    """Compare the utilities on which an agent's bids act, and that of its lottery, with the stated ones."""
    for k, utility in used.items():
        if not abs(utility - stated[k]) <= allowed:
            return f"bids with the utility {utility:.6g} for outcome {k}, but its scores give {stated[k]:.6g}"
    if not abs(reported - (expected := chances @ stated)) <= allowed:
        return f"reports the utility {reported:.6g}, but its scores give its lottery {expected:.6g}"
    return None


def find_infeasible(
    private_inputs: Mapping[str, ApexInput], drawn: Mapping[str, int], vote: bool
) -> Iterator[str]:
    """Yield the agents with another winner than the first agent's, an overfull item, a partner that is not
    mutual, or a forbidden pair.
    """
    taken = Counter(drawn.values())
    for i, k in drawn.items():
        private_input = private_inputs[i]
        if not 0 <= k < len(list_stated_scores(private_input)):
            possible = False
        elif vote:
            possible = k == next(iter(drawn.values())) and k not in private_input.get("excluded", ())
        elif "sides" in private_input:
            own_side, other_side = (
                private_input["sides"] if i in private_input["sides"][0] else private_input["sides"][::-1]
            )
            possible = k == len(other_side) or drawn.get(other_side[k]) == own_side.index(i)
        else:
            possible = taken[k] <= (private_input["capacities"][k] if "capacities" in private_input else 1)
        if not possible or k in private_input.get("forbidden", {}).get(i, ()):
            yield i
