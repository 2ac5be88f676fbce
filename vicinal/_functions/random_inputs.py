"""Draw the agents' private inputs from the distributions that a scenario states."""

import math
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np

from vicinal.interface.errors import format_got, invalid
from vicinal.node._values.typed_json import list_entries

# The form of each distribution's argument, for error messages.
_DISTRIBUTIONS = {
    "uniform": "[lo, hi], two finite numbers with lo <= hi",
    "integers": "[lo, hi], two whole numbers with lo <= hi",
    "choice": "a list of one or more values",
}
# The key for a record or list whose entries are distributions or constants.
_TEMPLATE = "each"


def draw_inputs(key: str, values: Mapping[str, Any], agents: Sequence[str], seed: int) -> Mapping[str, Any]:
    """Return each agent's input if ``values`` states a distribution, and otherwise ``values`` itself.

    The draws come from ``numpy.random.default_rng(seed)``, in the order of ``agents``.

    Raises:
        Invalid: for a malformed distribution, or a file. ``key`` is the scenario key of ``values``.
    """
    if isinstance(values.get("file"), str) and "file" not in agents:
        raise invalid(key, format_got(values), "an input for each agent; name a table as utilities.file")
    if len(values) != 1 or values.keys() & set(agents) or not values.keys() <= {*_DISTRIBUTIONS, _TEMPLATE}:
        return values
    key, template = (f"{key}.{_TEMPLATE}", values[_TEMPLATE]) if _TEMPLATE in values else (key, values)
    rng = np.random.default_rng(seed)
    return {agent: _fill_template(key, template, rng) for agent in agents}


def _fill_template(key: str, template: object, rng: np.random.Generator) -> object:
    """Return a copy of JSON data in which each distribution is replaced by a draw from it."""
    if isinstance(template, list | tuple):
        return [_fill_template(f"{key}[{k}]", item, rng) for k, item in enumerate(template)]
    if not isinstance(template, dict):
        return template
    if len(template) == 1 and (name := next(iter(template))) in _DISTRIBUTIONS:
        return _draw(key, name, list_entries(template[name]), rng)
    return {name: _fill_template(f"{key}.{name}", template[name], rng) for name in sorted(template)}


def _draw(key: str, name: str, argument: object, rng: np.random.Generator) -> object:
    match name, argument:
        case "choice", [_, *_] as options:
            return options[int(rng.integers(len(options)))]
        case _, [bool(), _] | [_, bool()]:
            pass
        case "integers", [int(low), int(high)] if -(2**63) <= low <= high < 2**63:
            return int(rng.integers(low, high, endpoint=True))
        case "uniform", [int() | float() as lower, int() | float() as upper] if 0 <= upper - lower < math.inf:
            return float(rng.uniform(lower, upper))
    raise invalid(f"{key}.{name}", format_got(argument), _DISTRIBUTIONS[name])
