"""Names for the plain data that a mechanism exchanges with the runner."""

from collections.abc import Mapping, Sequence
from typing import Any

type Rules = dict[str, Any]  # public parameters as JSON data, the same for every agent
type PrivateInput = dict[str, Any]  # JSON data that only one agent receives
type Results = Mapping[str, Mapping[str, Any]]  # each agent's final result as plain data
Amounts = Mapping[str, Sequence[float]]  # a vector, such as an allocation, per agent or link
