"""Measure control studies in lockstep beside mosaik and a plain loop: ``python -m benchmarks.worlds``.

The systems take turns in one process, after a small run that does the imports. Each figure is the least CPU
time of several turns, and all must end with the loop's bits. This needs the extra ``test-libraries``.
"""

import argparse
import math
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks.worlds import with_loop, with_mosaik, with_vicinal
from benchmarks.worlds.studies import STUDIES, Study

if TYPE_CHECKING:
    from collections.abc import Callable

SYSTEMS: dict[str, Callable[[Study], dict[int, Any]]] = {
    "loop": with_loop.run_study,
    "vicinal": with_vicinal.run_study,
    "mosaik": with_mosaik.run_study,
}


def measure(study: Study, turns: int) -> tuple[float, float, float]:
    """Return the CPU seconds of the loop, of vicinal and of mosaik."""
    expected = with_loop.run_study(study)
    least = dict.fromkeys(SYSTEMS, math.inf)
    for name in [*SYSTEMS] * turns:
        began = time.process_time()
        actions = SYSTEMS[name](study)
        least[name] = min(least[name], time.process_time() - began)
        if not all(np.array_equal(actions[i], expected[i]) for i in expected):
            raise SystemExit(f"{name} and the loop end with different actions in {study}")
    return least["loop"], least["vicinal"], least["mosaik"]


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--scales", type=int, nargs="+", default=[1, 10], help="factors on the steps")
    chosen = parser.parse_args()
    print("| study, readings | agents | steps | plain loop, s | vicinal, s | mosaik, s | vicinal / mosaik |")
    print("|---|--:|--:|--:|--:|--:|--:|")
    for scale in chosen.scales:
        for name, study in STUDIES.items():
            measure(replace(study, steps=2), 1)
            steps = scale * study.steps
            loop, ours, theirs = measure(replace(study, steps=steps), chosen.turns)
            times = f"{loop:.3f} | {ours:.2f} | {theirs:.2f} | {ours / theirs:.2f}"
            print(f"| {name} | {study.agents} | {steps:,} | {times} |", flush=True)


if __name__ == "__main__":
    main()
