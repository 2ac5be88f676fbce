"""Draw the convergence plots and gallery pictures of the documentation from recorded runs.

    python docs/pictures/make.py

The runs use virtual time or lockstep and give the same bits as runs over processes. Between
machines, only rounding in the floating-point library can differ.
"""

import shutil
import tempfile
from pathlib import Path

from PIL import Image

from vicinal import run
from vicinal._show.figures.figure import draw_and_save_figure
from vicinal._show.figures.plotted_run import open_runs

HERE = Path(__file__).resolve().parent
# File name of a convergence plot -> its scenario.
PLOTS = {
    "convergence.png": "binary-tree-31",
    "convergence-star.png": "star-9",
    "convergence-public-goods.png": "public-tree-31",
    "convergence-summary.png": "summary-tree-31",
    "network-unicast.png": "network-abilene-18",
}
# Scenarios whose graph is in the gallery, as gallery-<scenario>.png.
GALLERY = (
    "feeder-8",
    "summary-feeder-1093",
    "network-abilene-18",
    "two-sided-log-15",
    "trading-links-10",
    "fair-grid-100",
    "apex-voting-31",
    "consensus-ratio-er-31",
)


def main() -> None:
    """Run the scenarios and save their pictures."""
    with tempfile.TemporaryDirectory() as scratch:
        for picture, scenario in PLOTS.items():
            out = Path(scratch) / scenario
            run(scenario, virtual=True, out=out)
            shutil.copy(out / "convergence.png", HERE / picture)
        for scenario in GALLERY:
            out = Path(scratch) / "gallery" / scenario
            run(scenario, lockstep=True, plot=False, out=out)
            draw_and_save_figure(open_runs([out]), ["graph"], out / "graph.png")
            small(out / "graph.png", HERE / f"gallery-{scenario}.png")


def small(picture: Path, out: Path) -> None:
    """Save a picture at half size with 64 colours, to keep the gallery page small."""
    with Image.open(picture) as drawn:
        half = drawn.convert("RGB").resize((drawn.width // 2, drawn.height // 2), Image.Resampling.LANCZOS)
    half.quantize(64).save(out, optimize=True)


if __name__ == "__main__":
    main()
