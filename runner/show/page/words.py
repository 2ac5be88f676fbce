"""What the page says of a run in words: whether it kept its promise, who got what, how series are called."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal.runner.show.table import groups

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from vicinal.interface.game import Game
    from vicinal.interface.legend import Legend, Quantity
    from vicinal.runner.judge.result import Result
    from vicinal.runner.record.parquet import Record

MOST_GOODS = 3  # of which each has a line of its own
MOST_NUMBERS_EACH = 6  # of an agent, in a line for all
# Numbers of links that a browser is sent: rounds are left out beyond.
MOST_NUMBERS = 200_000


def verdict(result: Result, legend: Legend) -> dict[str, Any]:
    """What the terminal's table says, and what a person should take with it.

    Returns:
        ``kept``, ``text`` (the broken promises in words), ``summary`` (lines), ``groups`` (the table).
    """
    return {
        "kept": result.passed,
        "text": result.verdict,
        "summary": list(summary(result.quantities, legend)),
        "groups": [
            {
                "title": title,
                "rows": [
                    {"name": row.name, "value": row.value, "remark": row.remark, "holds": row.holds}
                    for row in rows
                ],
            }
            for title, rows in groups(result)
        ],
    }


def summary(quantities: Iterable[Quantity], legend: Legend) -> Iterator[str]:
    """Who got most and least, and who paid whom; a line each."""
    for quantity in quantities:
        if quantity.of != "agent" or quantity.log or not quantity.values:
            continue
        if quantity.money:
            yield from _payments({i: own[0] for i, own in quantity.values.items() if own})
        elif quantity.share:
            count = max(map(len, quantity.values.values()))
            for k in range(min(count, MOST_GOODS)):
                amounts = {i: own[k] for i, own in quantity.values.items() if len(own) > k}
                of = f"{called(quantity.each, k, legend)}: " if count > 1 else ""
                yield from (f"{of}{line}" for line in _shares(amounts, legend.givers))
        elif said := _common(quantity, legend):
            yield said


def called(each: str, k: int, legend: Legend) -> str:
    """The name of one of several goods, features, ...: the one that the scenario gives, or its number."""
    names = legend.names.get(each, ())
    return names[k] if k < len(names) else f"{each} {k}"


def _shares(amounts: Mapping[str, float], givers: frozenset[str]) -> Iterator[str]:
    gets = {i: x for i, x in amounts.items() if x > 0 and i not in givers}
    gives = {i: abs(x) for i, x in amounts.items() if x < 0 or (i in givers and x > 0)}
    for verb, own in (("get", gets), ("give", gives)):
        if not own:
            continue
        low, high = min(own, key=lambda i: own[i]), max(own, key=lambda i: own[i])
        if len(own) == 1:
            yield f"{high} {verb}s {own[high]:.4g}"
        elif f"{own[low]:.4g}" == f"{own[high]:.4g}":
            yield f"{len(own):,} agents {verb} {own[high]:.4g} each"
        else:
            yield f"{len(own):,} agents {verb} {own[low]:.4g} ({low}) to {own[high]:.4g} ({high})"


def _common(quantity: Quantity, legend: Legend) -> str:
    """What is the same for all, or its range; "" for long lists."""
    rows = [own for own in quantity.values.values() if own]
    count = max(map(len, rows), default=0)
    if not 0 < count <= MOST_NUMBERS_EACH or min(map(len, rows)) < count:
        return ""
    said = []
    for k in range(count):
        low, high = min(own[k] for own in rows), max(own[k] for own in rows)
        span = f"{low:.4g}" if f"{low:.4g}" == f"{high:.4g}" else f"{low:.4g} to {high:.4g}"
        said.append(f"{span} ({called(quantity.each, k, legend)})" if count > 1 else span)
    return f"{quantity.key}: {', '.join(said)}"


def _payments(taxes: Mapping[str, float]) -> Iterator[str]:
    if not taxes:
        return
    low, high = min(taxes, key=lambda i: taxes[i]), max(taxes, key=lambda i: taxes[i])
    said = [f"{high} pays most, {taxes[high]:.4g}"] if taxes[high] > 0 else []
    said += [f"{low} receives most, {-taxes[low]:.4g}"] if taxes[low] < 0 else []
    if said:
        yield "money: " + "; ".join(said)


def series(quantities: Iterable[Quantity]) -> dict[str, dict[str, Any]]:
    """How the series of a record are called, by the first part of their names."""
    return {
        quantity.name: {
            "title": quantity.title,
            "unit": quantity.unit,
            "each": quantity.each,
            "share": quantity.share,
            "money": quantity.money,
            "log": quantity.log,
            "distance": quantity.distance,
        }
        for quantity in quantities
        if quantity.of == "agent"
    }


def links(result: Result, record: Record, game: Game) -> list[dict[str, Any]]:
    """Loads and prices of links over the rounds, as far as the record has them.

    Returns:
        For each quantity ``key``, ``title``, ``unit``, ``names`` (L), ``rounds`` (R) and ``values`` (R, L),
        None where nothing is known.
    """
    part = next((part for part in result.components if part.stranded is None), None)
    found = []
    for quantity in result.quantities:
        if quantity.of != "link":
            continue
        read = quantity.read(record, game, part) if quantity.read is not None and len(record) else None
        if read is not None:
            rounds, values, names = read
            every = max(1, math.ceil(values.size / MOST_NUMBERS))
            keep = np.unique(np.append(np.arange(0, len(rounds), every), len(rounds) - 1))
            rounds, values = rounds[keep].tolist(), values[keep].tolist()
            if all(quantity.values.get(name) for name in names):  # end on the result
                before = sum(round_ < result.rounds - 1 for round_ in rounds)
                rounds = [*rounds[:before], result.rounds - 1]
                values = [*values[:before], [quantity.values[name][0] for name in names]]
        else:  # the end is known all the same
            final = quantity.values or quantity.targets
            names, rounds = tuple(final), [result.rounds - 1]
            values = [[own[0] for own in final.values()]]
        found.append(
            {
                "key": quantity.key,
                "title": quantity.title,
                "unit": quantity.unit,
                "names": list(names),
                "rounds": rounds,
                "values": [_plain(row) for row in values],
            }
        )
    return found


def _plain(row: Sequence[float]) -> list[float | None]:
    return [float(f"{x:.6g}") if math.isfinite(x) else None for x in row]
