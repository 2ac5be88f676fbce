"""Merge the attributes of parallel edges as ``topology.parallel`` says. All values are in their JSON form."""

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any, Literal

from vicinal.node._values.attribute_values import leave_out, pack_attribute, unpack_attribute
from vicinal.topologies._files.graph_data import DIRECTED_ADVICE

MergeRule = Literal["min", "max", "sum"]
MergeRules = MergeRule | dict[str, MergeRule]
# The attributes of the edges between two nodes, in one list for each direction in which some are given.
type ParallelEdges = Sequence[Sequence[Mapping[str, Any]]]

_BARE_KEY = re.compile(r"[A-Za-z0-9_-]+")  # a key that needs no quotes in TOML


class _NotMergeable(Exception):
    """The message says why an attribute's values cannot be merged."""


def expand_rules(rules: MergeRules | None) -> dict[str, MergeRule]:
    """Return the rule of each attribute. A bare word is that of ``weight``."""
    return {"weight": rules} if isinstance(rules, str) else rules or {}


def advise_on_merging(name: str, *, has_opposite: bool) -> str:
    """Return what follows "merge them first" in the error for an attribute that differs."""
    key = name if _BARE_KEY.fullmatch(name) else repr(name)
    advice = f', with topology.parallel = {{ {key} = "min" }}'
    if has_opposite:
        return f'{advice} or "max". They are given in opposite directions, so {DIRECTED_ADVICE}'
    return f'{advice}, "max" or "sum"'


def merge_attributes(edges: ParallelEdges, rules: Mapping[str, MergeRule], ends: str) -> dict[str, Any]:
    """Return those attributes of the edges between ``ends`` that have a rule.

    One that cannot be merged raises its error when an agent uses it.
    """
    merged = {}
    for name, rule in rules.items():
        if any(name in table for tables in edges for table in tables):
            try:
                merged[name] = pack_attribute(_merge_directions(edges, name, rule))
            except _NotMergeable as reason:
                merged[name] = leave_out(name, f"has no {rule} over the parallel edges of {ends}: {reason}")
    return merged


def _merge_directions(edges: ParallelEdges, name: str, rule: MergeRule) -> Any:
    """Opposite edges never add up, because many files list an undirected edge once for each direction."""
    if not all(name in table for tables in edges for table in tables):
        raise _NotMergeable("one of them lacks it")
    values = [_merge_values([unpack_attribute(table[name]) for table in tables], rule) for tables in edges]
    if rule != "sum":
        return _merge_values(values, rule)
    if values[0] != values[-1]:
        raise _NotMergeable(
            f"it is {values[0]} one way and {values[-1]} the other, and opposite edges are never added; "
            f"give them in one direction, or {DIRECTED_ADVICE}"
        )
    return values[0]


def _merge_values(values: Sequence[Any], rule: MergeRule) -> Any:
    """Numbers that are text, as in the GraphML of osmnx, stay text like those of all other edges."""
    numbers = [_to_number(value) for value in values]
    if rule != "sum":
        return values[numbers.index(min(numbers) if rule == "min" else max(numbers))]
    total = sum(sorted(numbers))  # so that rounding does not depend on the order of the edges
    return str(total) if all(isinstance(value, str) for value in values) else total


def _to_number(value: Any) -> float:
    number = value
    if isinstance(value, str):
        try:
            number = int(value) if value.isdecimal() else float(value)
        except ValueError:
            number = math.nan
    if isinstance(number, int) or (isinstance(number, float) and not math.isnan(number)):
        return number
    raise _NotMergeable(f"{value!r:.200} is no number; read only the attributes that you need, by name")
