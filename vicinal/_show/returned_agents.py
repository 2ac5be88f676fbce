"""Let an agent that has returned count with the error of its return value, in a run's figures and page.

A run's numbers and a sweep's curves rest on the record alone, where such an agent no longer counts.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._functions.estimate_errors import FINAL_ERRORS, scale_differences
from vicinal._functions.expected_answer import to_number_array

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._functions.agent_errors import AgentErrors


def include_return_values(errors: AgentErrors, numbers: Mapping[str, Any]) -> AgentErrors:
    """Return the errors with that of each agent's return value, from the round in which it returned.

    ``numbers`` are those of the run's result.
    """
    final = np.array([_measure_return_value(numbers, agent) for agent in errors.agents], float)
    # An async agent is sampled for as long as it runs.
    is_after_last_row = ~np.logical_or.accumulate(~np.isnan(errors.recorded[::-1]))[::-1]
    has_returned = find_uncounted(errors) | (
        is_after_last_row & np.isin(errors.agents, numbers.get("returned", []))
    )
    return replace(errors, held=np.where(has_returned & ~np.isnan(final), final, errors.held))


def find_uncounted(errors: AgentErrors) -> NDArray[np.bool_]:
    """Return where an agent has no error because it has returned, with shape (rounds, agents)."""
    return np.asarray(np.isnan(errors.held) & (errors.rounds[:, None] > errors.begins))


def _measure_return_value(numbers: Mapping[str, Any], agent: str) -> float | None:
    """Return the error of an agent's return value, or None if it cannot be compared."""
    if FINAL_ERRORS in numbers:
        error: float | None = numbers[FINAL_ERRORS].get(agent)
        return error
    returned = to_number_array(numbers.get("values", {}).get(agent))
    target = numbers.get("expected", {}).get(agent)
    if returned is None or target is None or returned.shape != np.shape(target):
        return None
    return float(scale_differences(returned, target, numbers["error_scale"]).max())
