"""Read the ``turns`` table of a network file, and suggest one for shares that are too small for a charger."""

import json
import math
from collections import defaultdict
from collections.abc import Mapping
from typing import TYPE_CHECKING

from vicinal._standing.adapters.base import check_input_keys, require_member
from vicinal._standing.member.holding import Turn
from vicinal.interface.errors import format_got, format_name_list, invalid

if TYPE_CHECKING:
    from vicinal._standing.member.config import NetworkConfig
    from vicinal._standing.member.mechanism_interface import Vector

_DEFAULT_TURN_SECONDS = 3600
# The power in kW below which a three-phase charger pauses: 6 A at 230 V on each phase.
_CHARGER_MINIMUM = 4.14


def read_turns(table: object, shares: Mapping[str, Vector] | None, interval: float) -> dict[str, Turn]:
    """Return the turn of each member that belongs to a group. Raise ``Invalid`` if the table is wrong."""
    if shares is None:
        raise invalid("turns", "given without [fallback]", "fallback shares that the members hold in turn")
    if not isinstance(table, dict):
        raise invalid("turns", format_got(table), "a table with groups, and optionally every")
    check_input_keys(table, (), ("every", "groups"), within="turns")
    length, groups = _count_intervals(table, interval), table.get("groups")
    if not isinstance(groups, list) or not all(
        isinstance(group, list) and all(isinstance(member, str) for member in group) for group in groups
    ):
        got = format_got(groups) if "groups" in table else "missing"
        raise invalid("turns.groups", got, 'lists of members, as in [["a", "b"], ["c", "d"]]')
    turns: dict[str, Turn] = {}
    for group in groups:
        if len(group) < 2:
            raise invalid(
                "turns.groups", f"has the group {json.dumps(group)}", "at least two members in each"
            )
        for position, member in enumerate(group):
            require_member("turns.groups", member, shares)
            if member in turns:
                raise invalid("turns.groups", f"has {member} twice", "each member at most once")
            if shares[member] != shares[group[0]]:
                first, other = (", ".join(f"{x:.12g}" for x in shares[name]) for name in (group[0], member))
                got = f"{group[0]} has the fallback share {first}, but {member} has {other}"
                raise invalid("turns.groups", got, "equal shares in a group")
            turns[member] = Turn(position, len(group), length)
    return turns


def _count_intervals(table: Mapping[str, object], interval: float) -> int:
    """Return the length of a turn in intervals."""
    every = table.get("every", _DEFAULT_TURN_SECONDS)
    ratio = every / interval if isinstance(every, int | float) and not isinstance(every, bool) else math.nan
    if not 0.5 < ratio < 1e15 or not math.isclose(ratio, round(ratio), rel_tol=1e-12):
        got = format_got(every) if "every" in table else f"missing, so it is {every}"
        raise invalid(
            "turns.every", got, f"seconds, a positive multiple of decisions.interval ({interval:g})"
        )
    return round(ratio)


def suggest_turns(config: NetworkConfig) -> list[str]:
    """Return advice for the operator if some fallback shares, read as kW, are too small for a charger, and
    taking turns would make them large enough.
    """
    alike: dict[Vector, list[str]] = defaultdict(list)
    for member, share in (config.fallback or {}).items():
        if member not in config.turns and 0 < max(share, default=0.0) < _CHARGER_MINIMUM:
            alike[share].append(member)
    groups: list[list[str]] = []
    for share, members in alike.items():
        count = len(members) // math.ceil(round(_CHARGER_MINIMUM / max(share), 9))
        groups += [members[k * len(members) // count : (k + 1) * len(members) // count] for k in range(count)]
    if not groups:
        return []
    every = config.interval * math.ceil(round(_DEFAULT_TURN_SECONDS / config.interval, 9))
    names = format_name_list([member for group in groups for member in group])
    note = (
        f"note: {names} have fallback shares below {_CHARGER_MINIMUM}. If these are kW for three-phase "
        "chargers, no car charges without a decision. Let them take turns, with this line above the first "
        "table of the network file and vicinal network update:"
    )
    return [note, f"  turns = {{ every = {every:.15g}, groups = {json.dumps(groups)} }}"]
