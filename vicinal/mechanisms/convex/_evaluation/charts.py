"""Charts of the agents' power use under each shared limit, and of the limits' prices, period by period."""

from dataclasses import replace
from typing import TYPE_CHECKING

import numpy as np

from vicinal._base.spelling import format_count
from vicinal._results.judge.result import get_units
from vicinal.interface._run_data.chart import PeriodChart
from vicinal.mechanisms.convex._evaluation.bills import name_devices
from vicinal.mechanisms.convex._evaluation.period_times import label_periods
from vicinal.mechanisms.convex._protocol.convex_program import Array, broadcast_to_vector, largest_entry
from vicinal.mechanisms.convex._protocol.device_programs import list_hours
from vicinal.mechanisms.convex._protocol.schema import typed_inputs, typed_rules

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result
    from vicinal.interface.game import Game

# The overview shows at most this many shared limits, and a chart draws at most this many agents separately.
_MAX_SERIES = 6
_MAX_BOUND_TO_PEAK = (
    3.0  # A chart omits a limit's bound if the bound exceeds this multiple of the peak power use shown.
)


def list_charts(game: Game, result: Result) -> list[PeriodChart]:
    """Return overview charts of the most important shared constraints, then separate charts for every
    constraint.

    The overview shows overloaded limits first, then those with the highest prices.
    """
    rules = typed_rules(game.rules)
    prices, conflict = result.numbers.get("limit_prices", {}), result.numbers.get("conflict", {})
    uses = _assign_colours({name: _chart_power_use(game, result, name) for name in sorted(rules["limits"])})
    names = sorted(
        uses, key=lambda name: (name not in conflict, -largest_entry(np.abs(prices.get(name, 0.0))))
    )
    charts = [replace(uses[name], subject="") for name in names[:_MAX_SERIES]]
    if len(names) > _MAX_SERIES:
        charts[0] = replace(
            charts[0], title=f"{charts[0].title} ({_MAX_SERIES} of {len(names)} limits are drawn)"
        )
    if not prices:
        return [*charts, *uses.values()]
    tariff = broadcast_to_vector(next(iter(typed_inputs(game.private).values()))["tariff"], rules["periods"])

    unit = get_units(result).price or "money per energy"

    def chart_prices(title: str, limits: list[str], subject: str = "") -> PeriodChart:
        lines = {name: prices[name] for name in limits} | (
            {"(tariff)": tariff.tolist()} if tariff.any() else {}
        )
        return _add_times(PeriodChart("prices", title, unit, {}, lines, subject), game)

    charts.append(chart_prices("Prices of the limits", names[:_MAX_SERIES]))
    return [*charts, *uses.values(), *(chart_prices(f"Price of {name}", [name], name) for name in uses)]


def _add_times(chart: PeriodChart, game: Game) -> PeriodChart:
    hours = list_hours(next(iter(typed_inputs(game.private).values())))
    return replace(chart, times=label_periods(game.rules), widths=(hours / hours.max()).tolist())


def _assign_colours(charts: dict[str, PeriodChart]) -> dict[str, PeriodChart]:
    """Colour the layers of stacked charts so that a label has the same colour in every chart, unless
    another layer of the same chart already has that colour.
    """
    colour_by_label: dict[str, int] = {}
    coloured = dict(charts)
    for name, chart in sorted(charts.items(), key=lambda item: -len(item[1].stacked)):
        colours: dict[str, int] = {}
        for label in sorted(chart.stacked, key=lambda label: label not in colour_by_label):
            free = [k for k in range(_MAX_SERIES + 1) if k not in colours.values()]
            colours[label] = colour_by_label[label] if colour_by_label.get(label) in free else free[0]
            colour_by_label.setdefault(label, colours[label])
        coloured[name] = replace(chart, colours=colours)
    return coloured


def _label_layers(game: Game, result: Result, members: list[str]) -> dict[str, str]:
    """Return the label of each agent's layer in a stacked chart. If there are too many agents for a layer
    each, group them by kind of device. If all devices are of one kind, give the largest users a layer each
    and merge the rest.
    """
    labels = result.outcome_table.labels if result.outcome_table else {}
    names = {i: labels.get(i, i) for i in members}
    if len(members) <= _MAX_SERIES:
        return names
    kinds = {i: typed_inputs(game.private)[i]["device"]["device"] for i in members}
    if len(set(kinds.values())) > 1 or "household" in kinds.values():
        return kinds
    hours = list_hours(typed_inputs(game.private)[members[0]])
    ranked = sorted(members, key=lambda i: -np.abs(result.allocation[i]) @ hours)
    rest = ranked[_MAX_SERIES - 1 :]
    largest = {i: names[i] for i in ranked[: _MAX_SERIES - 1]}
    return largest | dict.fromkeys(rest, format_count(len(rest), "other"))


def _chart_power_use(game: Game, result: Result, limit: str) -> PeriodChart:
    """Return a stacked chart of the agents' power use under one shared limit, with lines for the total and
    for the limit's bounds.
    """
    rules, private = typed_rules(game.rules), typed_inputs(game.private)
    members = [i for i in result.allocation if limit in private[i]["coefficients"]]
    layers: dict[str, Array] = {}
    for agent, label in _label_layers(game, result, members).items():
        uses = [(label, np.array(result.allocation[agent]))]
        if len(members) > _MAX_SERIES and label == "household" and "by_period" in result.numbers:
            names = name_devices(private[agent])
            uses = [
                (kind, np.array([row[f"use.{agent}.{name}"] for row in result.by_period]))
                for name, kind in names.items()
            ]
        for name, use in uses:
            layers[name] = layers.get(name, 0.0) + private[agent]["coefficients"][limit] * use
    height, lines = largest_entry(np.abs(list(layers.values())).sum(0)), {"total": result.loads[limit]}
    for side, bound in rules["limits"][limit].items():
        if largest_entry(np.abs(bound)) <= _MAX_BOUND_TO_PEAK * height:
            lines[side] = broadcast_to_vector(bound, rules["periods"]).tolist()
    stacked = {label: layer.tolist() for label, layer in layers.items()}
    unit = get_units(result).amount or "power"
    return _add_times(PeriodChart("loads", f"Use under {limit}", unit, stacked, lines, limit), game)
