"""Notice the seeds, and the values of a rule or of a function's key, that give the same runs."""

import hashlib
import json
from collections import defaultdict
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vicinal._base.notice import Notice
from vicinal._studies.sweep.options import GRAPH_NOTICES_KEY, SCALE_COLUMN
from vicinal._studies.sweep.planning.grid import to_scenario_key
from vicinal._studies.sweep.planning.grid_values import label_value
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal._studies.sweep.planning.grid import Grid, SweepCell

# The key of a row that holds the digest of what a user's function returned. It is no column.
RETURNED_KEY = "digest of the returned values"


def _is_rule(key: str) -> bool:
    """Return whether a key of the grid sets rules of a user's function."""
    return f"{to_scenario_key(key)}.".startswith("mechanism.rules.")


def digest_returned_values(result: Result) -> str:
    """Return a digest of what the agents returned, and of the last states of async agents."""
    returned = [result.numbers.get("values"), result.numbers.get("states")]
    return hashlib.sha256(json.dumps(returned, default=repr).encode()).hexdigest()[:16]


def describe_idle_rules(
    grid: Grid,
    cells: Sequence[SweepCell],
    rows: Mapping[SweepCell, Mapping[str, Any]],
    function_keys: Container[str] = (),
) -> Iterator[str]:
    """Yield a notice for each rule, or key of the user's functions, whose values all agree for every seed
    and all other keys.
    """
    for position, key in enumerate(grid):
        is_drawn = key in function_keys
        if not (is_drawn or _is_rule(key)):
            continue
        if len(grid[key]) > 1 and _changes_nothing(position, cells, rows, has_mechanisms=is_drawn):
            check = "code reads the rule by this name, and gets the type that it expects"
            if is_drawn:
                check = "functions use it"
            values = format_name_list([label_value(value) for value in grid[key]])
            text = (
                f"{key} changes nothing: its values {values} give the same measured numbers and returned "
                f"values for every seed. Check that your {check}"
            )
            yield Notice("unused-input", text)


def have_equal_outcomes(rows: Sequence[Mapping[str, Any]], seeds: int) -> bool:
    """Return whether all seeds give the same run, given a sweep's rows in the order of its cells."""
    outcomes = [
        {k: x for k, x in row.items() if is_outcome(k, x) and k not in ("cell", "seed")} for row in rows
    ]
    return all(outcome == outcomes[k - k % seeds] for k, outcome in enumerate(outcomes))


def is_outcome(name: str, value: object) -> bool:
    """Return whether an entry of a row is a measured number, a curve, an error or the returned values."""
    if name in (RETURNED_KEY, "error"):
        return value is not None
    if isinstance(value, list) and name != GRAPH_NOTICES_KEY:
        return not any(isinstance(item, str) for item in value)
    return isinstance(value, int | float) and name not in ("cpu_seconds", SCALE_COLUMN)


def _changes_nothing(
    position: int,
    cells: Sequence[SweepCell],
    rows: Mapping[SweepCell, Mapping[str, Any]],
    *,
    has_mechanisms: bool,
) -> bool:
    """Return whether all values of one key are known to give equal runs.

    Args:
        has_mechanisms: whether a row without returned values is a mechanism's, whose numbers must do.
    """
    digests: dict[str, list[bytes]] = defaultdict(list)
    finished = set[str]()
    unknown = set[str]()
    for cell in cells:
        value = cell.values[position][1]
        row = rows[cell]
        if RETURNED_KEY in row or (has_mechanisms and row["error"] is None):
            finished.add(value)
        elif row["error"] is None:
            unknown.add(value)  # it is of a mechanism in a grid of agents
        measured = {name: x for name, x in row.items() if is_outcome(name, x)}
        digests[value].append(hashlib.sha256(json.dumps(measured, sort_keys=True).encode()).digest())
    are_known = finished == digests.keys() and not unknown
    return are_known and len(set(map(tuple, digests.values()))) == 1
