"""Tests of custom learning dynamics defined in a module next to the scenario."""

import itertools
import textwrap
from pathlib import Path

import pytest

from vicinal import run
from vicinal.topologies import ScenarioError, load_scenario

# Python caches imported modules, so each test needs a unique module name.
NUMBERS = itertools.count()

EXAMPLE = Path(__file__).parents[2] / "docs" / "examples" / "flats" / "thirds.py"
MUTE = """

class Mute:
    def update(self, said):
        return said
"""
# Use the example from docs/mechanisms/goods.md, so that it is tested too.
CODE = EXAMPLE.read_text("utf-8") + MUTE


def write(folder, attribute="Thirds"):
    name = f"thirds_{next(NUMBERS)}"
    (folder / f"{name}.py").write_text(CODE)
    path = folder / "thirds.toml"
    text = f"""
        [topology]
        generator = "ring"
        agents = 5
        [environment]
        kind = "public-goods"
        eta = 5.0
        [utilities]
        seed = 0
        [learning]
        dynamics = "{name}:{attribute}"
        [record]
        every = 0
        """
    path.write_text(textwrap.dedent(text))
    return path, name


def test_local_dynamic_is_used_and_stored_with_the_record(tmp_path):
    path, name = write(tmp_path)
    result = run(path, virtual=True, plot=False, out=tmp_path / "run")
    assert result.passed
    assert result.allocation_error <= 1e-6
    assert (tmp_path / "run" / f"{name}.py").read_text() == CODE


def test_custom_dynamic_takes_other_rounds_than_cournot(tmp_path):
    path, _ = write(tmp_path)
    results = [
        run(path, virtual=True, plot=False, out=tmp_path / str(k), overrides=overrides)
        for k, overrides in enumerate(([], ["learning.dynamics=cournot"]))
    ]
    assert results[0].play_rounds > results[1].play_rounds


@pytest.mark.parametrize(
    ("attribute", "got", "expected"),
    [
        ("Mute", "has no method spread, state, restore", "update, spread, state, restore"),
        ("Nobody", "not in the module", "one of its names"),
    ],
)
def test_class_that_is_not_a_dynamic_is_a_scenario_error(tmp_path, attribute, got, expected):
    path, _ = write(tmp_path, attribute)
    with pytest.raises(ScenarioError) as caught:
        load_scenario(path)
    (line,) = str(caught.value).splitlines()
    assert line.startswith(f"{path}: learning.dynamics: ")
    seen, _, wanted = line.partition("; expected ")
    assert got in seen
    assert expected in wanted
