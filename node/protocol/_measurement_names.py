"""The measurements that the recorder accepts: their names, their number and their values."""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING

from vicinal.node.protocol.errors import AgentError

if TYPE_CHECKING:
    from collections.abc import Mapping

# The maximum number of measurement names in a batch. This many names of maximum length still fit into one
# message.
MAX_COLUMNS = 8192
# Longer arrays are not recorded. Each entry is a row of the record for every agent and round, so the weights
# of a model would take more time and space than the run itself.
MAX_RECORDED_ENTRIES = 1000
# Measurement names are restricted so that analysis tools accept them as column names without quoting.
_NAME_PATTERN = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,63}\Z")
MEASUREMENT_NAME_RULE = "a letter followed by at most 63 letters, digits, '_', '.' or '-'"


def is_measurement_name(name: object) -> bool:
    """Return whether the recorder accepts this name."""
    return isinstance(name, str) and _NAME_PATTERN.match(name) is not None


def select_finite_measurements(agent: str, record: Mapping[str, float]) -> Mapping[str, float]:
    """Return the measurements that are neither NaN nor infinite. If all are finite, return ``record`` itself.

    Raises:
        AgentError: naming a measurement that is not a number.
    """
    try:
        if all(map(math.isfinite, record.values())):
            return record
    except TypeError:
        pass  # the loop below names the measurement
    finite = {}
    for name, value in record.items():
        try:
            if math.isfinite(value):
                finite[name] = value
        except TypeError:
            raise AgentError(
                f"agent {agent}: record[{name!r}] is of type {type(value).__name__}; expected a number. "
                f"Record the entries of a vector as {name}.0, {name}.1, ..."
            ) from None
    return finite
