"""Assembly of figures from vertically stacked panels, for one run or several."""

import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np

from vicinal._base.spelling import format_count, spell_option
from vicinal._caller.request.notices import log_notice
from vicinal._functions.agent_sample import count_sample, format_sample
from vicinal._functions.measurements import ESTIMATE
from vicinal._results.judge.departures import has_started_again
from vicinal._results.record.run_files.series import read_run_error
from vicinal._show.figures import band_panels, convergence, graph, lines, outcome_panels
from vicinal._show.figures.bands import remove_captions
from vicinal._show.figures.canvas import (
    MAX_LOOKS,
    UNNAMED_RUN,
    FigureStyle,
    PlotUnavailable,
    axes_size_inches,
    create_empty_figure,
    format_scientific,
    room_beside_panel,
    save_figure,
    use_style,
)
from vicinal._show.figures.edits import keep_ticks_true, prepare_for_edits
from vicinal._show.figures.glyphs import warn_of_missing_glyphs
from vicinal._show.figures.horizontal_axis import (
    MissingAxis,
    format_horizontal_axis,
    is_world_axis,
    place_on_axis,
    require_common_clock,
)
from vicinal._show.figures.keys import build_legend, move_key, set_legend_label
from vicinal._show.figures.layout import MARGIN, fit_texts, measure_legend
from vicinal._show.figures.node_states import list_state_keys
from vicinal._show.figures.partitions import shade_partitions
from vicinal._show.figures.period_charts import draw_period_chart, list_period_charts
from vicinal._show.figures.presence_panel import PRESENCE_PANEL, draw_presence, find_absences
from vicinal._show.figures.round_axis import mixes_clocks, share_round_axis
from vicinal._show.figures.rounds_panel import (
    ROUNDS_PANEL,
    counts_rounds_to_tolerance,
    draw_rounds_to_tolerance,
)
from vicinal._show.figures.series import describe_run_line, ends_at_values, read_drawn_series, series_by_key
from vicinal._show.figures.wrapping import wrap_text
from vicinal._show.round_counts import describe_moves
from vicinal.errors import UserError
from vicinal.interface.errors import format_name_list
from vicinal.interface.suggestions import did_you_mean
from vicinal.node._user_code.importable import name_for_display

if TYPE_CHECKING:
    import os

    from matplotlib.axes import Axes
    from matplotlib.axis import Axis
    from matplotlib.figure import Figure

    from vicinal._results.judge.result import Result
    from vicinal._show.figures.plotted_run import PlottedRun
    from vicinal._show.figures.series import QuantitySeries
    from vicinal._show.figures.thinning import Thinning

# The figure panels that a user can request for any run. A run also offers panels for its own quantities, such
# as allocations, named by ``Quantity.key``.
STANDARD_PANELS = ("convergence", "messages", "graph")
MAX_RUNS = MAX_LOOKS  # more lines of one panel could not be told apart
MAX_GRAPHS = 4
MAX_PANELS = 40
MAX_GOODS = 3  # With more goods than this, the default figure omits the per-good panels.
# The maximum number of line plots in a run's default figure, if that figure has no convergence plot.
_OVERVIEW_PANELS = 8
_TALL = 4.1  # the height of a tall panel, in inches
_FLAT = 2.3  # the height of a flat panel, in inches
_SIDE = 5.4  # the side length of a graph drawing, in inches
_BESIDE_BAR = 0.86  # the fraction of the figure's width that the colour bar leaves free
_HANDLE_LENGTH = 3.4  # in font sizes; a legend's line must show its dashes beside its marker
_DIAGRAM_HINT = (
    "For a space-time diagram of the messages, run with trace=True and open the page of "
    'result.save_page(FILE); its view "time" has the button "save SVG"'
)
_VERDICTS = {"passed": "", "not converged": "checks failed (not converged)", "failed": "checks failed"}
DEFAULT_STYLE = FigureStyle()


@dataclass(frozen=True, slots=True)
class FigurePanel:
    """One panel of a figure.

    Attributes:
        title: the panel's title, or empty if the figure's title is enough.
        inches: the panel's height.
        rounds: whether the x axis shows the course of the run, by default in rounds.
        draw: callback that takes the axes and their height in inches.
        curves: whether the height may be scaled. False for graph drawings.
        x: the axis from ``X_AXES`` that shows that course, or None for the record's own numbering.
        from_record: whether it shows recorded values although its x axis is not the course of the run.
        of_agents: False for the world's measurements, which no sample of agents limits.
        thinnings: what its curves leave out.
        titles_sample: whether its title says how many agents were recorded, if not all were.
    """

    title: str
    inches: float
    rounds: bool
    draw: Callable[[Axes, float], None]
    curves: bool = True
    x: str | None = None
    from_record: bool = False
    of_agents: bool = True
    thinnings: Sequence[Thinning] = ()
    titles_sample: bool = False


@dataclass(frozen=True, slots=True)
class _PanelOptions:
    """The user's choices that apply to all panels; see ``draw_and_save_figure`` and ``FigureStyle``."""

    agents: Sequence[str]
    nodes: str
    width: float
    scale: str
    x: str | None = None


def overview_panel_names(run: PlottedRun) -> tuple[str, ...]:
    """Return the names of the panels to draw by default for a single run.

    A run that recorded no progress towards a target gets its recorded quantities. It also gets its graph if
    there are none, or if the agents return different values that they do not show.
    """
    if charts := list_period_charts(run):
        progress = ["convergence"] if _shows_convergence(run) else []
        return (*dict.fromkeys(chart.key for chart in charts), *progress)
    if not _shows_convergence(run):
        keys = _default_curve_keys(run)
        return (*keys, "graph") if not keys or _needs_graph(run, keys) else keys
    first = run.quantities[0]
    has_many_goods = (
        max((len(x) for x in (*first.targets.values(), *first.values.values())), default=1) > MAX_GOODS
    )
    # If the correct values of a per-link quantity are known, the convergence panel already plots its error.
    # Only the other per-link quantities need a panel of their own.
    links = [q.key for q in run.quantities if q.of == "link" and q.values and not q.targets]
    world = [q.key for q in run.quantities if q.of == "world"][: _OVERVIEW_PANELS // 2]
    # A record of only some agents may not suffice for the curves, such as the loads of links.
    others = [key for key in (*links[:1], *world) if series_by_key(run, key)]
    return ("convergence", *(() if has_many_goods else (first.key,)), *others)


def _needs_graph(run: PlottedRun, keys: Sequence[str]) -> bool:
    """Return whether the agents return different values, at which none of these quantities' curves end."""
    returned = graph.final_values(run, graph.DEFAULT_NODE_QUANTITY)[1]
    values = np.array(list(returned.values()) or [0.0])
    if np.ptp(values) <= graph.EQUAL_WITHIN * np.abs(values).max():
        return False
    return not any(ends_at_values(series, returned) for key in keys for series in series_by_key(run, key))


def default_panel_names(
    runs: Sequence[PlottedRun], x: Sequence[str] = (), nodes: str = graph.DEFAULT_NODE_QUANTITY
) -> list[str]:
    """Return the names of the panels to draw when the user names none.

    ``x`` and bands ask for curves, and ``nodes`` for the graph if the runs have those values.
    """
    if nodes != graph.DEFAULT_NODE_QUANTITY and _can_colour_graphs(runs, nodes):
        return list(dict.fromkeys([*default_panel_names(runs, x), "graph"]))
    if x or runs[0].in_band:
        curves = [] if any(map(_shows_convergence, runs)) else _common_curve_keys(runs)
        # An axis against itself shows nothing.
        return [key for key in curves if key not in x or not is_world_axis(key)] or curves or ["convergence"]
    outcome = []
    if any(map(_needs_outcome_panel, runs)) and outcome_panels.list_outcome_panels(runs, ()):
        outcome.append("outcome")
    if _is_one_game(runs):
        return [*outcome, "stages"]
    if len(runs) == 1:
        keys = overview_panel_names(runs[0])
        if outcome and "allocations" in keys and len(series_by_key(runs[0], "allocations")) > MAX_GOODS:
            keys = tuple(key for key in keys if key != "allocations")
        return [*outcome, *keys, *([PRESENCE_PANEL] if find_absences(runs[0]) else [])]
    return _comparison_panel_names(runs, outcome)


def _is_one_game(runs: Sequence[PlottedRun]) -> bool:
    """Return whether there is one run, and its result has the beliefs of a dynamic game by stage."""
    return len(runs) == 1 and {"believed", "equilibrium"} <= runs[0].result.numbers.keys()


def _can_colour_graphs(runs: Sequence[PlottedRun], nodes: str) -> bool:
    """Return whether the runs' graphs can stand side by side, each with the values that ``nodes`` names."""
    if len(runs) > MAX_GRAPHS or runs[0].in_band:
        return False
    is_quantity = all(nodes in graph.list_node_quantities(run, nodes) for run in runs)
    return is_quantity or nodes in list_state_keys(runs)


def choose_overview_axes(run: PlottedRun, panel_names: Sequence[str]) -> list[str]:
    """Return ``["steps"]`` if these panels show only what was recorded at a world's steps, and else []."""
    try:
        placed = place_on_axis(run, "steps")
    except MissingAxis:
        return []
    all_series = [series for name in panel_names for series in series_by_key(run, name)]
    positions = [placed.locate_rounds(x.rounds, of_world=x.of == "world") for x in all_series]
    if "convergence" in panel_names:
        positions.append(placed.locate(convergence.error_per_round(run).rounds))
    # What the agents record after the last step would all stand at that step.
    is_at_steps = all(not (steps % 1.0).any() and np.diff(steps).all() for steps in positions)
    return ["steps"] if positions and is_at_steps else []


def _comparison_panel_names(runs: Sequence[PlottedRun], outcome: list[str]) -> list[str]:
    """Return the default panels for several runs. ``outcome`` is the panel of their final values, if any."""
    if outcome:
        measures = {run.quantities[0].distance if _shows_convergence(run) else None for run in runs}
        return [*outcome, "convergence"] if len(measures) == 1 and None not in measures else outcome
    if any(_shows_convergence(run) for run in runs):
        return (
            ["convergence", ROUNDS_PANEL] if all(map(counts_rounds_to_tolerance, runs)) else ["convergence"]
        )
    return _common_curve_keys(runs) or ["graph"]


def _common_curve_keys(runs: Sequence[PlottedRun]) -> list[str]:
    first, *others = map(_default_curve_keys, runs)
    return [key for key in first if all(key in keys for keys in others)]


def _needs_outcome_panel(run: PlottedRun) -> bool:
    """Return whether the default figure needs a panel of the final allocation. The panel is needed if the run
    allocates something and no other panel shows each agent's share.
    """
    table = run.result.outcome_table if run.ended else None
    if table is None or "allocation" not in table.columns or list_period_charts(run):
        return False
    return bool(table.suppliers) or not _shows_convergence(run) or run.quantities[0].name != "allocation"


def _shows_convergence(run: PlottedRun) -> bool:
    """Return whether the run's error is known in at least two rounds."""
    if not len(run.record):
        return False
    curves = (convergence.error_per_round(run), convergence.partial_error_per_round(run))
    return sum(int(np.isfinite(curve.values).sum()) for curve in curves) > 1


def _default_curve_keys(run: PlottedRun) -> tuple[str, ...]:
    """Choose the quantities to plot as curves in the default figure, and return their keys.

    A quantity must have been recorded in at least two rounds, and must still fit into the figure.
    """
    keys, free_panels = [], _OVERVIEW_PANELS if len(run.record) else 0
    quantities = sorted(run.quantities, key=lambda quantity: quantity.of != "world")
    for key in dict.fromkeys(quantity.key for quantity in quantities if quantity.key not in STANDARD_PANELS):
        series = series_by_key(run, key) if free_panels else []
        if 0 < len(series) <= free_panels and series[0].rounds.size > 1:
            keys.append(key)
            free_panels -= len(series)
    return tuple(keys)


def draw_and_save_figure(
    runs: Sequence[PlottedRun],
    what: Sequence[str],
    path: str | os.PathLike[str],
    *,
    agents: Sequence[str] = (),
    nodes: str = graph.DEFAULT_NODE_QUANTITY,
    look: FigureStyle = DEFAULT_STYLE,
    x: Sequence[str] = (),
    warn: Callable[[str], None] = log_notice,
) -> None:
    """Draw a figure and save it atomically. The suffix of ``path`` selects the format.

    Args:
        runs: one run, or several to compare.
        what: names from ``STANDARD_PANELS`` or keys of quantities. Each gives one panel, or one per good.
        agents: the agents to plot; empty means all.
        nodes: key of the quantity shown on the nodes of a graph.
        look: size and fonts.
        x: names from ``X_AXES``. Each panel of curves is drawn against each of them.
        warn: receives the notice on missing glyphs.

    Raises:
        UserError: if a name is unknown or the runs have no data for it.
        PlotUnavailable: if matplotlib is not installed.
        OSError: if the file cannot be written.
    """
    with use_style(look.rc_params):
        figure = build_figure(runs, what, agents=agents, nodes=nodes, look=look, x=x, warn=warn)
        save_figure(figure, path, look.dpi)


@use_style({})
def build_figure(
    runs: Sequence[PlottedRun],
    what: Sequence[str],
    *,
    agents: Sequence[str] = (),
    nodes: str = graph.DEFAULT_NODE_QUANTITY,
    look: FigureStyle = DEFAULT_STYLE,
    x: Sequence[str] = (),
    warn: Callable[[str], None] = log_notice,
) -> Figure:
    """Return the matplotlib figure without saving it. See ``draw_and_save_figure`` for the arguments."""
    panels = _all_panels(runs, what, _PanelOptions(agents, nodes, look.width, look.scale), x)
    if len(panels) > MAX_PANELS:
        raise UserError(
            f"{len(panels)} panels; expected at most {MAX_PANELS}: leave out some of {spell_option('what')}"
        )
    if len(panels) == 1 and panels[0].rounds:
        panels = [replace(panels[0], inches=max(panels[0].inches, _TALL))]
    # Scale only the panels with curves; a graph drawing must keep its aspect ratio.
    heights = [panel.inches * (look.height_factor if panel.curves else 1.0) for panel in panels]
    with use_style(look.rc_params):
        figure = create_empty_figure((look.width, sum(heights)))
        all_axes = list(figure.subplots(len(panels), 1, height_ratios=heights, squeeze=False)[:, 0])
        _draw_panels(all_axes, panels, heights, runs, titles=len(panels) > 1 or look.headline)
        if runs[0].in_band and not look.headline:
            remove_captions(all_axes)
        if names := _list_legend_entries(runs, panels):
            add_figure_legend(figure, all_axes, names)
        else:
            _name_runs(all_axes, [run.label for run in runs])
        if look.headline and not names:
            in_steps = "steps" in x or any(map(is_world_axis, x))
            parts = (_headline(runs[0], in_steps=in_steps), _describe_failure(runs[0]))
            figure.suptitle("; ".join(filter(None, parts)), x=MARGIN / look.width, ha="left")
        if footnotes := _list_footnotes(runs, what, look):
            figure.supxlabel("\n".join(footnotes), x=MARGIN / look.width, ha="left", size="medium")
        fit_texts(figure, all_axes, heights)
        warn_of_missing_glyphs(figure, warn)
    prepare_for_edits(figure, all_axes)
    return figure


def _list_footnotes(runs: Sequence[PlottedRun], what: Sequence[str], look: FigureStyle) -> list[str]:
    """Return the texts below a figure."""
    # The footnote of a series names its failed seeds, and the legend of bands counts their failed runs.
    failures = _name_failed_runs(runs) if look.headline and len(runs) > 1 and not runs[0].in_band else ""
    notes = (_describe_new_starts(runs), _describe_last_estimates(runs, what), look.footnote or failures)
    return [text for text in notes if text]


def _describe_failure(run: PlottedRun) -> str:
    """Return the verdict of a run that has failed, or "" if it has passed, was interrupted or goes on."""
    if not run.ended:
        return "run failed" if run.directory and read_run_error(run.directory) else ""
    return _VERDICTS[run.ending]


def _name_failed_runs(runs: Sequence[PlottedRun]) -> str:
    """Return a line for each way in which compared runs have not passed, with their labels."""
    labels: dict[str, list[str]] = {}
    for run in runs:
        if run.ending != "passed":
            labels.setdefault(_describe_failure(run) or "no result", []).append(run.label)
    rows = (f"{', '.join(names)}: {verdict}" for verdict, names in labels.items())
    return "\n".join(rows).replace("$", r"\$")


def _describe_new_starts(runs: Sequence[PlottedRun]) -> str:
    """Return a note on the runs whose function began a second time, or "" if there are none."""
    labels = dict.fromkeys(run.label for run in runs if has_started_again(run.loaded, run.result))
    if not labels:
        return ""
    where = f" in {format_name_list(list(labels))}".replace("$", r"\$") if len(runs) > 1 else ""
    return f"After a fault{where}, the function started again from its inputs. Only its last start is shown."


def _describe_last_estimates(runs: Sequence[PlottedRun], what: Sequence[str]) -> str:
    """Return a note if the drawn estimates end visibly apart from the returned numbers, or else ""."""
    if ESTIMATE in what and any(map(_returns_other_than_last_estimates, runs)):
        return "The estimates end as last recorded. Some agents then returned other values."
    return ""


def _returns_other_than_last_estimates(run: PlottedRun) -> bool:
    entries = series_by_key(run, ESTIMATE) if run.loaded._runs_function else []
    if len(entries) != 1:
        return False
    [series] = entries
    values = run.result.numbers.get("values", {})
    returned = {i: values[i] for i in series.names if _is_drawable_number(values.get(i))}
    return bool(returned) and not ends_at_values(series, returned, further_steps=0)


def _is_drawable_number(value: object) -> bool:
    return isinstance(value, int | float) and abs(value) <= sys.float_info.max


@use_style({})
def draw_panel_on_axes(
    axes: Axes,
    runs: Sequence[PlottedRun],
    what: str,
    *,
    agents: Sequence[str] = (),
    nodes: str = graph.DEFAULT_NODE_QUANTITY,
    scale: str = "auto",
    x: Sequence[str] = (),
) -> None:
    """Draw one panel on the caller's axes, keeping their style and size.

    Raises:
        UserError: as in ``draw_and_save_figure``, or if the quantity needs several panels (one per good).
    """
    width, height = axes_size_inches(axes)
    options = _PanelOptions(agents, nodes, min(width, height / _BESIDE_BAR), scale)
    panels = _all_panels(runs, [what], options, x)
    if len(panels) > 1:
        raise UserError(f"{what}: {len(panels)} panels, one for each good, do not fit on one Axes; omit ax")
    has_fixed_limits = not axes.get_autoscaley_on()
    _draw_panels([axes], panels, [height], runs, titles=False)
    if note := _describe_new_starts(runs):
        axes.set_title(wrap_text(note, width), loc="left", size="small")
    if not (names := _list_legend_entries(runs, panels)):
        _name_runs([axes], [run.label for run in runs])
    _place_legends_inside(axes, names, has_fixed_limits=has_fixed_limits)


def _place_legends_inside(axes: Axes, names: Sequence[str], *, has_fixed_limits: bool) -> None:
    """Give the key a strip above the curves, and put the lines' names where they cover the least below it.

    The room around the caller's axes is left to the caller's titles. If the caller has fixed the vertical
    limits, there is no strip, and the key stays where it covers the least.
    """
    width = axes_size_inches(axes)[0] - room_beside_panel(axes) / 2
    free = 1.0  # the part of the panel's height below the key
    if not has_fixed_limits and (key := move_key(axes, width, loc="upper left", borderaxespad=0.2)):
        key.set_in_layout(False)
        free = max(0.5, 1 - measure_legend(key) / axes_size_inches(axes)[1])
        scale = axes.yaxis.get_transform()
        bottom, top = scale.transform(np.array(axes.get_ylim()))
        axes.set_ylim(
            top=scale.inverted().transform(np.array([bottom + (top - bottom) / free]))[0], auto=None
        )
    if names and (handles := _name_runs([axes], names)):
        place: dict[str, Any] = {"loc": "best", "bbox_to_anchor": (0.0, 0.0, 1.0, free)}
        build_legend(axes.legend, handles, names, width, max_columns=1, handle_length=_HANDLE_LENGTH, **place)


def _all_panels(
    runs: Sequence[PlottedRun], panel_names: Sequence[str], options: _PanelOptions, x: Sequence[str]
) -> list[FigurePanel]:
    """Return the panels for the first horizontal axis, and then those with curves for each further one."""
    ids = {str(node): agent for run in runs for agent, node in run.loaded.nodes.items()}
    options = replace(options, agents=[ids.get(str(name), name) for name in options.agents])
    count = len(band_panels.group_by_label(runs)) if runs[0].in_band else len(runs)
    if count > MAX_RUNS:
        unit = "labels" if runs[0].in_band else "runs"
        raise UserError(f"{count} {unit}; expected at most {MAX_RUNS}: more lines cannot be told apart")
    if not x:
        panels = _panels_on_axis(runs, panel_names, options) if not runs[0].in_band else []
        axis = _choose_default_axis(runs)
        if axis is None or (panels and not any(panel.rounds for panel in panels)):
            return panels
        x = [axis]
    panels = []
    for axis in x:
        placed = [place_on_axis(run, axis) for run in runs]
        if axis == "seconds":
            require_common_clock(runs)
        is_own_numbering = axis == "rounds" and not runs[0].in_band
        added = _panels_on_axis(placed, panel_names, replace(options, x=None if is_own_numbering else axis))
        if not any(panel.rounds for panel in added):
            raise UserError(
                f"x {axis}: {', '.join(panel_names)} has no such axis; omit it, or add convergence"
            )
        panels += [panel for panel in added if panel.rounds or axis == x[0]]
    return panels


def _choose_default_axis(runs: Sequence[PlottedRun]) -> str | None:
    """Return the axis that the runs share, or None if they can be drawn as their records number them."""
    ticks = {run.loaded._tick_seconds for run in runs}
    if runs[0].in_band:
        return "rounds" if ticks == {None} else "seconds"
    return "seconds" if len(ticks) > 1 else None


def _panels_on_axis(
    runs: Sequence[PlottedRun], panel_names: Sequence[str], options: _PanelOptions
) -> list[FigurePanel]:
    build = _band_panels if runs[0].in_band else _panels_for_name
    return [replace(panel, x=options.x) for name in panel_names for panel in build(runs, name, options)]


def _list_legend_entries(runs: Sequence[PlottedRun], panels: Sequence[FigurePanel]) -> list[str]:
    """Return the name of each line, or [] for a single run."""
    if runs[0].in_band:
        return band_panels.list_legend_entries(runs)
    if mixes_clocks(runs) and any(panel.rounds for panel in panels):
        return [f"{run.label} ({'virtual' if run.result.mode == 'virtual' else 'real'} time)" for run in runs]
    return [run.label for run in runs] if len(runs) > 1 else []


def _label_sample(axis: Axis, runs: Sequence[PlottedRun]) -> None:
    """Add to an axis' label how many agents its values cover, if some run has recorded only a sample."""
    stated = [(count_sample(run.loaded), run.recorded_agents) for run in runs]
    # An edited resolved.json may state a smaller sample than the record holds.
    samples = sorted({tuple(sample) for sample, recorded in stated if sample and recorded <= sample[0]})
    if samples:
        axis.set_label_text(f"{axis.get_label_text()}\n({'; '.join(map(format_sample, samples))})")


def _draw_panels(
    all_axes: Sequence[Axes],
    panels: Sequence[FigurePanel],
    heights: Sequence[float],
    runs: Sequence[PlottedRun],
    *,
    titles: bool,
) -> None:
    for axes, panel, inches in zip(all_axes, panels, heights, strict=True):
        panel.draw(axes, inches)
        if panel.title and titles:
            axes.set_title(panel.title, parse_math=False)
        if not panel.rounds:
            note_thinning(axes, panel.thinnings)
        is_in_title = titles and panel.titles_sample
        if (panel.rounds or panel.from_record) and panel.of_agents and not is_in_title:
            _label_sample(axes.yaxis if panel.curves else axes.xaxis, runs)
    _draw_horizontal_axes(all_axes, panels, runs)


def _draw_horizontal_axes(
    all_axes: Sequence[Axes], panels: Sequence[FigurePanel], runs: Sequence[PlottedRun]
) -> None:
    """Let the panels with the same horizontal axis share it, with its partitions and notes."""
    for x in dict.fromkeys(panel.x for panel in panels if panel.rounds):
        on_axis = [k for k, panel in enumerate(panels) if panel.rounds and panel.x == x]
        sharing = [all_axes[k] for k in on_axis]
        if x is None:
            share_round_axis(sharing, runs)
        elif x == "seconds":
            format_horizontal_axis(sharing, x, require_common_clock(runs))
        else:
            format_horizontal_axis(sharing, x)
        if len(sharing) > 1:
            keep_ticks_true(sharing)
        shade_partitions(sharing, runs, x)
        note_thinning(sharing[-1], [thinning for k in on_axis for thinning in panels[k].thinnings])


def note_thinning(axes: Axes, thinnings: Sequence[Thinning]) -> None:
    """Say below the horizontal axis what the curves leave out."""
    notes = dict.fromkeys(note for thinning in thinnings for note in thinning.list_notes())
    if notes:
        width = axes_size_inches(axes)[0]
        axes.set_xlabel("\n".join([axes.get_xlabel(), *(wrap_text(note, width) for note in notes)]))


def add_figure_legend(figure: Figure, all_axes: Sequence[Axes], names: Sequence[str]) -> None:
    """Put a legend of the panels' lines above them."""
    if handles := _name_runs(all_axes, names):
        inches = figure.get_figwidth() - 2 * MARGIN
        place: dict[str, Any] = {"loc": "outside upper left", "borderaxespad": 0.3}
        build_legend(figure.legend, handles, names, inches, handle_length=_HANDLE_LENGTH, **place)


def _name_runs(all_axes: Sequence[Axes], names: Sequence[str]) -> list[Any]:
    """Label each run's lines and bars with its name, and return those of the first panel that has them."""
    handles: list[Any] = []
    for axes in all_axes:
        artists = [x for x in axes.get_children() if str(x.get_label()).startswith(UNNAMED_RUN)]
        for artist in artists:
            set_legend_label(artist, names[int(str(artist.get_label()).removeprefix(UNNAMED_RUN))])
        handles = handles or artists
    return handles


def save_overview_figure(
    run: PlottedRun, path: str | os.PathLike[str], warn: Callable[[str], None] = log_notice
) -> None:
    """Save the default figure of a run.

    Raises:
        PlotUnavailable: if matplotlib is missing or the run has nothing to draw.
        OSError: if the file cannot be written.
    """
    try:
        names = default_panel_names([run])
        draw_and_save_figure([run], names, path, x=choose_overview_axes(run, names), warn=warn)
    except UserError as error:
        raise PlotUnavailable(f"no plot: {error}") from None


def require_drawable_panel(name: str, runs: Sequence[PlottedRun] = ()) -> None:
    """Check that the panel called ``name`` can be drawn for at least one of the runs.

    Raises:
        UserError: if it is not, suggesting the closest name.
    """
    available = dict.fromkeys(
        [*STANDARD_PANELS, *(quantity.key for run in runs for quantity in run.quantities), "outcome"]
    )
    available |= dict.fromkeys(list_state_keys(runs))
    if any(ROUNDS_PANEL in run.result.numbers for run in runs):
        available[ROUNDS_PANEL] = None
    if _is_one_game(runs):
        available["stages"] = None
    if any(map(find_absences, runs)):
        available[PRESENCE_PANEL] = None
    charts = [chart for run in runs for chart in list_period_charts(run)]
    available |= dict.fromkeys(chart.key for chart in charts)
    selectors = dict.fromkeys(chart.selector for chart in charts)
    if name not in available | selectors:
        choices = available | dict.fromkeys(f"{chart.key}:NAME" for chart in charts if chart.subject)
        hint = did_you_mean(name, available | selectors)
        if name in ("time", "timeline", "diagram"):
            hint = f". {_DIAGRAM_HINT}"
        raise UserError(f"{spell_option('what', name)}: expected one of {', '.join(choices)}{hint}")


def _panels_for_name(runs: Sequence[PlottedRun], name: str, options: _PanelOptions) -> list[FigurePanel]:
    if name == "stages" and _is_one_game(runs):
        draw = partial(outcome_panels.draw_beliefs_by_stage, runs[0], options.agents)
        return [FigurePanel("Public beliefs before each stage", _FLAT, False, draw)]
    require_drawable_panel(name, runs)
    if panels := _outcome_panels(runs, name, options.agents):
        return panels
    if name == "convergence":
        panel = _convergence_panel(runs, options.scale, in_rounds=options.x is None)
        return [replace(panel, thinnings=_list_error_thinnings(runs))]
    if name == "messages":
        return [replace(_messages_panel(runs, options.scale), thinnings=_list_error_thinnings(runs))]
    if name == "graph":
        return [_graph_panel(runs, options.nodes, options.width)]
    if name == ROUNDS_PANEL and any(ROUNDS_PANEL in run.result.numbers for run in runs):
        return [_rounds_panel(runs)]
    if name == PRESENCE_PANEL and (panels := _presence_panels(runs, options.agents)):
        return panels
    if name in list_state_keys(runs):  # the states have no curves
        return [_graph_panel(runs, name, options.width)]
    return _period_panels(runs, name, options.agents) or _quantity_panels(runs, name, options)


def _band_panels(runs: Sequence[PlottedRun], name: str, options: _PanelOptions) -> list[FigurePanel]:
    require_drawable_panel(name, runs)
    if name == "convergence":
        draw = band_panels.prepare_error_bands(runs, options.scale)
        return [FigurePanel("", _TALL, True, draw, thinnings=_list_error_thinnings(runs))]
    drawings = band_panels.prepare_quantity_bands(runs, name, options.agents, options.scale)
    return [FigurePanel(title, _FLAT, True, draw, thinnings=x) for title, draw, x in drawings]


def _list_error_thinnings(runs: Sequence[PlottedRun]) -> list[Thinning]:
    return [convergence.error_per_round(run).thinning for run in runs]


def _convergence_panel(runs: Sequence[PlottedRun], scale: str, *, in_rounds: bool) -> FigurePanel:
    convergence.require_comparable_errors(runs)
    if len(runs) > 1:
        compare = convergence.draw_convergence_comparison
        return FigurePanel(
            "Convergence", _TALL, True, lambda axes, inches: compare(axes, runs, inches, scale)
        )
    [run] = runs
    needs_title = run.partial_recording_suffix or list_period_charts(run)
    title = f"Convergence{run.partial_recording_suffix}" if needs_title else ""
    draw = partial(convergence.draw_convergence, in_rounds=in_rounds)
    return FigurePanel(
        title, _TALL, True, lambda axes, inches: draw(axes, run, inches, scale), titles_sample=True
    )


def _messages_panel(runs: Sequence[PlottedRun], scale: str) -> FigurePanel:
    for run in runs:
        if not np.isfinite(convergence.error_per_round(run).values).any():
            raise UserError(
                f"{run.label}: no convergence data was recorded, and {spell_option('what', 'messages')} "
                f"draws the error against the number of messages. {_DIAGRAM_HINT}"
            )
    convergence.require_comparable_errors(runs)
    draw = convergence.draw_error_against_messages
    title = "Convergence over messages"
    return FigurePanel(
        title, _TALL, False, lambda axes, inches: draw(axes, runs, inches, scale), from_record=True
    )


def _rounds_panel(runs: Sequence[PlottedRun]) -> FigurePanel:
    for run in runs:
        if not counts_rounds_to_tolerance(run):
            raise UserError(
                f"{run.label}: no {ROUNDS_PANEL}; expected a protocol function in rounds that records "
                "`estimate`, and has an expected answer"
            )
    height = 0.4 + 0.3 * len(runs)
    return FigurePanel(
        "Rounds to the tolerance",
        height,
        False,
        lambda axes, inches: draw_rounds_to_tolerance(axes, runs),
        False,
        from_record=True,
    )


def _presence_panels(runs: Sequence[PlottedRun], agents: Sequence[str]) -> list[FigurePanel]:
    """Return a panel for each run that has churn."""
    panels = []
    for run in runs:
        if absences := find_absences(run):
            title = f"{run.label}: absent agents" if len(runs) > 1 else "Absent agents"
            draw = partial(draw_presence, run, absences, agents)
            panels.append(FigurePanel(title, _FLAT, True, draw, of_agents=False))
    return panels


def _graph_panel(runs: Sequence[PlottedRun], nodes: str, width: float) -> FigurePanel:
    if len(runs) > MAX_GRAPHS:
        raise UserError(f"graph: {len(runs)} runs; expected at most {MAX_GRAPHS} beside one another")
    layout = graph.lay_out_graphs(runs, nodes)
    layout_width, layout_height = layout.size
    side = min(_SIDE, graph.find_drawing_width(layout, width) / layout_width)
    title = "Communication graph"
    if any(run.loaded.directed for run in runs):
        title += "  (i → j: i sends to j)"
    if any(run.result.presentation.get("suppliers") for run in runs):
        title += "  (squares: suppliers)"
    height = max(graph.MIN_PANEL_INCHES, side * layout_height)
    return FigurePanel(
        title, height, False, lambda axes, inches: graph.draw_graphs(axes, layout, side), False
    )


def _period_panels(runs: Sequence[PlottedRun], name: str, agents: Sequence[str]) -> list[FigurePanel]:
    """Return a panel for each run's chart over periods that ``name`` selects, if there are any."""
    panels = []
    for run in runs:
        for chart in list_period_charts(run):
            if chart.selector == name:
                title = f"{run.label}: {chart.title}" if len(runs) > 1 else chart.title
                panels.append(FigurePanel(title, _FLAT, False, partial(draw_period_chart, chart)))
    if panels and agents:
        raise UserError(f"{spell_option('what', name)} shows all agents; omit {spell_option('agents')}")
    return panels


def _quantity_panels(runs: Sequence[PlottedRun], name: str, options: _PanelOptions) -> list[FigurePanel]:
    """Return a panel with the curves of a quantity, or one panel per good."""
    series_by_run = [_series(run, name, options.agents) for run in runs]
    if len({len(series) for series in series_by_run}) > 1:
        raise UserError(f"{name}: the runs differ in the number of goods; expected the same in all")
    return [_panel(runs, list(run_series), options.scale) for run_series in zip(*series_by_run, strict=True)]


def _outcome_panels(runs: Sequence[PlottedRun], name: str, agents: Sequence[str]) -> list[FigurePanel]:
    """Return figure panels that show the agents' final values instead of curves.

    They apply if ``name`` is "outcome", or names a quantity that was recorded in too few rounds for a curve.
    Otherwise return [].
    """
    column = next((q.name for q in runs[0].quantities if q.key == name and q.of == "agent"), None)
    if column is None:
        applies = name == "outcome"
    else:
        applies = any(
            len(run.record) and all(s.rounds.size < 2 for s in series_by_key(run, name)) for run in runs
        )
    drawings = outcome_panels.list_outcome_panels(runs, agents, column) if applies else []
    return [FigurePanel(title, inches, False, draw) for title, inches, draw in drawings]


def _panel(runs: Sequence[PlottedRun], run_series: list[QuantitySeries], scale: str) -> FigurePanel:
    first = run_series[0]
    titles_sample = len(runs) == 1 and first.of == "agent"
    if len(runs) == 1:
        title = first.title + (runs[0].partial_recording_suffix if titles_sample else "")
        title += f"  (▸ {first.target})" if lines.shows_targets(first) else ""
    else:
        title = describe_run_line(run_series, "median and range")

    def draw(axes: Axes, inches: float) -> None:
        if len(runs) == 1:
            lines.draw_series(axes, first, inches, scale)
        else:
            lines.draw_series_comparison(axes, run_series, inches, scale)

    thinnings = [series.thinning for series in run_series]
    return FigurePanel(
        title,
        _FLAT,
        True,
        draw,
        of_agents=first.of != "world",
        thinnings=thinnings,
        titles_sample=titles_sample,
    )


def _series(run: PlottedRun, name: str, agents: Sequence[str]) -> list[QuantitySeries]:
    series = read_drawn_series(run, name, agents)
    if not series:
        recorded = [quantity.key for quantity in run.quantities if series_by_key(run, quantity.key)]
        reason = (
            f"expected one of {', '.join(recorded)}, graph"
            if recorded
            else "nothing was recorded; expected graph"
        )
        raise UserError(f"{run.label}: no {name} to draw; {reason}")
    return series


def _describe_agents(result: Result) -> str:
    """Count the agents that started, and those among them that have no result."""
    members = {agent for component in result.components for agent in component.agents}
    started = max(result.agents, len({*members, *result.left, *result.died}))
    lacking = started - result.agents
    return format_count(started, "agent") + (f" ({lacking:,} without a result)" if lacking else "")


def _headline(run: PlottedRun, *, in_steps: bool = False) -> str:
    result = run.result
    section = run.loaded.spec.mechanism
    name = Path(result.scenario).stem if result.scenario.endswith(".toml") else result.scenario
    algorithm = name_for_display(section.function) if run.loaded._runs_function else result.mechanism
    headline = f"{name}: {_describe_agents(result)}, {algorithm}, ".replace("$", r"\$")
    if tick := run.loaded._tick_seconds:
        until = f"{(result.rounds - 1) * tick:.4g} s"
        return headline + (until if run.ended else f"no result; recorded until {until}")
    if not run.ended:
        return f"{headline}no result; recorded until {run.x_axis_unit} {result.rounds - 1}"
    if in_steps:
        headline += f"{format_count(result.world['steps'], 'step')} in "
    headline += format_count(result.rounds, run.x_axis_unit)
    if moves := describe_moves(result):
        headline += f" {moves}"
    if run.loaded._worlds and not in_steps:
        headline += f", {result.acting_rounds:,} of them for acting"
    if run.loaded._runs_function and (count := result.numbers.get("rounds_without_waits")) is not None:
        headline += f" ({count:,} without waits)"
    if (error := convergence.find_final_error(result)) is not None:
        headline += f", final error {format_scientific(error)}"
    return headline
