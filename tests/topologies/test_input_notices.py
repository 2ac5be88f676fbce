"""Test how the cells of a table reach a protocol function."""

import pytest

from tests.runner.arrays.agents import echo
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


def test_a_fence_of_markdown_is_no_agent(load):
    assert load("```csv\nagent,load\na,1.5\nb,2\n```\n") == (1.5, [])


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


def test_a_cell_that_can_be_an_address_or_a_number_needs_its_type(load):
    with pytest.raises(ScenarioError, match=r"line 2, column 'ip': 192.168.100.200 can be an address.*types"):
        load(BILLIONS, BOTH)
    assert load(BILLIONS, BOTH | {"utilities.types.ip": "number"}) == ([192_168_100_200, 1500], [])


def test_an_address_among_addresses_does_not_choose_the_decimal_mark(load):
    assert load(BILLIONS.replace("100.201", "1.7"), BOTH) == (["192.168.100.200", 1.5], [])


@pytest.mark.parametrize("cells", [("FALSE", "TRUE"), ("False", "False"), ("FALSCH", "WAHR")])
def test_a_column_of_true_and_false_holds_truth_values(cells, load):
    table = "agent,X\na,{}\nb,{}\n".format(*cells)
    value, notices = load(table)
    assert (value is False, notices) == (True, [])
    assert load(table, {"utilities.types.x": "text"}) == (cells[0], [])


@pytest.mark.parametrize(
    ("cells", "reason", "kind", "value"),
    [
        (("no", "yes"), "no, which can be a text or a truth value", "bool", False),
        (("false", "1"), "false, which can be a text or a truth value", "bool", False),
        (("3.10", "3.1"), "3.10 and 3.1 become equal", "number", 3.1),
        (("007", "0100"), "007 becomes 7", "number", 7),
        (("0011223344e5", "001122334455"), "0011223344e5 becomes", "number", 1122334400000.0),
        (("101 102", "103 104"), "101 102 becomes", "number", 101102.0),
    ],
)
def test_a_column_with_two_meanings_needs_its_type(cells, reason, kind, value, load):
    table = "agent,X\na,{}\nb,{}\n".format(*cells)
    as_text = 'utilities.types = { "X" = "text" }'
    with pytest.raises(ScenarioError, match=f'{reason}.*{as_text}, or "{kind}"'):
        load(table)
    assert load(table, [as_text]) == (cells[0], [])
    assert repr(load(table, {"utilities.types.x": kind})) == repr((value, []))


def list_agents(folder, rows, **sections):
    (folder / "t.csv").write_text(f"agent;x;y\n{rows}")
    mechanism = {"agent": "tests.runner.arrays.agents:echo"}
    scenario = {"utilities": {"file": str(folder / "t.csv")}, "mechanism": mechanism}
    return set(scenario_from_arguments(scenario | sections).agents)


ROWS = "a;1;4\nb;2;5,5\nc;4;1\n"


@pytest.mark.parametrize(
    "rows",
    [
        ROWS + "Total;7;10,5\nMean;2,33;3,5\n",
        ROWS + "Suma;7;\n",
        ROWS + "Total;7;10,5\nMedian;2;4\n",
        "a;1;-1,1\nb;2;0,4\nc;4;0,7\nTotal;7;0\n",
        "a;1;4\nSubtotal;1;4\nb;2;5\nc;4;1\nSubtotal;6;6\nTotal;7;10\n",
        "a;1;10\nb;2;20\nc;3;30\n",
    ],
)
def test_a_row_is_a_total_if_its_name_and_its_numbers_say_so(rows, tmp_path):
    assert list_agents(tmp_path, rows) == {"a", "b", "c"}


def test_an_agent_that_is_named_like_a_total_needs_a_graph(tmp_path):
    rows = "a;1;4\nSuma;2;5\n"
    with pytest.raises(ScenarioError, match=r'line 3 \("Suma"\) is named like a total.*a graph with it'):
        list_agents(tmp_path, rows)
    assert list_agents(tmp_path, rows, topology={"edges": [["a", "Suma"]]}) == {"a", "Suma"}


@pytest.mark.parametrize(("row", "wanted"), [("Median;7;10,5", "medians"), ("Suma;2;4", "sums or means")])
def test_a_summary_must_have_the_numbers_that_its_name_promises(row, wanted, tmp_path):
    with pytest.raises(ScenarioError, match=f"line 5 .* does not have the {wanted} of the rows above it"):
        list_agents(tmp_path, ROWS + row)


@pytest.mark.parametrize("title", ["", "Loads of May\n\n"])
@pytest.mark.parametrize("rule", ["|---|--:|", "|-|:-:|"])
@pytest.mark.parametrize("total", ["**Total** | 7", "**Total** | **7**", "*Total* | ***7***"])
def test_the_marks_of_a_markdown_table_are_no_data(title, rule, total, tmp_path):
    rows = f"| a* | 3 |\n| * b * | **4** |\n| {total} |\n"
    (tmp_path / "t.md").write_text(f"{title}| **agent** | x |\n{rule}\n{rows}")
    mechanism = {"agent": "tests.runner.arrays.agents:echo"}
    loaded = scenario_from_arguments({"utilities": {"file": str(tmp_path / "t.md")}, "mechanism": mechanism})
    assert {loaded.nodes[i]: private["value"] for i, private in loaded.private.items()} == {
        "a*": 3,
        "* b *": 4,
    }


def test_sums_under_another_name_are_refused_in_the_last_row(tmp_path):
    with pytest.raises(ScenarioError, match=r'line 5 \("All"\) can be an agent, or the sums.*higher up'):
        list_agents(tmp_path, ROWS + "All;7;10,5\n")
    assert list_agents(tmp_path, "All;7;10,5\n" + ROWS) == {"All", "a", "b", "c"}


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


@pytest.mark.parametrize(
    ("table", "expected"),
    [
        ("agent,role,load\na,,1.5\nb,leader,2\n", [None, 1.5]),
        ("agent,load,role\na,1.5,\nb,2,\n", [1.5, None]),
        ("agent,load\na,\nb,2\n", None),
        ("agent,load,comment,\na,1.5,,\nb,2,,\n", 1.5),
    ],
    ids=["first row", "all rows", "only column", "no remarks"],
)
def test_an_empty_cell_is_none_in_the_place_of_its_column(table, expected, load):
    assert load(table)[0] == expected


def test_a_missing_value_of_a_frame_is_none_too():
    frame = pytest.importorskip("pandas").DataFrame({"role": [None, "leader"], "load": [1, 2]}, ["a", "b"])
    loaded = scenario_from_arguments([("a", "b")], agent=echo, utilities=frame)
    assert [private["value"] for private in loaded.private.values()] == [[None, 1], ["leader", 2]]


def test_for_a_mechanism_an_empty_cell_names_the_key_that_leaves_its_column_out(tmp_path):
    (tmp_path / "loads.csv").write_text("agent,load,year\na,1.5,2020\nb,2,\n")
    table = {"file": str(tmp_path / "loads.csv")}
    with pytest.raises(ScenarioError, match=r"no value for year.*utilities\.columns"):
        scenario_from_arguments([("a", "b")], agent="consensus", utilities=table)
    assert scenario_from_arguments([("a", "b")], agent="consensus", utilities=table | {"columns": ["load"]})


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


def test_a_chosen_column_that_is_empty_in_all_rows_shifts_no_other(load, tmp_path):
    table = "agent,load,note,cost\na,1,,7\nb,2,,8\n"
    assert load(table, {"utilities.columns": ["load", "note", "cost"]}) == ([1, None, 7], [])
    chosen = {"file": str(tmp_path / "loads.csv"), "columns": ["load", "note", "cost"]}
    with pytest.raises(ScenarioError, match=r"the column 'note' of .*loads\.csv is empty in all rows"):
        scenario_from_arguments([("a", "b")], agent="consensus", utilities=chosen)
    assert load(table, {"utilities.columns": ["agent", "load", "cost"]}) == ([1, 7], [])


def test_four_agents_whose_numbers_count_from_zero_have_no_row_of_sums(tmp_path):
    assert list_agents(tmp_path, "a;0;0\nb;1;10\nc;2;20\nd;3;30\n") == set("abcd")
