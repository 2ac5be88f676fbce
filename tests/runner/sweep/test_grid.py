"""Test the parsing, expansion and validation of sweep grids."""

from __future__ import annotations

import tomllib

import pytest

from vicinal.runner._sweep.grid import (
    convert_grid_values,
    grid_combinations,
    list_cells,
    parse_grid,
    plugin_setting_keys,
    scenario_format_keys,
    validate_grid_values,
)
from vicinal.runner.errors import UserError
from vicinal.topologies import bundled


def test_commas_inside_brackets_and_quotes_belong_to_a_value():
    grid = parse_grid(["environment.capacities=[9.0],[3.0, 4.0]", 'mechanism={name="a,b", xi=1},{name="c"}'])
    assert grid == {
        "environment.capacities": ("[9.0]", "[3.0, 4.0]"),
        "mechanism": ('{name="a,b", xi=1}', '{name="c"}'),
    }


def test_all_combinations_times_all_seeds_the_last_key_fastest():
    grid = parse_grid(["environment.eta=10,20", "learning.dynamics=cournot,exponential"])
    assert [tuple(v for _, v in c) for c in grid_combinations(grid)] == [
        ("10", "cournot"),
        ("10", "exponential"),
        ("20", "cournot"),
        ("20", "exponential"),
    ]
    found = list_cells(grid, range(3, 5))
    assert [cell.seed for cell in found] == [3, 4] * 4
    assert found[2].overrides == ("environment.eta=10", "learning.dynamics=exponential")


def test_without_a_grid_there_are_the_seeds():
    assert [cell.seed for cell in list_cells(parse_grid([]), range(3))] == [0, 1, 2]


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("environment.etta=1,2", r"environment.etta: not a scenario key.*\(did you mean environment.eta\?\)"),
        ("stoping.tolerance=1e-3", r"\(did you mean stopping.tolerance\?\)"),
        ("tolerance=1e-3", r"\(did you mean stopping.tolerance\?\)"),
        ("topology.agnets=7", r"\(did you mean topology.agents\?\)"),
        ("environment.eta", "expected key=value,value"),
        ("environment.eta=1,,2", "expected key=value,value"),
        ("=1", "expected key=value,value"),
        ("seed=1,2", "use --seeds A-B"),
    ],
)
def test_invalid_grid_suggests_the_nearest_key(option, message):
    with pytest.raises(UserError, match=message):
        parse_grid([option])


def test_a_key_given_twice_is_refused():
    with pytest.raises(UserError, match="given twice"):
        parse_grid(["environment.eta=1", "environment.eta=2"])


def test_every_key_that_a_bundled_scenario_uses_is_known():
    known = scenario_format_keys()
    for name, _, path in bundled():
        data = tomllib.loads(path.read_text("utf-8"))
        of_class = (
            plugin_setting_keys(name, ()) if ":" in data.get("mechanism", {}).get("name", "") else set()
        )
        for section, table in data.items():
            keys = [f"{section}.{key}" for key in table] if isinstance(table, dict) else [section]
            assert set(keys) <= known | of_class, name


def test_value_that_fits_no_combination_is_refused():
    grid = parse_grid(["mechanism.parameters=tuned,eta", "mechanism.xi=0.9"])
    with pytest.raises(UserError, match=r"mechanism.xi.*from --grid mechanism.xi"):
        validate_grid_values("star-9", (), grid, 0)


def test_value_that_fits_some_combinations_is_accepted():
    # A grid is accepted if each value is valid in at least one combination. Here the only invalid combination
    # is asynchronous ("free") mode with exponential averaging.
    grid = parse_grid(["synchrony.mode=free,rounds", "learning.dynamics=exponential,cournot"])
    assert validate_grid_values("star-9", (), grid, 4).spec.seed == 4


def test_numbers_stay_numbers_and_the_rest_is_text():
    grid = parse_grid(
        ["topology.agents=7,15", "environment.eta=10,2.5", "learning.k=1,x", "topology='a','b'"]
    )
    assert convert_grid_values(grid) == {
        "topology.agents": {"7": 7, "15": 15},
        "environment.eta": {"10": 10.0, "2.5": 2.5},
        "learning.k": {"1": "1", "x": "x"},
        "topology": {"'a'": "a", "'b'": "b"},
    }
