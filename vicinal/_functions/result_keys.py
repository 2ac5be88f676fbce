"""What the code that reads any result must know of the numbers of a user's function."""

from collections.abc import Mapping
from typing import Any

import numpy as np

from vicinal._functions.estimate_errors import scale_differences

EXPECTED_CHECK = "expected"
# The number of a result with the last estimate of each async agent that is judged by it, unless it is long.
JUDGED_ESTIMATES = "judged_estimates"
# The stored key of a result's numbers under which it has the types that JSON has lost.
RESULT_TYPES = "native_types"


def describe_wrong_value(numbers: Mapping[str, Any]) -> str:
    """Return "; agent A returned X; expected Y" for the worst entry of an answer that misses the tolerance.

    The text is empty for any other result, and for arrays that are too long to be among its numbers.
    """
    try:
        agent = numbers["worst_agent"]
        if numbers["error"] <= numbers["tolerance"]:
            return ""
        if "worst_entry" in numbers:
            return f"; agent {agent} returned {numbers['worst_entry']}"
        is_estimate = agent in numbers.get(JUDGED_ESTIMATES, ())
        found = np.ravel(np.asarray(numbers[JUDGED_ESTIMATES if is_estimate else "values"][agent], float))
        target = np.ravel(numbers["expected"][agent])
        entry = int(scale_differences(found, target, 1.0).argmax())
    except LookupError, TypeError, ValueError:  # a mechanism may use these names for numbers of its own
        return ""
    digits = next((n for n in (6, 12) if f"{found[entry]:.{n}g}" != f"{target[entry]:.{n}g}"), 17)
    verb = "estimated" if is_estimate else "returned"
    place = f" in entry {entry}" if found.size > 1 else ""
    return f"; agent {agent} {verb} {found[entry]:.{digits}g}{place}; expected {target[entry]:.{digits}g}"
