"""The entries of the final ``node.state`` of async agents that the nodes of a graph can show."""

import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vicinal._show.figures.plotted_run import PlottedRun

type StateColumn = dict[str, Any]  # agent -> its number, truth value or text under one key


def read_state_columns(run: PlottedRun) -> dict[str, StateColumn]:
    """Return the states by key, without the keys under which the run has returned or recorded something.

    They are read as stored, which needs none of the user's classes. Infinity is a text there.
    """
    if not run.loaded._has_async_agents:
        return {}
    taken = {quantity.key for quantity in run.quantities}
    columns: dict[str, StateColumn] = {}
    for agent, state in run.result.numbers.get("states", {}).items():
        for key, value in state.items() if isinstance(state, dict) else ():
            if key not in taken and isinstance(value, int | float | str):
                columns.setdefault(key, {})[agent] = value
    return columns


def list_state_keys(runs: Sequence[PlottedRun]) -> list[str]:
    """Return the keys that all runs have. Amounts come first, and among them those that differ."""
    tables = [read_state_columns(run) for run in runs]

    def rank(key: str) -> tuple[bool, bool]:
        values = [value for table in tables for value in table[key].values()]
        return not any(map(is_amount, values)), len(set(values)) == 1

    common = [key for key in next(iter(tables), ()) if all(key in table for table in tables)]
    return sorted(common, key=rank)


def is_amount(value: object) -> bool:
    """Return whether a value has a place on a colour scale."""
    return isinstance(value, int | float) and not isinstance(value, bool) and abs(value) <= sys.float_info.max
