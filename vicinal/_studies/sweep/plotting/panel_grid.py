"""The panels of a sweep's figure, in a figure of their own or on the caller's axes, and their legend."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise
from typing import TYPE_CHECKING, Any, cast
from weakref import WeakKeyDictionary

from vicinal._base.spelling import format_count
from vicinal._show.figures.canvas import adapt_colour, axes_size_inches, create_empty_figure, use_style
from vicinal._show.figures.edits import prepare_for_edits
from vicinal._show.figures.glyphs import warn_of_missing_glyphs
from vicinal._show.figures.keys import build_legend, measure_columns, take_key_entries
from vicinal._show.figures.layout import MARGIN, find_title, fit_texts, measure_legend
from vicinal._show.figures.wrapping import find_font_size
from vicinal._studies.sweep.plotting.key_roles import KeyLayout
from vicinal.errors import UserError

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.legend import Legend
    from matplotlib.lines import Line2D

    from vicinal._show.figures.canvas import FigureStyle
    from vicinal._studies.sweep.plotting.key_roles import Facet, Parameters

type LegendGroup = list[tuple[Line2D, str]]  # the handles and names of one key's values

MAX_LEGEND_FRACTION = 0.25  # of a figure's height; the panels grow rather than be dwarfed
_HANDLE_LENGTH = 2.8  # in font sizes; a line must show its dashes beside its marker
_INSET_FONT_FACTOR = 0.8  # for a legend inside the caller's axes
_MAX_UNBROKEN_ENTRIES = 3  # a key with so few values has one column of a legend
_STYLE_COLOUR = "#444444"  # of the legend's line styles; the palette lacks it
# The inches of a figure's width that each column needs. If the user asks for columns, they may be narrower.
_COLUMN_INCHES = 1.7
_CHOSEN_COLUMN_INCHES = 1.1
_MAX_STACKED_ROWS = 3  # so many rows are better than a gap in the last one
_FACET_ASPECT = 0.8  # the height of a panel beside others, per width of its column
_FACET_INCHES = (1.25, 2.0)  # the range of that height
# What has been drawn on the caller's axes, so that a later call gives a value the same look.
_LAYOUTS: WeakKeyDictionary[Axes, KeyLayout] = WeakKeyDictionary()


@dataclass(frozen=True, slots=True)
class Arrangement:
    """How the user wants a figure to be arranged.

    Attributes:
        chosen: the key for some of ``ROLES``.
        axes: the caller's axes. Without them, a figure is created.
    """

    chosen: Mapping[str, str] = field(default_factory=dict)
    axes: Sequence[Axes] = ()

    def lay_out(
        self,
        rows: Sequence[Parameters],
        keys: Sequence[str],
        *,
        axis: Sequence[str] = (),
        has_loose_points: bool = False,
    ) -> KeyLayout:
        """Return the layout of these keys. The options are those of ``KeyLayout``."""
        neighbours = self.axes[0].figure.axes if self.axes else []
        return KeyLayout(
            rows,
            keys,
            self.chosen,
            axis=axis,
            has_panels=len(self.axes) != 1,
            has_loose_points=has_loose_points,
            earlier=[_LAYOUTS[axes] for axes in neighbours if axes in _LAYOUTS and axes.has_data()],
        )


DEFAULT_ARRANGEMENT = Arrangement()


class PanelGrid:
    """A block of panels for each metric, with a panel for each facet. A block's panels share their axes.

    Args:
        inches: the height of a panel that has the figure's width to itself.
    Attributes:
        blocks: the panels of each metric, in the order of the facets.
        columns: how many panels stand side by side.
        inches: the height of each panel.
    Raises:
        UserError: if the caller's axes are too few or too many.
    """

    def __init__(
        self,
        layout: KeyLayout,
        facets: Sequence[Facet[Any]],
        metrics: int,
        style: FigureStyle,
        arrangement: Arrangement,
        inches: float,
    ) -> None:
        self.is_own = not arrangement.axes
        self.has_facets = len(facets) > 1
        self.columns = 1
        self.inches = inches
        self._rows: list[list[Axes]] = []
        if self.is_own:
            self.figure = self._create_panels(
                layout, len(facets), metrics, style, "col" in arrangement.chosen
            )
            self.panels = [axes for row in self._rows for axes in row]
        else:
            _require_enough_axes(len(arrangement.axes), layout, len(facets), metrics)
            self.panels = list(arrangement.axes)
            self.figure = cast("Figure", self.panels[0].get_figure(root=True))
            self.inches = self.panels[0].bbox.height / self.figure.dpi
            _LAYOUTS.update(dict.fromkeys(self.panels, layout))
        self.blocks = [self.panels[k : k + len(facets)] for k in range(0, len(self.panels), len(facets))]
        for first, *others in self.blocks if self.is_own else ():
            for axes in others:
                axes.sharex(first)
                axes.sharey(first)
        for block in self.blocks:
            for axes, facet in zip(block, facets, strict=True):
                if facet.title:
                    axes.set_title(facet.title, loc="left", fontsize="medium", parse_math=False)

    def _create_panels(
        self, layout: KeyLayout, facets: int, metrics: int, style: FigureStyle, has_chosen_col: bool
    ) -> Figure:
        per_value = min(facets, len(layout.values["col"]))  # of the key of ``row``
        room = style.width / (_CHOSEN_COLUMN_INCHES if has_chosen_col else _COLUMN_INCHES)
        self.columns = _count_columns(per_value, max(1, int(room)))
        if self.has_facets:
            lowest, highest = _FACET_INCHES
            self.inches = min(max(lowest, _FACET_ASPECT * style.width / self.columns), highest, self.inches)
            if self.columns == 1:
                self.inches = min(self.inches, max(lowest, style.width / 4))
        groups = [min(per_value, facets - start) for start in range(0, facets, per_value)]
        lengths = [min(self.columns, size - k) for size in groups for k in range(0, size, self.columns)]
        lengths *= metrics
        figure = create_empty_figure((style.width, self.inches * len(lengths)))
        cells = figure.add_gridspec(len(lengths), self.columns)
        self._rows = [[figure.add_subplot(cells[r, c]) for c in range(n)] for r, n in enumerate(lengths)]
        return figure

    def label_outer_panels(self, *, has_one_x_axis: bool) -> None:
        """Remove the labels that a panel on the left or below repeats.

        Args:
            has_one_x_axis: whether all blocks have the same horizontal axis.
        """
        for row, next_row in pairwise([*self._rows, []]):
            [block] = (block for block in self.blocks if row[0] in block)
            for axes in row[1:]:
                axes.set_ylabel("")
                axes.tick_params(which="both", labelleft=False)
                axes.yaxis.offsetText.set_visible(False)
            for axes, below in zip(row, next_row, strict=False):
                if has_one_x_axis or below in block:
                    axes.set_xlabel("")
                    axes.tick_params(which="both", labelbottom=False)
                    axes.xaxis.offsetText.set_visible(False)

    def gather_keys(self) -> LegendGroup:
        """Take the rules, such as that of the tolerance, out of the keys of the facets, for the legend."""
        if self.is_own and not self.has_facets:
            return []
        entries = {text: line for axes in self.panels for text, line in take_key_entries(axes).items()}
        return [(line, text) for text, line in entries.items()]

    def add_legend(self, groups: Sequence[LegendGroup], rules: LegendGroup) -> Legend:
        """Put the legend above the figure, or into the first of the caller's axes."""
        if self.is_own:
            inches = self.figure.get_figwidth() - 2 * MARGIN
            place: dict[str, Any] = {"loc": "outside upper left", "borderaxespad": 0.3}
            legend = draw_legend(self.figure.legend, [*groups, rules], inches, **place)
        else:
            axes = self.panels[0]
            with use_style({"font.size": _INSET_FONT_FACTOR * find_font_size()}):
                legend = draw_legend(axes.legend, [*groups, rules], axes_size_inches(axes)[0], loc="best")
        for text in legend.texts[len(legend.texts) - len(rules) :]:
            text.set_parse_math(True)
        return legend

    def add_footnote(self, text: str) -> None:
        """Write a note below the panels. On the caller's axes, it stands above the last one's corner."""
        if self.is_own:
            self.figure.supxlabel(text, x=MARGIN / self.figure.get_figwidth(), ha="left", size="small")
        else:
            caption = find_title(self.panels[-1], "right").get_text()
            self.panels[-1].set_title(f"{caption}\n{text}".strip(), loc="right", fontsize="small")

    def finish(self, legend: Legend | None, least_inches: float, above: Sequence[float] = ()) -> None:
        """Fit the texts of a figure of our own around panels that are at least this high."""
        if not self.is_own:
            return
        fit_texts(self.figure, self.panels, [least_inches] * len(self.panels), above)
        if legend is not None:
            needed = measure_legend(legend) / MAX_LEGEND_FRACTION
            self.figure.set_figheight(max(self.figure.get_figheight(), needed))
        warn_of_missing_glyphs(self.figure)
        prepare_for_edits(self.figure, self.panels)
        if self.figure.legends and (headline := self.figure.get_suptitle()):
            self.figure.suptitle(headline, fontsize="medium")  # this moves the legend below it


def _count_columns(panels: int, most: int) -> int:
    """Return how many of these panels stand side by side, so that few rows are filled evenly."""
    even = max(columns for columns in range(1, most + 1) if panels % columns == 0)
    rows = math.ceil(panels / most)
    return even if panels // even <= max(rows, _MAX_STACKED_ROWS) and most <= 2 else math.ceil(panels / rows)


def _require_enough_axes(given: int, layout: KeyLayout, facets: int, metrics: int) -> None:
    if given == facets * metrics:
        return
    subjects = [*(["metric"] if metrics > 1 else []), *layout.roles["row"], *layout.roles["col"]]
    reason = f", one for each {' and '.join(subjects)}" if subjects else ""
    remedy = "pass as many, or fewer rows or metrics" if given < facets * metrics else "name a key as col"
    raise UserError(
        f"plot_sweep(ax=...): got {given}, but the figure has {format_count(facets * metrics, 'panel')}"
        f"{reason}; {remedy}"
    )


def list_legend_groups(layout: KeyLayout, *, has_loose_points: bool = False) -> list[LegendGroup]:
    """Return an entry for each colour, and one for each line style."""
    from matplotlib.lines import Line2D

    hues, styles = layout.values["hue"], layout.values["style"]
    has_styles = bool(layout.roles["style"])
    colours: LegendGroup = []
    for hue, name in zip(hues, layout.list_names("hue"), strict=False):
        look = layout.choose_look(hue, styles[0])
        marker = "none" if has_styles and has_loose_points else look.marker
        dashes: Any = "solid" if has_styles else look.dashes
        line = Line2D([], [], color=look.colour, linestyle=dashes, marker=marker, markersize=4.5)
        colours.append((line, name or "all runs"))
    if not has_styles:
        return [colours]
    dashed: LegendGroup = []
    for style, name in zip(styles, layout.list_names("style"), strict=True):
        look = layout.choose_look(hues[0], style)
        marker = look.marker if has_loose_points else "none"
        colour = adapt_colour(_STYLE_COLOUR)
        dashed.append(
            (Line2D([], [], color=colour, linestyle=look.dashes, marker=marker, markersize=4.5), name)
        )
    return [colours, dashed] if layout.roles["hue"] else [dashed]


def draw_legend(
    create: Callable[..., Legend], groups: Sequence[LegendGroup], inches: float, **placement: Any
) -> Legend:
    """Return a legend that is at most this wide, in few rows."""
    for entries, columns in _list_legend_layouts([group for group in groups if group]):
        names = [name for _, name in entries]
        if measure_columns(names, columns, _HANDLE_LENGTH) <= inches:
            break
    handles = [handle for handle, _ in entries]
    legend = build_legend(
        create, handles, names, inches, max_columns=columns, handle_length=_HANDLE_LENGTH, **placement
    )
    legend.texts = [text for text, name in zip(legend.texts, names, strict=True) if name]
    legend.legend_handles = [x for x, name in zip(legend.legend_handles, names, strict=True) if name]
    return legend


def _list_legend_layouts(groups: Sequence[LegendGroup]) -> Iterator[tuple[LegendGroup, int]]:
    """Yield a legend's entries, column by column and with gaps, and its number of columns.

    The clearest come first, in which each group begins a column. The last has a single column.
    """
    from matplotlib.lines import Line2D

    gap = (Line2D([], [], visible=False), "")
    for separate in reversed(range(len(groups))):
        parts = [*groups[:separate], list(chain(*groups[separate:]))]
        short = [len(part) for part in parts if len(part) <= _MAX_UNBROKEN_ENTRIES and separate]
        for rows in (1, *range(max([2, *short]), max(map(len, parts)) + 1)):
            entries = [entry for part in parts for entry in (*part, *[gap] * (-len(part) % rows))]
            yield entries, len(entries) // rows
