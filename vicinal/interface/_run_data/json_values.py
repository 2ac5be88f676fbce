"""Read the values in agents' results as JSON data."""

import json
from typing import Any

from vicinal.node._arrays import references


def json_round_trip(value: object) -> Any:
    """Convert a value to JSON and back, so that its types are the same in every execution mode."""
    if type(value) in (int, float, bool):
        return value
    text = json.dumps(value, default=lambda array: array.tolist())
    if references.KEY in text:
        return references.bind_references(json.loads(text), references.list_files(value))
    return json.loads(text)


def flatten_numbers(value: object) -> list[float] | None:
    """Return the numbers in a number or a nested sequence, or None if it contains anything else."""
    if isinstance(value, int | float):
        return [float(value)]
    if not isinstance(value, list | tuple):
        return None
    rows = [flatten_numbers(item) for item in value]
    return None if None in rows else [x for row in rows for x in row or ()]
