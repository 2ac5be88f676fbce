"""Time series extracted from a run's recorded measurements, with one plotted line per agent or link."""

import math
from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any, Literal

import numpy as np
from numpy.typing import NDArray

from vicinal._functions.agent_errors import fill_forward
from vicinal._results.judge.departures import find_departed_agents
from vicinal._show.figures.thinning import Thinning, find_gaps, has_more_on_disk, read_whole_curves
from vicinal.errors import UserError
from vicinal.interface.errors import format_name_list
from vicinal.interface.suggestions import did_you_mean
from vicinal.node.protocol._rules.world import WORLD, WORLD_PREFIX
from vicinal.topologies._graphs.agent_names import name_agent

if TYPE_CHECKING:
    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal.interface._run_data.record import Record
    from vicinal.interface.legend import Quantity

Vector = NDArray[np.float64]
_VISIBLE_FRACTION = 0.01  # of a panel's height; about the width of a line
_ENDINGS = {"inf": "ended as ∞", "-inf": "ended as -∞", "nan": "ended as NaN"}
_COMBINATIONS: dict[str, Callable[..., Vector]] = {"mean": np.nanmean, "sum": np.nansum}


@dataclass(frozen=True, slots=True)
class QuantitySeries:
    """The values of one quantity in each recorded round.

    Attributes:
        title: the panel title.
        axis: the y-axis label, including the unit.
        rounds: round numbers or their positions on another axis, shape (rounds,), ascending.
        values: shape (rounds, lines); NaN where there is no data.
        names: the agent or link of each line.
        targets: the value each line should converge to, shape (lines,); NaN if unknown.
        log: whether the quantity is a distance, plotted on a log axis.
        of: whether each line is an ``agent``, a ``link``, an entry of a measurement of the ``world``, or
            ``all`` agents combined.
        target: description of the targets.
        drawstyle: how matplotlib joins the points. An async agent's value holds until its next sample.
        departures: agent -> "left", "died" or a text like "ended as ∞", if its line ends for that reason.
        thinning: what the lines leave out.
        dense_rows: the number of rows before ``thinning.gaps_from``, or None if there are no such gaps.
        nodes: each agent's node, unless the agents are known only by ids.
    """

    title: str
    axis: str
    rounds: NDArray[Any]
    values: Vector
    names: tuple[str, ...]
    targets: Vector
    log: bool = False
    of: str = "agent"
    target: str = "the optimum"
    drawstyle: Literal["default", "steps-post"] = "default"
    departures: Mapping[str, str] = field(default_factory=dict)
    thinning: Thinning = field(default_factory=Thinning)
    dense_rows: int | None = None
    nodes: Mapping[str, Hashable] = field(default_factory=dict)

    @property
    def labels(self) -> list[str]:
        """The ``names`` as people read them."""
        return [name_agent(name, self.nodes) for name in self.names]

    def restrict_to_agents(self, names: Sequence[str], where: str) -> QuantitySeries:
        """Return the series restricted to these agents. A series of links is returned unchanged.

        Raises:
            UserError: if one of the agents was not recorded.
        """
        if self.of != "agent":
            return self
        for name in names:
            if name not in self.names:
                raise UserError(
                    f"agent {name_agent(name, self.nodes)}: not recorded in {where}; expected one of "
                    f"{format_name_list(self.labels)}{did_you_mean(name, self.labels)}"
                )
        indices = [self.names.index(name) for name in names]
        return replace(
            self, values=self.values[:, indices], names=tuple(names), targets=self.targets[indices]
        )


def series_of_quantity(
    run: PlottedRun, quantity: Quantity, piece: Record | None = None
) -> list[QuantitySeries]:
    """Return the recorded time series of a quantity, or [] if it was not recorded. A vector quantity gives
    one series per entry, such as one per good. A ``piece`` of the record takes the place of the run's.
    """
    if quantity.read is None:
        rounds, values, names = (piece or run.record).goods(quantity.name)
        if rounds.size and rounds[0] == 1 and run.start_values:
            start = _tabulate_start_values(run, quantity.name, values.shape[2])
            # The first sample serves if a value did not change.
            start = np.where(np.isnan(start), values[:1], start)
            rounds, values = np.append(0, rounds), np.concatenate([start, values])
    elif run.directory is not None and run.loaded.family._list_unrepeatable(run.loaded, run.directory):
        return []  # these curves are computed from the record, which would give wrong ones
    else:
        if quantity.key not in run.derived_curves:
            derived = quantity.read(run.record, run.loaded.game(), run.largest_component)
            run.derived_curves[quantity.key] = derived
        if (recorded := run.derived_curves[quantity.key]) is None:
            return []
        rounds, lines, names = recorded
        values = lines[:, :, None]
    if not rounds.size:
        return []
    if quantity.of == "world" and WORLD in names:
        return [_build_world_series(quantity, rounds, values[:, names.index(WORLD)])]
    count = values.shape[2]
    targets = _tabulate_targets(quantity, names, count)
    departures = {i: "left" if i in run.result.left else "died" for i in find_departed_agents(run.result)}
    link_names = {**run.loaded.nodes, **run.result.presentation.get("link_names", {})}
    entries = run.result.presentation.get("names", {}).get(quantity.each, ())
    if len(entries) != count:
        entries = [f"{quantity.each} {k} of {count}" for k in range(count)]
    return [
        _drop_unrecorded(
            QuantitySeries(
                f"{quantity.title}, {entries[k]}" if count > 1 else quantity.title,
                f"{quantity.name.replace('_', ' ')} ({quantity.unit})",
                rounds,
                values[:, :, k],
                names,
                targets[:, k],
                quantity.log,
                quantity.of,
                quantity.target,
                "steps-post" if run.loaded._has_async_agents else "default",
                _describe_endings(run, quantity.name, k) | departures if quantity.of == "agent" else {},
                nodes=link_names if quantity.of == "link" else run.loaded.nodes,
            )
        )
        for k in range(count)
    ]


def _describe_endings(run: PlottedRun, name: str, entry: int) -> dict[str, str]:
    """Return a text for each agent whose line ends before a last value that cannot be drawn."""
    texts = {i: last.get(f"{name}.{entry}", last.get(name)) for i, last in run.last_not_finite.items()}
    return {i: _ENDINGS[text] for i, text in texts.items() if text in _ENDINGS}


def _build_world_series(
    quantity: Quantity, rounds: NDArray[np.int64], lines: NDArray[np.float64]
) -> QuantitySeries:
    """Return one series with a line for each entry of a quantity that the world has recorded."""
    count = lines.shape[1]
    labels = tuple(f"entry {k}" for k in range(count)) if count > 1 else (WORLD,)
    axis = f"{quantity.name.removeprefix(WORLD_PREFIX).replace('_', ' ')} ({quantity.unit})"
    return QuantitySeries(quantity.title, axis, rounds, lines, labels, np.full(count, np.nan), of="world")


def _tabulate_targets(quantity: Quantity, names: Sequence[str], count: int) -> NDArray[np.float64]:
    """Return a row of ``count`` expected final values for each name, with NaN where none can be drawn."""
    unknown = [math.nan] * count
    # A protocol may record a vector of a different length than its final result. The expected final values
    # (targets) then have the wrong length for the recorded vector, so ignore those targets.
    matching = {name: target for name, target in quantity.targets.items() if len(target) == count}
    if quantity.log:  # a logarithmic axis cannot show a target of zero
        matching = {name: target for name, target in matching.items() if any(target)}
    return np.array([matching.get(name, unknown) for name in names], float).reshape(-1, count)


def _tabulate_start_values(run: PlottedRun, name: str, count: int) -> Vector:
    """Return the values at second 0, with shape (1, agents, entries)."""
    entries = [f"{name}.{k}" for k in range(count)] if count > 1 else [name]
    starts = (run.start_values.get(agent, {}) for agent in run.record.agents)
    return np.array([[[start.get(entry, math.nan) for entry in entries] for start in starts]])


def series_by_key(run: PlottedRun, key: str) -> list[QuantitySeries]:
    """Return the time series of the quantity that ``vicinal plot --what KEY`` selects, or [] if the run has
    no such quantity.
    """
    return [
        series
        for quantity in run.quantities
        if quantity.key == key
        for series in series_of_quantity(run, quantity)
    ]


def read_drawn_series(run: PlottedRun, key: str, agents: Sequence[str]) -> list[QuantitySeries]:
    """Return the series of ``series_by_key`` from all stored rounds, at their positions on the horizontal
    axis, and restricted to any ``agents``. With ``run.combine``, the agents' lines become one.

    Raises:
        UserError: if one of the agents was not recorded.
    """
    drawn = []
    for quantity in run.quantities:
        for entry, sample in enumerate(series_of_quantity(run, quantity) if quantity.key == key else ()):
            series = _select_lines(sample, run, agents)
            rounds, values = series.rounds, series.values
            thinning = find_gaps(rounds, run.record.thinned_from)
            if thinning.gaps_from is not None and quantity.read is None and has_more_on_disk(run):
                tabulate = partial(_tabulate_piece, run, quantity, entry, sample, agents)
                rounds, values, thinning = read_whole_curves(run, quantity.name, rounds[-1], tabulate)
            dense = None if thinning.gaps_from is None else int(rounds.searchsorted(thinning.gaps_from))
            x = run.locate_rounds(rounds, of_world=series.of == "world")
            drawn.append(replace(series, rounds=x, values=values, thinning=thinning, dense_rows=dense))
    return drawn


def _select_lines(series: QuantitySeries, run: PlottedRun, agents: Sequence[str]) -> QuantitySeries:
    if agents:
        series = series.restrict_to_agents(agents, run.label)
    return _combine_agents(series, run.combine) if run.combine and series.of == "agent" else series


def _tabulate_piece(
    run: PlottedRun,
    quantity: Quantity,
    entry: int,
    sample: QuantitySeries,
    agents: Sequence[str],
    piece: Record,
) -> tuple[NDArray[Any], Vector]:
    """Return the rounds and values that a piece of the record gives the lines that ``sample`` would have."""
    part = series_of_quantity(run, quantity, piece)[entry]
    values = np.full((part.rounds.size, len(sample.names)), np.nan)
    values[:, np.isin(sample.names, part.names)] = part.values[:, np.isin(part.names, sample.names)]
    lines = _select_lines(replace(sample, rounds=part.rounds, values=values), run, agents)
    return lines.rounds, lines.values


def apply_combination(runs: Sequence[PlottedRun], combine: str | None, option: str = "") -> list[PlottedRun]:
    """Return the runs, set to draw the mean or the sum of their agents' latest values.

    Raises:
        UserError: if ``combine`` is neither of these nor None. ``option`` prefixes the option's name.
    """
    if combine is None:
        return list(runs)
    if combine not in _COMBINATIONS:
        raise UserError(f"{option}combine {combine}: expected mean or sum")
    return [replace(run, record=run.filled_record, combine=combine) for run in runs]


def _combine_agents(series: QuantitySeries, combine: str) -> QuantitySeries:
    has_value = ~np.isnan(series.values).all(axis=1)
    with np.errstate(over="ignore"):  # a diverging run
        values = _COMBINATIONS[combine](series.values[has_value], axis=1, keepdims=True)
    return replace(
        series,
        title=f"{series.title}: {combine} over agents",
        rounds=series.rounds[has_value],
        values=values,
        names=(combine,),
        targets=np.full(1, np.nan),
        of="all",
        departures={},
    )


def ends_at_values(series: QuantitySeries, values: Mapping[str, float], *, further_steps: int = 2) -> bool:
    """Return whether each agent's line ends at its entry of ``values``, as far as a figure can show.

    An agent may update its value after its last record, so a line may be off by ``further_steps`` times its
    last change.
    """
    columns = [k for k, name in enumerate(series.names) if name in values]
    if series.of != "agent" or not columns:
        return False
    filled = fill_forward(series.values[:, columns])
    last_changes = np.nan_to_num(np.abs(filled[-1] - filled[-2:][0]))
    slack = further_steps * last_changes + _VISIBLE_FRACTION * (np.nanmax(filled) - np.nanmin(filled))
    return bool((np.abs(filled[-1] - [values[series.names[k]] for k in columns]) <= slack).all())


def describe_run_line(run_series: Sequence[QuantitySeries], median: str) -> str:
    """Return the title of a panel with one line per run. ``median`` says what such a line is by default."""
    series = run_series[0]
    labels = {label for each in run_series for label in each.labels}
    if series.of == "agent" and len(labels) == 1:
        return f"{series.title}: agent {labels.pop()}"
    if series.of == "all" or (series.of == "world" and len(series.names) == 1):
        return series.title
    if series.log or series.of == "link":
        return f"{series.title}: maximum"
    return f"{series.title}: {median} over {'entries' if series.of == 'world' else 'agents'}"


def _drop_unrecorded(series: QuantitySeries) -> QuantitySeries:
    """Return the series without the agents or links that have no recorded value."""
    keep = np.flatnonzero(~np.isnan(series.values).all(axis=0))
    names = tuple(series.names[k] for k in keep)
    return replace(series, values=series.values[:, keep], names=names, targets=series.targets[keep])
