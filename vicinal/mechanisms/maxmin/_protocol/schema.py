"""The keys and types of the rules, private inputs and results of maxmin.

The plugin interface passes these as plain dicts. The ``typed_*`` functions narrow them for the type checker,
without copying or validating them.
"""

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypedDict, cast


class MaxminRules(TypedDict):
    """The public settings that maxmin reads. ``coefficients`` selects dominant resource fairness."""

    mechanism: str
    life: str
    truth: str
    coefficients: NotRequired[bool]


class MaxminInput(TypedDict):
    """The keys that maxmin reads from a private input of the ``bandwidth`` environment."""

    needs: dict[str, str]  # link -> the agent that manages it
    holds: dict[str, float]  # the capacities of the links that this agent manages
    reach: NotRequired[dict[str, str]]  # further links that the agent could claim, and their managers
    known: NotRequired[dict[str, list[str]]]  # the links that other agents need
    coefficients: NotRequired[dict[str, float]]
    idle: NotRequired[bool]


class MaxminResultData(TypedDict):
    """A ``MaxminResult`` as plain data."""

    allocation: Sequence[float]
    reports: Mapping[str, Sequence[str]]
    agents: int
    diameter: int
    play_rounds: int
    satisfied: bool


def typed_rules(rules: Mapping[str, object]) -> MaxminRules:
    """Narrow the public rules to their declared type."""
    return cast("MaxminRules", rules)


def typed_input(private: Mapping[str, object]) -> MaxminInput:
    """Narrow one agent's private input to its declared type."""
    return cast("MaxminInput", private)


def typed_inputs(inputs: Mapping[str, Mapping[str, object]]) -> Mapping[str, MaxminInput]:
    """Narrow all agents' private inputs to their declared type."""
    return cast("Mapping[str, MaxminInput]", inputs)


def typed_results(results: Mapping[str, Mapping[str, object]]) -> Mapping[str, MaxminResultData]:
    """Narrow all agents' results to their declared type."""
    return cast("Mapping[str, MaxminResultData]", results)
