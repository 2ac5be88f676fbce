"""The keys and types of the rules, private inputs and results of APEX.

The plugin interface passes these as plain dicts. The ``typed_*`` functions narrow them for the type checker,
without copying or validating them.
"""

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypedDict, cast

# The value of ``mechanism.rule`` that replaces bidding by the highest total score.
TOTAL_RULE = "total"
# The largest magnitude of a score under that rule. Sums of such scores cannot overflow.
MAX_SCORE = 1e100
# The entries of an input that define the decision, and are the same for all agents.
PUBLIC_INPUT_KEYS = ("sides", "capacities", "forbidden", "complete", "excluded")


class ApexStopping(TypedDict):
    """The stopping settings. Only ``max_rounds`` affects APEX."""

    tolerance: float
    max_rounds: NotRequired[int]


class ApexRules(TypedDict):
    """The ``[mechanism]`` settings, and ``draw``: the seed for sampling the outcome."""

    mechanism: str
    life: str
    rounds: int
    budget: float
    cap: float
    rule: str
    draw: int
    stopping: ApexStopping
    revision: NotRequired[int]  # part of the hash that seeds the draw; absent with ``defaults = 1``
    lag: NotRequired[int]  # only a vote may omit it
    start: NotRequired[float]
    eta: NotRequired[float]
    beta: NotRequired[float]
    final_beta: NotRequired[float]
    budget_shares: NotRequired[dict[str, float]]  # unequal budgets, as multiples of their mean, ``budget``
    regulariser: NotRequired[str]
    max_gain: NotRequired[float]
    agent_order: NotRequired[list[str]]  # breaks ties between assignments; absent if it is that of the ids


class ApexInput(TypedDict):
    """An agent's scores. The entries in ``PUBLIC_INPUT_KEYS`` and the names are the same for all agents."""

    family: NotRequired[str]
    scores: list[float]
    names: NotRequired[list[str]]  # of the alternatives or items
    heading: NotRequired[str]  # for display: what the items are
    capacities: NotRequired[list[int]]
    sides: NotRequired[list[list[str]]]  # the ids on the two sides of a matching
    alone: NotRequired[float]  # the score for staying unmatched
    forbidden: NotRequired[dict[str, list[int]]]  # agent -> indices of items or partners
    excluded: NotRequired[list[int]]  # the indices of the alternatives that cannot win
    ignored: NotRequired[list[int]]  # the outcomes that this agent cannot get, and whose scores do not count
    complete: NotRequired[bool]  # whether a matching must have as many pairs as possible
    stated_ranks: NotRequired[list[int]]  # for display; 0 means not ranked


class ApexResultData(TypedDict):
    """An ``ApexResult`` as plain data."""

    allocation: Sequence[float]
    drawn: int
    utility: float
    spent: float
    budget: float
    regret: float
    bound: float
    best: float
    certified: int
    bids: Sequence[int]
    beta: float
    mark: str
    alarm: Sequence[int | str] | None
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool
    tax: float


def list_candidates(private_input: ApexInput) -> list[int]:
    """Return the indices of the alternatives that can win a vote."""
    return sorted(set(range(len(private_input["scores"]))).difference(private_input.get("excluded", ())))


def list_counted_scores(private_input: ApexInput) -> list[float]:
    """Return the scores from which an agent's utilities are scaled. An outcome that it cannot get has the
    lowest score of the others, so that it does not shrink their differences.
    """
    scores, ignored = list(private_input["scores"]), set(private_input.get("ignored", ()))
    if ignored:
        alone = [private_input["alone"]] if "alone" in private_input else []
        lowest = min(score for k, score in enumerate(scores + alone) if k not in ignored)
        for k in ignored:
            scores[k] = lowest
    return scores


def typed_rules(rules: Mapping[str, object]) -> ApexRules:
    """Narrow the public rules to their declared type."""
    return cast("ApexRules", rules)


def typed_input(private: Mapping[str, object]) -> ApexInput:
    """Narrow one agent's private input to its declared type."""
    return cast("ApexInput", private)


def typed_inputs(inputs: Mapping[str, Mapping[str, object]]) -> Mapping[str, ApexInput]:
    """Narrow all agents' private inputs to their declared type."""
    return cast("Mapping[str, ApexInput]", inputs)


def typed_results(results: Mapping[str, Mapping[str, object]]) -> Mapping[str, ApexResultData]:
    """Narrow all agents' results to their declared type."""
    return cast("Mapping[str, ApexResultData]", results)
