"""Plot the distance from equilibrium against the number of rounds."""

import statistics
from typing import TYPE_CHECKING, Any

from vicinal._show.figures.canvas import DASHES, FAINT, MARKERS, PALETTE, WIDTH, figure_saved_on_exit
from vicinal.mechanisms.apex._experiments.reproduction.cases import REFERENCE_DISTANCES

if TYPE_CHECKING:
    from pathlib import Path

_HEIGHT = 4.2  # inches


def plot_equilibrium_distances(rows: list[dict[str, Any]], path: Path) -> Path:
    """Plot the distance from equilibrium against the number of rounds. Measurements are lines with filled
    markers, and the reference values of a centralised prototype are open markers.

    Raises:
        PlotUnavailable: without matplotlib.
        OSError: if the file cannot be written.
    """
    distances: dict[int, dict[int, list[float]]] = {}
    for row in rows:
        if row["what"] == "delta":
            distances.setdefault(row["agents"], {}).setdefault(row["rounds"], []).append(
                row["found"]["delta"]
            )
    with figure_saved_on_exit(path, (WIDTH, _HEIGHT)) as figure:
        axes = figure.subplots()
        for k, (agents, runs) in enumerate(sorted(distances.items())):
            style: dict[str, Any] = {
                "color": PALETTE[k % len(PALETTE)],
                "marker": MARKERS[k % len(MARKERS)],
                "markersize": 6,
            }
            x = sorted(runs)
            y = [statistics.median(runs[rounds]) for rounds in x]
            axes.plot(
                x, y, linestyle=DASHES[k % len(DASHES)], linewidth=1.4, label=f"{agents} agents", **style
            )
            references = [
                (rounds, delta) for (n, rounds), delta in REFERENCE_DISTANCES.items() if n == agents
            ]
            # Shift the markers sideways so that those for the same number of rounds do not overlap.
            shift = 1.0 + 0.02 * (k - 2)
            axes.plot(
                [r * shift for r, _ in references],
                [d for _, d in references],
                linestyle="",
                fillstyle="none",
                **style,
            )
        axes.plot([], [], "o", color="black", fillstyle="none", markersize=6, label="centralised reference")
        axes.set_xscale("log")
        axes.set_yscale("log")
        axes.set_xticks([300, 1000, 3000], ["300", "1,000", "3,000"])
        axes.set_xticks([], minor=True)
        axes.set_yticks([0.001, 0.002, 0.005, 0.01, 0.02], ["0.001", "0.002", "0.005", "0.01", "0.02"])
        axes.set_yticks([], minor=True)
        axes.grid(axis="y", color=FAINT, linewidth=0.6)
        axes.set_axisbelow(True)
        axes.set_xlabel("rounds")
        axes.set_ylabel("largest utility shortfall (favourite = 1)")
        axes.set_title("Items: distance from a competitive equilibrium with equal incomes")
        axes.legend(frameon=False, loc="upper right")
    return path
