"""Tests of the example module and scenario in docs/guides/utilities.md."""

from pathlib import Path

import numpy as np
import pytest

from vicinal import run
from vicinal.node.utilities import build
from vicinal.topologies import load_scenario

DOCS = Path(__file__).parents[2] / "docs"


@pytest.fixture
def comfort(tmp_path):
    """Copy the example files to a temporary folder and return the scenario's path."""
    for name in ("comfort.py", "comfort.toml"):
        text = (DOCS / "examples" / "flats" / name).read_text("utf-8")
        # Python caches imported modules, so name the module after the test's unique folder.
        (tmp_path / name.replace("comfort", tmp_path.name)).write_text(
            text.replace("comfort:", f"{tmp_path.name}:")
        )
    return tmp_path / f"{tmp_path.name}.toml"


@pytest.mark.extended("takes over a quarter of a second")
def test_the_example_runs_and_reaches_its_optimum(comfort):
    result = run(comfort, virtual=True, plot=False, out=comfort.parent / "run")
    assert result.passed
    assert sum(x for (x,) in result.allocation.values()) == pytest.approx(10.0, abs=1e-6)
    assert result.multiplier[0] > 0


@pytest.mark.extended("takes over a quarter of a second")
def test_the_example_keeps_the_bounds_it_declares(comfort):
    for spec in load_scenario(comfort).private.values():
        utility = build(spec)
        lowest, highest = utility.curvature
        for price in np.linspace(-100, 100, 41):
            x = utility.demand(np.array([price]))
            assert abs(utility.gradient(x)[0] - price) <= 1e-12 * (1 + abs(price))
        x = np.linspace(-20, 20, 4001)
        slopes = -np.diff([utility.gradient(np.array([v]))[0] for v in x]) / np.diff(x)
        assert lowest[0] - 1e-9 <= slopes.min()
        assert slopes.max() <= highest[0] + 1e-9
