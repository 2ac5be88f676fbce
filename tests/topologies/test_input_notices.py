"""Test the notices about a table whose cells reach a protocol function."""

import pytest

from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._python_api.from_python import scenario_from_arguments

SCENARIO = """
topology.edges = [["a", "b"]]
utilities.file = "loads.csv"
mechanism = { agent = "tests.runner.arrays.agents:echo" }
"""
TABLE = "agent,load,note\na,1.5,first floor\nb,2,attic\n"
SWAPPED = "note,agent,load\nfirst floor,a,1.5\nattic,b,2\n"


@pytest.fixture
def load(tmp_path):
    def load_table(table, overrides=()):
        (tmp_path / "loads.csv").write_text(table)
        (tmp_path / "loads.toml").write_text(SCENARIO)
        loaded = load_scenario(tmp_path / "loads.toml", overrides)
        return loaded.private["a"]["value"], list(loaded.notes)

    return load_table


@pytest.mark.parametrize(
    ("table", "expected", "order"),
    [
        (TABLE, [1.5, "first floor"], "[load, note]"),
        (SWAPPED, ["first floor", 1.5], "[note, load]"),
        ("agent,x.1,x.0\na,1,2\nb,3,4\n", [2, 1], "[x.0, x.1]"),
    ],
)
def test_a_notice_names_the_columns_in_the_order_of_the_input(table, expected, order, load):
    value, (notice,) = load(table)
    assert value == expected
    assert order in notice


@pytest.mark.parametrize("table", [TABLE, SWAPPED])
def test_named_columns_have_one_order_and_no_notice(table, load):
    assert load(table, {"utilities.columns": ["load", "note"]}) == ([1.5, "first floor"], [])


def test_a_single_column_of_numbers_gets_no_notice(load):
    assert load("agent,load\na,1.5\nb,2\n") == (1.5, [])


@pytest.mark.parametrize("cell", ["n/a", "unknown", "1.5 kW"])
def test_text_among_numbers_is_named_and_stays_text(cell, load):
    value, (notice,) = load(TABLE.replace("1.5", cell), {"utilities.columns": ["load", "note"]})
    assert value == [cell, "first floor"]
    assert f"""'load' mixes numbers with text, such as "{cell}" (line 2)""" in notice


BOTH = {"utilities.columns": ["ip", "load"]}
BILLIONS = "agent,ip,load\na,192.168.100.200,1.500\nb,192.168.100.201,2.125\n"


@pytest.mark.parametrize(
    ("table", "keys"),
    [
        (BILLIONS, {"utilities.decimal": "."}),
        (BILLIONS, {"utilities.types": {"ip": "text"}}),
        (BILLIONS.replace("2.125", "0.5"), {}),
    ],
)
def test_an_address_is_text_if_that_or_the_decimal_point_is_known(table, keys, load):
    assert load(table, BOTH | keys) == (["192.168.100.200", 1.5], [])


def test_a_cell_that_can_be_either_stays_a_number_and_is_named(load):
    value, (notice,) = load(BILLIONS, BOTH)
    assert value == [192_168_100_200, 1500]
    assert "line 2, column 'ip': 192.168.100.200 can be an address or a number" in notice
    assert 'utilities.types = { "ip" = "text" }' in notice
    assert load(BILLIONS, BOTH | {"utilities.types.ip": "number"}) == (value, [])


def test_an_address_among_addresses_does_not_choose_the_decimal_mark(load):
    value, (notice,) = load(BILLIONS.replace("100.201", "1.7"), BOTH)
    assert value == ["192.168.100.200", 1.5]
    assert "192.168.100.200 can be an address or a number. It is read as an address" in notice


@pytest.mark.parametrize(
    ("cells", "default", "reason", "kind", "stated"),
    [
        (("False", "True"), "False", "truth values such as False", "bool", False),
        (("no", "yes"), "no", "truth values such as no", "bool", False),
        (("3.10", "3.1"), 3.1, "3.10 and 3.1 become equal", "text", "3.10"),
        (("007", "0100"), 7, "007 becomes 7", "text", "007"),
        (("0011223344e5", "001122334455"), 1122334400000.0, "0011223344e5 becomes", "text", "0011223344e5"),
        (("101 102", "103 104"), 101102, "101 102 becomes", "text", "101 102"),
    ],
)
def test_a_column_that_changes_its_meaning_is_named_and_can_be_typed(
    cells, default, reason, kind, stated, load
):
    table = "agent,X\na,{}\nb,{}\n".format(*cells)
    value, (notice,) = load(table)
    assert value == default
    assert reason in notice
    setting = f'utilities.types = {{ "X" = "{kind}" }}'
    assert setting in notice
    value, notices = load(table, [setting])
    assert (value, type(value), notices) == (stated, type(stated), [])
    assert load(table, {"utilities.types.x": "text" if kind == "bool" else "number"}) == (default, [])


@pytest.mark.parametrize("cells", [("1", "1.0"), ("-0.0", "0.0"), ("0", "0.00")])
def test_two_spellings_of_a_whole_number_get_no_notice(cells, load):
    assert load("agent,X\na,{}\nb,{}\n".format(*cells)) == (float(cells[0]), [])


def test_an_override_types_a_file_that_is_an_argument(tmp_path):
    (tmp_path / "t.csv").write_text("agent,faulty\na,False\nb,True\n")
    mechanism = {"agent": "tests.runner.arrays.agents:echo"}
    arguments = {"agent": mechanism, "utilities": tmp_path / "t.csv"}
    loaded = scenario_from_arguments([("a", "b")], overrides="utilities.types.faulty=bool", **arguments)
    assert (loaded.private["a"]["value"], loaded.notes) == (False, ())


@pytest.mark.parametrize("name", ["Version", "v"])
def test_a_renamed_column_is_typed_by_either_name(name, load):
    keys = {"utilities.columns": {"v": "Version"}, "utilities.types": {name: "text"}}
    assert load("agent,Version\na,3.10\nb,new\n", keys) == ("3.10", [])


@pytest.mark.parametrize(
    ("types", "message"),
    [
        ({"note": "number"}, """line 2, column 'note': got "first floor"; expected a number"""),
        ({"load": "bool"}, "expected true, false, yes, no, 1 or 0"),
        ({"laod": "text"}, "did you mean load"),
        ({"load": "float"}, '"text", "number" or "bool"'),
    ],
)
def test_a_wrong_type_is_refused(types, message, load):
    with pytest.raises(ScenarioError, match=message):
        load(TABLE, {"utilities.types": types})


def test_a_column_of_the_graphs_addresses_names_the_rows(load):
    edges = [["192.168.100.200", "192.168.100.201"], ["192.168.100.201", "a"]]
    table = "ip,load\n192.168.100.200,1.5\n192.168.100.201,2.5\na,4\n"
    assert load(table, {"topology.edges": edges})[0] == 4


def test_an_empty_cell_names_the_key_that_leaves_its_column_out(load):
    table = "agent,load,year\na,1.5,2020\nb,2,\n"
    with pytest.raises(ScenarioError, match=r"no value for year.*utilities\.columns"):
        load(table)
    assert load(table, 'utilities.columns=["load"]')[0] == 1.5


def test_a_table_without_a_header_is_to_get_one(load):
    with pytest.raises(ScenarioError, match=r'the column "1" twice.*If loads\.csv has no header, add one'):
        load("a,1,1\nb,2,3\n")


def test_a_key_of_too_many_parts_is_refused(load):
    with pytest.raises(ScenarioError, match="a key of 5,000 parts; expected at most 256"):
        load(TABLE, ".".join("a" * 5000) + "=1")


def test_a_dict_with_a_table_of_agents_and_no_graph_is_a_scenario(tmp_path):
    (tmp_path / "loads.csv").write_text(TABLE)
    mechanism = {"agent": "tests.runner.arrays.agents:echo"}
    scenario = {"utilities": {"file": str(tmp_path / "loads.csv")}, "mechanism": mechanism}
    assert scenario_from_arguments(scenario).agents == ("a", "b")


def test_a_chosen_column_that_is_empty_in_all_rows_is_refused(load):
    table = "agent,load,rating,cost\na,1,,7\nb,2,,8\n"
    with pytest.raises(ScenarioError, match=r"the column 'rating' of loads\.csv is empty in all rows"):
        load(table, {"utilities.columns": ["load", "rating", "cost"]})
    assert load(table, {"utilities.columns": ["agent", "load", "cost"]}) == ([1, 7], [])
    # In the last place it shifts nothing.
    assert load(table, {"utilities.columns": ["load", "cost", "rating"]}) == ([1, 7], [])
