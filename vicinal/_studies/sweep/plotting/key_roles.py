"""Give each key of a sweep one means in a figure: colour, line style, or the columns or rows of panels."""

import itertools
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from vicinal._base.spelling import spell_option
from vicinal._show.figures.canvas import (
    DASHES,
    MAX_LOOKS,
    PALETTE,
    SeriesLook,
    blank_control_characters,
    choose_look,
)
from vicinal._studies.sweep.options import FUNCTION_KEYS, GRAPH_KEY
from vicinal._studies.sweep.planning.grid_values import drop_module_names
from vicinal.errors import UserError

ROLES = ("hue", "style", "col", "row")  # seaborn's words
MAX_COLOURS = MAX_LOOKS
MAX_FACETS = 24  # the panels of one metric; arbitrary, and enough to fill a page
_MAX_DEFAULT_STYLES = 4  # more dash patterns are hard to tell apart, so such a key gets panels
_ALGORITHM_KEYS = (*FUNCTION_KEYS, "mechanism.name")
_SHOWN_DIGITS = 12  # enough to hide the rounding of a sum such as 0.1 + 0.2

type Parameters = Mapping[str, Any]  # a value for each key
type Roles = dict[str, tuple[str, ...]]  # the keys that each of ``ROLES`` shows
type Values = tuple[Any, ...]  # one for each key of a role


def assign_roles(counts: Mapping[str, int], chosen: Mapping[str, str], *, has_panels: bool = True) -> Roles:
    """Return the keys of each role. Algorithms get the colours, and graphs are the first to get panels.

    Args:
        counts: the number of values of each key.
        chosen: the user's key for some of the roles.
        has_panels: False if there is only one panel, so that line styles must serve as far as they can.
    """
    roles: Roles = {role: (chosen[role],) if role in chosen else () for role in ROLES}
    free = [key for key, count in counts.items() if count > 1 and key not in chosen.values()]
    if free and not roles["hue"]:
        key = min(free, key=lambda key: (key not in _ALGORITHM_KEYS, key == GRAPH_KEY, -counts[key]))
        roles["hue"] = (key,)
        free.remove(key)
    max_styles = _MAX_DEFAULT_STYLES if has_panels else len(DASHES)
    candidates = [key for key in free if counts[key] <= max_styles]
    if candidates and not roles["style"]:
        key = min(candidates, key=lambda key: (key == GRAPH_KEY, counts[key]))
        roles["style"] = (key,)
        free.remove(key)
    free.sort(key=lambda key: key != GRAPH_KEY)
    if free and not roles["col"]:
        roles["col"] = (free.pop(0),)
    roles["row"] += tuple(free)
    return roles


def require_room(roles: Roles, counts: Mapping[str, int]) -> None:
    """Raise ``UserError`` if one figure cannot show the curves of keys with these numbers of values."""
    for keys, limit, means in (
        (roles["hue"], MAX_COLOURS, "colours"),
        (roles["col"] + roles["row"], MAX_FACETS, "panels"),
    ):
        if (count := math.prod(counts[key] for key in keys)) > limit:
            raise UserError(_describe_crowding(keys, count, limit, means))


def _describe_crowding(keys: Sequence[str], count: int, limit: int, means: str) -> str:
    return (
        f"curves: {count} combinations of {', '.join(keys)}, but a figure has at most {limit} {means}; pass "
        "some of the sweep's rows to vicinal.plot_sweep"
    )


@dataclass(frozen=True, slots=True)
class Series[T]:
    """The runs, or the groups of runs, that make one line of a panel."""

    label: str
    look: SeriesLook
    members: list[T]


@dataclass(frozen=True, slots=True)
class Facet[T]:
    """The panel for one value of ``col`` and of ``row``."""

    title: str
    series: list[Series[T]]


class KeyLayout:
    """The colours, line styles and panels of the combinations in a table.

    Args:
        rows: the sweep's rows.
        keys: the keys that tell lines apart.
        chosen, has_panels: as for ``assign_roles``.
        axis: the key on the horizontal axis, if there is one.
        has_loose_points: whether lines may fall apart into points, so that a line style needs a marker.
        earlier: the layouts that the same figure already shows, whose looks are kept.
    Attributes:
        roles: the keys of each role.
        values: the values of each role's keys, in the order of the table.
        notes: name the keys that vary but have no role.
    Raises:
        UserError: if the key of ``style`` has too many values.
    """

    def __init__(
        self,
        rows: Sequence[Parameters],
        keys: Sequence[str],
        chosen: Mapping[str, str],
        *,
        axis: Sequence[str] = (),
        has_panels: bool = True,
        has_loose_points: bool = False,
        earlier: Sequence[KeyLayout] = (),
    ) -> None:
        self._keys = list(dict.fromkeys([*keys, *chosen.values()]))
        tuned = _find_tuned_keys(rows, [*axis, *self._keys], [*axis, *chosen.values()])
        self.notes = [f"{key} varies with {' and '.join(others)}" for key, others in tuned.items()]
        shown = [key for key in self._keys if key not in tuned]
        self.roles = _assign_to_table(rows, shown, chosen, has_panels=has_panels)
        if self.roles["style"] == self.roles["hue"]:  # a lone colour brings its own line style
            self.roles["style"] = ()
        self.values = {role: _list_values(rows, self.roles[role]) for role in ROLES}
        self._has_loose_points = has_loose_points
        self._names = {role: self._name_values(role) for role in ROLES}
        self._orders = {role: self._continue_order(role, earlier) for role in ("hue", "style")}
        if (count := len(self.values["style"])) > len(DASHES):
            raise UserError(
                f"{spell_option('style', self.roles['style'][0])}: has {count} values, but there are "
                f"{len(DASHES)} line styles; use {spell_option('hue')} or {spell_option('col')} for this key"
            )

    def _continue_order(self, role: str, earlier: Sequence[KeyLayout]) -> list[Values]:
        """Return the leading key's values in the order in which they get their looks."""
        alike = [layout for layout in earlier if layout.roles[role][:1] == self.roles[role][:1]]
        known = [value for layout in alike for value in layout._orders[role]]
        own = [values[:1] for values in self.values[role][:MAX_COLOURS]]
        return list(dict.fromkeys([*known, *own]))

    def _name_values(self, role: str) -> dict[Values, str]:
        names = name_combinations(self.roles[role], self.values[role], self._keys)
        return dict(zip(self.values[role], names, strict=True))

    def require_room(self) -> None:
        """Raise ``UserError`` if ``split`` would leave out some combinations."""
        if (count := len(self.values["hue"])) > MAX_COLOURS:
            raise UserError(_describe_crowding(self.roles["hue"], count, MAX_COLOURS, "colours"))
        if (count := len(self.values["col"]) * len(self.values["row"])) > MAX_FACETS:
            keys = self.roles["col"] + self.roles["row"]
            raise UserError(_describe_crowding(keys, count, MAX_FACETS, "panels"))

    def split[T](self, items: Iterable[T], read_parameters: Callable[[T], Parameters]) -> list[Facet[T]]:
        """Sort runs or their groups into panels, row by row, and into lines, as far as there is room."""
        members: dict[tuple[Values, ...], list[T]] = {}
        for item in items:
            parameters = read_parameters(item)
            place = tuple(tuple(parameters[key] for key in self.roles[role]) for role in ROLES)
            members.setdefault(place, []).append(item)
        lines = list(itertools.product(self.values["hue"][:MAX_COLOURS], self.values["style"]))
        facets = []
        for row, col in list(itertools.product(self.values["row"], self.values["col"]))[:MAX_FACETS]:
            series = [
                Series(self._join_names(hue=hue, style=style) or "all runs", self.choose_look(hue, style), x)
                for hue, style in lines
                if (x := members.get((hue, style, col, row)))
            ]
            facets.append(Facet(self._join_names(col=col, row=row), series))
        return facets

    def _join_names(self, **values: Values) -> str:
        return ", ".join(filter(None, (self._names[role][x] for role, x in values.items())))

    def list_names(self, role: str) -> list[str]:
        """Return the name of each value of a role that the figure shows."""
        return list(self._names[role].values())[:MAX_COLOURS]

    def choose_look(self, hue: Values, style: Values) -> SeriesLook:
        """Return the look of a line. What ``style`` does not take goes with the colour, for greyscale."""
        hues = self._orders["hue"]
        number = hues.index(hue[:1])
        look = choose_look(number)
        if len(hues) > len(PALETTE):
            look = replace(look, colour=_pick_from_rainbow(number, len(hues)))
        if not self.roles["style"]:
            return look
        of_style = choose_look(self._orders["style"].index(style[:1]))
        marker = of_style.marker if self._has_loose_points else look.marker
        return replace(look, dashes=of_style.dashes, marker=marker)


def _assign_to_table(
    rows: Sequence[Parameters], keys: Sequence[str], chosen: Mapping[str, str], *, has_panels: bool
) -> Roles:
    """Do as ``assign_roles``. A key that follows from another, as a tuned step from its algorithm, shares
    that one's role. Keys with a single value are named only if there are no others.
    """
    counts = {key: len(_list_values(rows, [key])) for key in keys}
    if not chosen and all(count == 1 for count in counts.values()):
        return {role: tuple(keys) if role == "hue" else () for role in ROLES}
    followers: dict[str, list[str]] = {}  # by the key that they follow
    for key in sorted(keys, key=lambda x: (x not in chosen.values(), x not in _ALGORITHM_KEYS, -counts[x])):
        leaders = [other for other in followers if len(_list_values(rows, [other, key])) == counts[other]]
        if key in chosen.values() or (counts[key] > 1 and not leaders):
            followers[key] = []
        elif counts[key] > 1:
            followers[leaders[0]].append(key)
    roles = assign_roles(
        {key: counts[key] for key in keys if key in followers}, chosen, has_panels=has_panels
    )
    return {role: tuple(x for key in roles[role] for x in (key, *followers[key])) for role in ROLES}


def _find_tuned_keys(
    rows: Sequence[Parameters], keys: Sequence[str], kept: Sequence[str]
) -> dict[str, tuple[str, ...]]:
    """Return the keys that follow only from several others together, each with those others.

    An example is the best step of each algorithm on each graph. It tells no lines apart, and a role of its
    own would scatter the lines that are to be compared. Algorithms and the keys in ``kept`` never count.
    """
    varying = [key for key in dict.fromkeys(keys) if len(_list_values(rows, [key])) > 1]
    grid = _find_full_grid(rows, varying, {*kept, *_ALGORITHM_KEYS})
    return {
        key: grid
        for key in varying
        if not any(
            len(_list_values(rows, [other, key])) == len(_list_values(rows, [other])) for other in grid
        )
    }


def _find_full_grid(rows: Sequence[Parameters], keys: Sequence[str], required: set[str]) -> tuple[str, ...]:
    """Return the most keys whose values occur in every combination, and decide the values of all others.

    They include those of the keys that are ``required``, and ``graph`` if possible. If there are no such
    keys, return all.
    """
    counts = {key: len(_list_values(rows, [key])) for key in keys}
    total = len(_list_values(rows, keys))
    ordered = sorted(keys, key=lambda key: key != GRAPH_KEY)
    for size in reversed(range(1, len(keys) + 1)):
        for grid in itertools.combinations(ordered, size):
            is_full = math.prod(counts[key] for key in grid) == total == len(_list_values(rows, grid))
            if is_full and required.intersection(keys).issubset(grid):
                return grid
    return tuple(keys)


def _list_values(rows: Sequence[Parameters], keys: Sequence[str]) -> list[Values]:
    return list(dict.fromkeys(tuple(row[key] for key in keys) for row in rows))


def _pick_from_rainbow(number: int, count: int) -> str:
    """Return one of more colours than the palette has. They keep the order of the values."""
    from matplotlib import colormaps
    from matplotlib.colors import to_hex

    return to_hex(colormaps["turbo"](np.linspace(0.05, 0.95, count)[number]))


def name_combinations(
    keys: Sequence[str], combinations: Sequence[Values], all_keys: Sequence[str]
) -> list[str]:
    """Return a short name for each combination, such as ``choco, step = 0.1``."""
    short_keys = [key.rpartition(".")[2] for key in all_keys]
    columns = []
    for k, key in enumerate(keys):
        values = _format_values([combination[k] for combination in combinations])
        if key in FUNCTION_KEYS:
            columns.append(drop_module_names(values))
        elif key == GRAPH_KEY:
            columns.append(values)
        else:
            short = key.rpartition(".")[2]
            name = short if short_keys.count(short) == 1 else key
            columns.append([f"{name} = {value}" for value in values])
    names = [blank_control_characters(", ".join(words)) for words in zip(*columns, strict=True)]
    return names or [""]


def _format_values(values: Sequence[object]) -> list[str]:
    rounded = [float(f"{x:.{_SHOWN_DIGITS}g}") if isinstance(x, float) else x for x in values]
    return list(map(str, rounded if len(set(rounded)) == len(set(values)) else values))
