"""The keys that a series needs because its file can be read in several ways, and the refusal that names them.

A reader goes on with any of the readings after such a doubt, so that one refusal can name all the keys.
"""

import itertools
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from types import EllipsisType
from typing import TYPE_CHECKING, NamedTuple

from vicinal._base.spelling import choose_spelling
from vicinal.interface.errors import Problem, format_name_list

if TYPE_CHECKING:
    from vicinal.mechanisms.convex._series.series_options import SeriesRequest


class OpenKey(NamedTuple):
    """A key that is missing, its sensible values, and what in the file leaves it open."""

    name: str
    choices: Sequence[object]
    cause: str


def ask_about_gaps(cause: str) -> OpenKey:
    """Return the open key for times without a value."""
    return OpenKey("gaps", ("zero", "previous"), cause)


def explain_open_keys(series: Iterable[tuple[SeriesRequest, Mapping[str, OpenKey]]]) -> list[Problem]:
    """Return the errors of the series that lack keys. Those that lack the same in one file share an error."""
    groups: dict[object, list[tuple[SeriesRequest, Mapping[str, OpenKey]]]] = {}
    for request, keys in series:
        if keys:
            groups.setdefault((request.options.file or request.key, *keys), []).append((request, keys))
    return [_explain(*first, [other.key for other, _ in others]) for first, *others in groups.values()]


def _explain(request: SeriesRequest, keys: Mapping[str, OpenKey], alike: Sequence[str]) -> Problem:
    lines = [f"{'these keys, each' if len(keys) > 1 else 'this key,'} with the value that is true of it:"]
    lines += [
        f"    {name} = {' or '.join(map(_format_toml, choices))}  # {cause}"
        for name, choices, cause in keys.values()
    ]
    lines += _list_examples(request, {name: key.choices[0] for name, key in keys.items()})
    if alike:
        lines.append(f"  The same keys are missing for {format_name_list(alike, 3)}.")
    source = request.options.file or "the series"
    return Problem(request.key, f"{source} can be read in several ways", "\n".join(lines))


def _list_examples(request: SeriesRequest, added: Mapping[str, object]) -> list[str]:
    """Return the series with further keys, as it is written in each place in which it may stand."""
    name = request.key.rpartition(".")[2]
    keys = request.options.model_dump(exclude_defaults=True, exclude={"data"}) | dict(added)
    if request.options.file is None:
        return ["  For example:", f"    {_format_python(name, {'data': ..., **keys})}"]
    lines = ["  For example, in a scenario:", f"    {name} = {_format_toml(keys)}"]
    if in_python := choose_spelling(command="", python=_format_python(name, keys)):
        lines += ["  In Python:", f"    {in_python}"]
    if request.owner.agent:
        headings, cells = zip(*_list_columns(name, added), strict=True)
        lines += [
            "  As further columns of a table of agents, in the rows that name this file:",
            f"    {','.join(headings)}",
            f"    {','.join(cells)}",
        ]
    return lines


def _list_columns(name: str, value: object) -> list[tuple[str, str]]:
    """Return the dotted headings and the cells that state a value in a CSV file."""
    if isinstance(value, dict | list):
        items = value.items() if isinstance(value, dict) else enumerate(value)
        return [column for key, item in items for column in _list_columns(f"{name}.{key}", item)]
    if not isinstance(value, str):
        return [(name, json.dumps(value))]
    return [(name, '"' + value.replace('"', '""') + '"' if re.search('[,"]', value) else value)]


def _format_python(name: str, value: object) -> str:
    """Return one entry of a dict."""
    if isinstance(value, dict):
        text = f"{{{', '.join(itertools.starmap(_format_python, value.items()))}}}"
    else:
        text = {bool: str(value), EllipsisType: "..."}.get(type(value)) or _format_toml(value)
    return f"{_format_toml(name)}: {text}"


def _format_toml(value: object) -> str:
    if not isinstance(value, dict):
        return json.dumps(value, ensure_ascii=False)
    names = (name if re.fullmatch(r"[A-Za-z_]+", name) else _format_toml(name) for name in value)
    pairs = (f"{name} = {_format_toml(item)}" for name, item in zip(names, value.values(), strict=True))
    return f"{{ {', '.join(pairs)} }}"
