"""A test scenario with a custom utility class that can be made to misbehave during the run."""

import itertools
import textwrap
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

# Python caches imported modules, so each test needs a unique module name.
_NUMBERS = itertools.count()

CODE = '''
import numpy as np


class Fragile:
    """v' = sigma - x down to x = edge, and steeper by ``press`` below; [0.5, 2] is declared."""

    curvature = (0.5, 2.0)

    def __init__(self, sigma, edge=-1e9, press=0.5, code="number"):
        self.sigma, self.edge, self.press, self.code = sigma, edge, press, code

    def value(self, x):
        if self.code == "blind" and (x < self.edge).any():
            return float("nan")
        below = np.minimum(x - self.edge, 0.0)
        return float(np.sum(self.sigma * x - x**2 / 2 - self.press * below**2 / 2))

    def gradient(self, x):
        below = np.minimum(x - self.edge, 0.0)
        if self.code == "nan" and below.any():
            return np.full(1, np.nan)
        if self.code == "raise" and below.any():
            raise LookupError("there is nothing down there")
        return self.sigma - x - self.press * below
'''


def write(folder: Path, agent: str = "") -> Path:
    """Write the scenario and return its path.

    All demands start at 6 and converge to -4. ``agent`` holds extra TOML arguments for a1's utility.
    """
    name = f"fragile_{next(_NUMBERS)}"
    (folder / f"{name}.py").write_text(CODE)
    path = folder / "fragile.toml"
    path.write_text(
        textwrap.dedent(
            f"""
            [topology]
            nodes = ["a0", "a1", "a2", "a3"]
            edges = [["a0", "a1"], ["a1", "a2"], ["a2", "a3"]]
            [environment]
            capacities = [-16.0]
            eta = 30.0
            [utilities]
            family = "custom"
            class = "{name}:Fragile"
            [utilities.agents]
            a0 = {{ sigma = 6.0 }}
            a1 = {{ sigma = 6.0, {agent or "press = 0.5"} }}
            a2 = {{ sigma = 6.0 }}
            a3 = {{ sigma = 6.0 }}
            [mechanism]
            parameters = "eta"
            [record]
            plot = false
            """
        )
    )
    return path
