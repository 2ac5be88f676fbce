"""Find out whether a run would have passed with the values that its agents started from."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.amounts import format_amount
from vicinal._functions.expected_answer import read_input_of_shape
from vicinal.interface._judging.coarse_answers import ROUNDING
from vicinal.node.protocol._measuring.long_estimate import FIRST_ESTIMATE

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from vicinal._functions.agent_errors import AgentErrors
    from vicinal._functions.expected_answer import ExpectedAnswer
    from vicinal.interface.game import Results

# The number of a result that holds what ``measure_passing_start`` returns, if anything.
START_DIFFERENCE = "start_difference"


def measure_passing_start(
    expected: ExpectedAnswer, results: Results, errors: AgentErrors | None
) -> float | None:
    """Return how far the start is from the answer, if it is within the tolerance but not merely rounded.

    An agent starts from the estimate that it had before it heard a message, or else from an input that has
    the answer's shape. If only other agents have such a start, its first row in ``errors`` stands in.
    """
    limit = expected.tolerance * expected.scale
    differences: dict[str, float] = {}
    judged = {agent: target for agent, target in expected.values.items() if agent in results}
    for agent, target in judged.items():
        if (start := find_start(results[agent], expected.loaded.private[agent]["value"], target)) is not None:
            with np.errstate(over="ignore"):
                differences[agent] = float(np.abs(start - target).max())
            if not differences[agent] <= limit:
                return None
    if not differences:
        return None
    if errors is not None:
        for agent, column in zip(errors.agents, errors.recorded.T, strict=True):
            if agent not in differences and (rows := column[~np.isnan(column)]).size:
                differences[agent] = float(rows[0]) * expected.scale
    largest = max(differences.values())
    differs = any(x > ROUNDING * np.abs(judged[agent]).max() for agent, x in differences.items())
    return largest if differs and largest <= limit else None


def find_start(
    result: Mapping[str, Any], private: Any, target: NDArray[np.float64]
) -> NDArray[np.float64] | None:
    """Return an agent's first estimate, or else its input if that has the shape of its expected value."""
    if (first := result.get(FIRST_ESTIMATE)) is not None and len(first) == target.size:
        # An entry that was not finite is None, and becomes NaN here.
        return np.array(first, float).reshape(target.shape)
    return read_input_of_shape(private, target.shape)


def describe_passing_start(numbers: Mapping[str, Any]) -> str:
    """Return the notice for a result whose numbers have ``START_DIFFERENCE``."""
    return (
        f"the agents start within the tolerance, although up to {numbers[START_DIFFERENCE]:.3g} from the "
        "expected answer, so a function that does nothing could pass too. Errors are divided by "
        f"{format_amount(numbers['error_scale'])}; set stopping.scale to the size of the differences "
        "that matter"
    )
