"""Test the parsing, expansion and validation of sweep grids."""

import json
import tomllib
from functools import partial
from pathlib import Path

import pytest

from tests.studies.sweep import training
from vicinal._base.spelling import spell_options_as_flags
from vicinal._caller.request.load_scenario import parse_seed_range
from vicinal._studies.sweep.planning.grid import (
    grid_combinations,
    list_cells,
    load_grid_variants,
    overwritten_set_warnings,
    parse_grid,
    plugin_setting_keys,
    scenario_format_keys,
    seeds_matter,
)
from vicinal._studies.sweep.planning.grid_functions import NamedGrid
from vicinal._studies.sweep.planning.grid_values import convert_grid_values
from vicinal._studies.sweep.planning.source import InlineScenario
from vicinal.errors import UserError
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
        ("tolerance=1e-3", "write stopping.tolerance"),
        ("topology.agnets=7", r"\(did you mean topology.agents\?\)"),
        ("environment.eta", "expected key=value,value"),
        ("environment.eta=1,,2", "expected key=value,value"),
        ("=1", "expected key=value,value"),
        ("seed=1,2", "use --seeds A-B"),
    ],
)
def test_invalid_grid_suggests_the_nearest_key(option, message):
    with spell_options_as_flags(), pytest.raises(UserError, match=message):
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
    with pytest.raises(UserError, match=r"mechanism.xi.*from grid="):
        load_grid_variants("star-9", (), grid, 0)


def test_value_that_fits_some_combinations_is_accepted():
    # A grid is accepted if each value is valid in at least one combination. Here the only invalid combination
    # is asynchronous ("free") mode with exponential averaging.
    grid = parse_grid(["synchrony.mode=free,rounds", "learning.dynamics=exponential,cournot"])
    assert load_grid_variants("star-9", (), grid, 4)[0].spec.seed == 4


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


def test_brackets_and_other_quotes_inside_quotes_are_text():
    assert parse_grid(["""title="it's, [",'b'"""]) == {"title": ('"it\'s, ["', "'b'")}


def test_the_limit_counts_combinations_times_seeds(monkeypatch):
    monkeypatch.setattr("vicinal._studies.sweep.planning.grid.MAX_CELLS", 6)
    assert len(list_cells({"k": ("1", "2")}, range(3))) == 6
    with pytest.raises(UserError, match="8 runs"):
        list_cells({"k": ("1", "2")}, range(4))


def test_a_range_of_seeds_includes_both_ends():
    assert [list(parse_seed_range(text)) for text in ("3-5", "4-4", "7")] == [[3, 4, 5], [4], [7]]
    for text in ("5-4", "1,2"):
        with pytest.raises(UserError, match=text):
            parse_seed_range(text)


def test_settings_that_the_grid_overwrites_are_named():
    notices = overwritten_set_warnings(["a.b=1", "a.bc=2", "c.d=3"], {"a.b": ("0",), "c": ("{}",)})
    assert [notice.split()[0] for notice in notices] == ["a.b=1", "c.d=3"]


def test_every_value_is_validated_and_only_valid_scenarios_are_kept():
    grid = parse_grid(["synchrony.mode=free,rounds", "learning.dynamics=exponential,cournot"])
    assert [x.spec.synchrony.mode for x in load_grid_variants("star-9", (), grid, 0)] == ["free", "rounds"]
    with pytest.raises(UserError, match="sometimes"):
        load_grid_variants("star-9", (), parse_grid(["synchrony.mode=rounds,sometimes"]), 0)


def test_only_the_users_classes_add_keys():
    auction = {
        "topology": {"edges": [["a", "b"]]},
        "environment": {"values": {"a": 1.0, "b": 2.0}},
        "mechanism": {"name": "tests.studies.deviate.textbook:FirstPrice"},
    }
    assert parse_grid(["mechanism.reserve=1"], InlineScenario(Path("auction.json"), json.dumps(auction)))
    assert parse_grid(["learning.pace=1", "learning.dynamics=mine:Slow"], "star-9")
    for source in ("star-9", None):
        with pytest.raises(UserError, match=r"learning\.pace"):
            parse_grid(["learning.pace=1", "title='a:b'"], source)


@pytest.mark.parametrize(
    ("option", "seeds", "matter"),
    [
        ("synchrony.mode=rounds", [0, 1], False),
        ("synchrony.mode=rounds", [0], True),
        ("synchrony.mode=rounds,free", [0, 1], True),
        ("synchrony.mode=invalid", [0, 1], True),
        ("faults.loss=0.1", [0, 1], True),
        ("utilities={}", [0, 1], True),
    ],
)
def test_seeds_are_alike_only_if_nothing_is_random(option, seeds, matter):
    fixed = {
        "topology": {"edges": [["a", "b"], ["b", "c"]]},
        "environment": {"capacities": [3.0]},
        "utilities": {"agents": {i: {"theta": -1.0, "sigma": 9.0} for i in "abc"}},
    }
    source = InlineScenario(Path("fixed.json"), json.dumps(fixed))
    assert seeds_matter(source, (), parse_grid([option]), seeds) == matter


def test_functions_in_a_grid_get_names_under_which_workers_find_them():
    tuned = partial(training.descend, 0.5, rule=training.record_many, path=Path("p"), text="a,b")
    named = NamedGrid({"agent": [training.descend, tuned, "m:f"], "title": "ab", "k": 3})
    labels = [
        f"{training.__name__}:descend",
        "__main__:descend(0.5, rule=record_many, path=..., text=...)",
        "m:f",
    ]
    assert named.values == {"agent": labels, "title": "ab", "k": 3}
    assert (named.script_code, named.code_folders) == ([tuned], [Path(__file__).parents[3]])


def test_a_key_inside_a_known_table_is_accepted():
    assert parse_grid(["utilities.agents.a=1"]) == {"utilities.agents.a": ("1",)}


def test_an_invalid_scenario_is_not_blamed_on_a_valid_key(tmp_path):
    path = tmp_path / "invalid.toml"
    path.write_text('topology = { generator = "rnig" }\nmechanism.agent = "vicinal.averages:ratio"')
    grid = parse_grid(["mechanism.max_message_mib=1,2"], str(path))
    with pytest.raises(UserError, match=r"topology.generator.*rnig"):
        load_grid_variants(str(path), (), grid, 0)
