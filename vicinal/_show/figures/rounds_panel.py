"""Bars that compare runs by the rounds that they needed to reach the tolerance."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from vicinal._show.figures.canvas import axes_size_inches, blank_control_characters, choose_look
from vicinal._show.figures.wrapping import measure_width, wrap_text

if TYPE_CHECKING:
    from matplotlib.axes import Axes

    from vicinal._show.figures.plotted_run import PlottedRun

# The panel is named after the number that it shows, as in a sweep.
ROUNDS_PANEL = "rounds_to_tolerance"
# Parts of the panel's width before the layout: for the runs' names, and at least left for the bars.
_NAME_FRACTION = 0.33
_BARS_FRACTION = 0.8


def counts_rounds_to_tolerance(run: PlottedRun) -> bool:
    """Return whether the run had an expected answer, and recorded its way there in rounds."""
    numbers = run.result.numbers
    measured = numbers.get(ROUNDS_PANEL) is not None or not run.result.passed
    return run.ended and ROUNDS_PANEL in numbers and measured and run.result.synchrony != "free"


def _describe_miss(rounds: int) -> str:
    return f"not reached in {rounds:,} {'round' if rounds == 1 else 'rounds'}"


def draw_rounds_to_tolerance(axes: Axes, runs: Sequence[PlottedRun]) -> None:
    """Draw a bar for each run, in the colour of its curve. A run that missed the tolerance gets none."""
    counts = [run.result.numbers[ROUNDS_PANEL] or 0 for run in runs]
    looks = [choose_look(k) for k in range(len(runs))]
    style: dict[str, Any] = {"color": [x.colour for x in looks], "hatch": [x.hatch for x in looks]}
    bars = axes.barh(range(len(runs)), counts, height=0.6, edgecolor="white", linewidth=0, **style)
    texts = [
        f"{count:,}{_note_later_count(run)}" if count else _describe_miss(run.result.rounds)
        for run, count in zip(runs, counts, strict=True)
    ]
    inches = axes_size_inches(axes)[0]
    room = _BARS_FRACTION * inches
    texts = [
        wrap_text(text, room * (0.5 if count else 0.9)) for text, count in zip(texts, counts, strict=True)
    ]
    axes.bar_label(bars, texts, padding=4)
    names = [wrap_text(blank_control_characters(run.label), _NAME_FRACTION * inches) for run in runs]
    axes.set_yticks(range(len(runs)), names, parse_math=False)
    axes.invert_yaxis()
    # Each bar leaves room for its text.
    ends = [count / (1 - measure_width(f" {text}") / room) for count, text in zip(counts, texts, strict=True)]
    axes.set_xlim(0, max(1.0, *ends))
    axes.locator_params(axis="x", integer=True)
    is_first = all(run.loaded.spec.mechanism.name == "consensus" for run in runs)
    axes.set_xlabel(f"rounds until the error {'is first' if is_first else 'stays'} within the tolerance")


def _note_later_count(run: PlottedRun) -> str:
    later = run.result.numbers.get("rounds_until_settled")
    return f" (stays after {later:,})" if later else ""
