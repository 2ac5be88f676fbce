"""Test the reading of CSV files and workbooks in the forms in which people save them. A damaged file must
either load or give a clear error.
"""

import random

import networkx as nx
import numpy as np
import pandas as pd
import pytest

from tests.topologies.test_graph_files import READ
from vicinal.interface.errors import Invalid
from vicinal.mechanisms.apex._forms import preference_files
from vicinal.topologies import ScenarioError, load_scenario
from vicinal.topologies._files import reading, table_loading
from vicinal.topologies._files.graph_tables import read_graph_table as read_table
from vicinal.topologies._python_api.from_python import scenario_from_arguments

TOWNS = nx.path_graph(["Köln", "New York", "Bonn"])
IDS = ["Koln", "New_York", "Bonn"]
DRAWN = {"sigma": {"uniform": [10.0, 20.0]}}
NUMBERS = {"values": {"uniform": [0.0, 1.0]}}
MINIMUM = {"name": "consensus", "primitive": "minimum"}


def read_agent_scores(path, agents, ranks, seed):
    """Return the names of the alternatives in a file of preferences, and each agent's scores."""
    file = preference_files.read_preference_file(path)
    named = preference_files.match_voters_by_name(file, path.name, agents, {})
    voters = named or preference_files.assign_voters_in_order(file, path.name, agents, ranks, seed)
    return file.names, {i: scores for i, (_, scores) in voters.items()}


def values(table, graph=TOWNS):
    return scenario_from_arguments(graph, utilities=table, agent=MINIMUM).resolved()["environment"]["values"]


def save(frame, folder, rng):
    """Shuffle a data frame's rows and columns, and save it as a workbook and as a CSV file in a random
    dialect. Return the frame and both files.
    """
    frame = frame.sample(frac=1, random_state=rng.randrange(99))[rng.sample(list(frame), frame.shape[1])]
    separator, decimal = rng.choice([",.", ";,", ";.", "\t.", "\t,"])
    text = frame.to_csv(sep=separator, decimal=decimal, index=rng.random() < 0.5)
    (folder / "t.csv").write_text(rng.choice(["", "Our data\n\n"]) + text, rng.choice(["utf-8", "utf-16"]))
    frame.to_excel(folder / "t.xlsx", startrow=rng.randrange(3), startcol=rng.randrange(3))
    return frame, folder / "t.csv", folder / "t.xlsx"


@pytest.mark.parametrize("seed", range(10))
def test_order_and_dialect_change_nothing(seed, tmp_path):
    rng = random.Random(seed)
    sigma = [rng.randrange(1, 10**6) / 1000 for _ in IDS]
    names = {rng.choice(["Agent", "Name", "Town"]): ["KOLN", "new york", "Bonn"]}
    frame = pd.DataFrame(names | {"Theta": -0.5, "Sigma (EUR)": sigma, "Address": "1, Main St; rear"})
    for table in save(frame, tmp_path, rng):
        loaded = scenario_from_arguments(TOWNS, utilities=table, capacities=[4.0])
        assert [loaded.private[i]["sigma"][0] for i in IDS] == sigma
        assert "not read: Address" in loaded.notes[-1]
    for path in save(
        pd.DataFrame({"Agent": ["KOLN", "new york", "Bonn"], "p": sigma, "q": 0.5}), tmp_path, rng
    )[1:]:
        own = scenario_from_arguments(TOWNS, agent="apex-voting", environment={"file": str(path)}).private
        assert [own[i]["scores"][own[i]["names"].index("p")] for i in IDS] == sigma
    lines = pd.DataFrame({"line": [1, 2, 3], "from_bus": [2, 3, 1], "to_bus": 4, "km": 0.5})
    for table in save(lines, tmp_path, rng):
        assert scenario_from_arguments(table, utilities=DRAWN, capacities=[4.0]).resolved()["topology"][
            "edges"
        ] == [[i, "4"] for i in "123"]
    for table in save(pd.DataFrame({"link": ["x", "y"], "capacity": [2.5, 7]}), tmp_path, rng):
        assert (
            scenario_from_arguments(
                TOWNS, capacities=table, agent="unicast", utilities={town: {"w": 1} for town in TOWNS}
            )
            .spec.environment.links["x"]
            .capacity
            == 2.5
        )


def test_series_and_arrays(tmp_path):
    series = pd.Series([1.0, 2.0, 3.0], list(TOWNS))
    series.to_csv(tmp_path / "t.csv")
    records = [{"agent": i, "x": x} for i, x in series.items()]
    for table in (series[::-1], series.to_numpy(), [1, 2, 3], records, tmp_path / "t.csv"):
        assert values(table) == {"Koln": [1], "New_York": [2], "Bonn": [3]}
    assert values(np.array([[1, 2], [3, 4]]), [(1, 0)]) == {"0": [1, 2], "1": [3, 4]}
    with pytest.raises(ScenarioError, match="2 rows without names; expected 3"):
        values(np.ones(2))


@pytest.mark.parametrize(
    ("a", "b", "message"),
    [
        ("-0.5", "12,5", r"-0.5 \(line 2, column 'x'\) and 12,5 \(line 3"),
        ("1.250", "980", "1.250 .* two ways.*utilities.decimal"),
        ("1.2.3", "1,5", "1.2.3"),
        ("1e999", "1", "line 2.*finite"),
    ],
)
def test_doubtful_numbers_are_refused(a, b, message, tmp_path):
    (tmp_path / "t.csv").write_text(f"agent;x\na;{a}\nb;{b}\n")
    with pytest.raises(ScenarioError, match=message):
        values(tmp_path / "t.csv", [("a", "b")])


def test_a_table_in_a_code_page_is_read_once_that_is_stated(tmp_path):
    path = tmp_path / "t.csv"
    path.write_text("agent;value;Größe (m³)\r\nKöln;1;\r\nNew York;2;\r\nBonn;3;\r\n", "cp1252")
    keys = {"file": str(path), "columns": ["value"]}
    with pytest.raises(ScenarioError, match=r"line 1: the byte 0xf6 .*CSV UTF-8.*utilities\.encoding"):
        scenario_from_arguments(TOWNS, utilities=keys, agent=MINIMUM)
    loaded = scenario_from_arguments(TOWNS, utilities=keys | {"encoding": "cp1252"}, agent=MINIMUM)
    assert loaded.resolved()["environment"]["values"] == dict(zip(IDS, ([1], [2], [3]), strict=True))


def test_ballots_in_a_code_page_are_read_once_that_is_stated(tmp_path):
    path = tmp_path / "t.csv"
    path.write_text("agent,Café,Tea\na,1,2\nb,3,4\n", "cp1252")
    with pytest.raises(Invalid, match=r"CSV UTF-8.*environment\.encoding"):
        preference_files.read_preference_file(path)
    assert preference_files.read_preference_file(path, encoding="cp1252").names == ("Café", "Tea")


def test_only_a_workbook_with_several_filled_sheets_needs_the_key_sheet(tmp_path):
    book = pytest.importorskip("openpyxl").Workbook()
    book.active["A1"].number_format = "0.00"  # a style fills no sheet
    book.create_sheet("Edges").append(["a", "b"])
    book.save(tmp_path / "g.xlsx")
    assert list(reading.read_graph_file("topology", "g.xlsx", tmp_path).nodes) == ["a", "b"]
    book.create_sheet("Old").append([0, 0])
    book.save(tmp_path / "g.xlsx")
    with pytest.raises(
        Invalid, match=r"Edges, Old are filled\); expected the name of one as topology.sheet[^;]*$"
    ):
        reading.read_graph_file("topology", "g.xlsx", tmp_path)
    assert list(reading.read_graph_file("topology", "g.xlsx", tmp_path, worksheet="Edges").nodes) == [
        "a",
        "b",
    ]


@pytest.mark.parametrize(
    "read",
    [
        lambda path: reading.read_graph_file("topology", path.name, path.parent, worksheet="New"),
        lambda path: preference_files.read_preference_file(path, sheet="New"),
        lambda path: scenario_from_arguments([(0, 1)], utilities={"file": str(path), "sheet": "New"}),
    ],
    ids=["graph", "ballots", "agents"],
)
def test_the_refusal_of_a_sound_workbook_ends_in_the_remedy_and_not_in_a_format(tmp_path, read):
    pytest.importorskip("openpyxl").Workbook().save(tmp_path / "t.xlsx")
    with pytest.raises((Invalid, ScenarioError), match=r'no sheet "New"[^;]*; expected one of Sheet$'):
        read(tmp_path / "t.xlsx")


@pytest.mark.parametrize(
    "name",
    [
        "Köln".encode("cp1252"),
        "Plzeň".encode("cp1250"),
        "Москва".encode("cp1251"),
        "Αθήνα".encode("cp1253"),
        "東京".encode("shift_jis"),
        "Köln".encode("mac_roman"),
        "Köln".encode("cp1252") + " Süd".encode(),
    ],
)
def test_no_code_page_is_guessed(tmp_path, name):
    (tmp_path / "g.csv").write_bytes(name + b",b\n")
    with pytest.raises(Invalid, match=r"is not UTF-8.*topology\.encoding"):
        reading.read_graph_file("topology", "g.csv", tmp_path)


def test_a_scenario_names_a_table_or_all_parameters(tmp_path):
    (tmp_path / "g.csv").write_text("Köln,Bonn\n", "utf-8")
    (tmp_path / "t.csv").write_text("Ort;t;s;min\nKöln;-1;1.250;1\nBonn;-1;[9, 8];0\nTotal;-2;;\n", "cp1252")
    path = tmp_path / "s.toml"
    path.write_text('[topology]\nfile = "g.csv"\n[environment]\ncapacities = [4.0, 4.0]\n')
    with pytest.raises(ScenarioError, match=r"utilities\.agents: missing"):
        load_scenario(path, "utilities.sigma=1.0", seed=np.int64(3))
    assert not load_scenario(path, ["utilities.sigma=1.0", "utilities.theta=-1.0"]).notes
    keys = {"file": "t.csv", "agent": "ort", "decimal": ",", "encoding": "cp1252"}
    loaded = load_scenario(
        path, {"utilities": keys | {"columns": {"theta": "t", "sigma": "s", "floor": "min"}}}
    )
    assert [private["sigma"] for private in loaded.private.values()] == [[9, 8], [1250, 1250]]
    assert loaded.spec.environment.floors == {"Koln": 1, "Bonn": 0}
    assert loaded.notes == ('s.toml: line 4 ("Total") is left out',)
    assert scenario_from_arguments(loaded.resolved()).hash == loaded.hash


@pytest.mark.parametrize("head", ["name,x,y\n,kW,kW", "Who,Values,\nname,x,y", "name,x,y\nname,x,y"])
def test_headers_of_two_rows(head, tmp_path):
    (tmp_path / "t.csv").write_text(head + "\na,1,2\nb,3,4\nTotal,4,6\n")
    assert values(tmp_path / "t.csv", [("a", "b")]) == {"a": [1, 2], "b": [3, 4]}
    assert preference_files.read_preference_file(tmp_path / "t.csv").table == (("a", (1, 2)), ("b", (3, 4)))


def test_a_formula_without_a_result_is_not_an_empty_cell(tmp_path):
    pd.DataFrame({"agent": IDS, "x": [1, "=1+1", 3]}).to_excel(tmp_path / "t.xlsx")
    with pytest.raises(ScenarioError, match="formula in C3 has no result"):
        values(tmp_path / "t.xlsx")


def test_matrices_triples_and_links_as_nodes():
    cycle = np.roll(np.eye(3), 1, axis=1)
    assert list(scenario_from_arguments(cycle, agent=MINIMUM, environment=NUMBERS).graph.edges) == [
        ("0", "1"),
        ("1", "2"),
        ("2", "0"),
    ]
    assert not scenario_from_arguments(cycle + cycle.T, agent=MINIMUM, environment=NUMBERS).directed
    loaded = scenario_from_arguments([("a", "x", 0.5), ("b", "x", 2)], capacities={"x": 6.0}, agent="maxmin")
    assert loaded.private["x"]["holds"] == {"x": 6.0}


def damage(text, rng):
    pieces = [*',;\t\n"#{}[]()<>.-0 ²\0', "", "1e999", "agent", "sep=", "Total", "--", "9" * 400, "[[1]]"]
    for _ in range(rng.randint(1, 4)):
        at = rng.randrange(len(text) + 1)
        text = text[:at] + rng.choice(pieces) + text[at + rng.choice([0, 0, 1, 3, 20]) :]
    return text


@pytest.mark.extended(but=["1"])
@pytest.mark.parametrize("seed", range(3))
def test_damaged_files_give_a_result_or_a_clear_error(seed, tmp_path):
    table = "agent,theta,sigma\nKöln,-0.5,10\nNew York,-1,11\nBonn,-1,[12]\n"
    cases = [
        (name, text, lambda p: reading.read_graph_file("topology", p.name, p.parent))
        for name, text, _ in READ.values()
    ]
    cases += 8 * [
        ("t.csv", table, lambda path: scenario_from_arguments(TOWNS, utilities=path, capacities=[4.0])),
        ("t.csv", table.replace("[12]", "2"), values),
        ("t.csv", table.replace("[12]", "2"), preference_files.read_preference_file),
    ]
    rng, errors = random.Random(seed), []
    for name, text, read in cases * 4:
        (tmp_path / name).write_text(damage(text, rng), "utf-8")
        try:
            read(tmp_path / name)
        except (Invalid, ScenarioError) as error:
            errors.append(str(error))
    assert 0 < len(errors) < 4 * len(cases)
    assert all("expected" in error for error in errors)


@pytest.mark.extended(but=[".soc", ".toi", ".cat"])
@pytest.mark.parametrize("suffix", [*preference_files.RANKING_FORMATS, preference_files.CATEGORY_SUFFIX])
def test_damaged_preflib_files_give_scores_or_a_clear_error(suffix, tmp_path):
    head = "# NUMBER ALTERNATIVES: 3\n# NUMBER CATEGORIES: 2\n# ALTERNATIVE NAME 1: a\n"
    orders = "2: 1,2,3\n1: 3,1,2\n" if suffix.startswith(".s") else "2: {1,2},3\n1: 3,{1, 2}\n"
    texts = [head + orders, "3\n1,a\n2,b\n3,c\n3,3,2\n" + orders.replace(": ", ",")]
    path, rng, errors = tmp_path / f"t{suffix}", random.Random(suffix), []
    for text in texts * 400:
        path.write_text(damage(text, rng).replace("9" * 400, "9" * 5000), "utf-8")
        try:
            names, scores = read_agent_scores(path, ["a", "b"], "linear", 0)
        except Invalid as error:
            errors.append(str(error))
        else:
            assert all(len(row) == len(names) and np.isfinite(row).all() for row in scores.values())
    assert 0 < len(errors) < 800
    assert all("expected" in error for error in errors)


@pytest.mark.parametrize(
    "keys", ['file = "t.csv"\ndecimal = ","\nencoding = "cp1252"', 'file = "t.xlsx"\nsheet = "B"']
)
def test_a_scenario_says_how_to_read_its_ballots(keys, tmp_path):
    (tmp_path / "t.csv").write_text("agent;Café;Tea\na;1.250;3\nb;4;5\n", "cp1252")
    with pd.ExcelWriter(tmp_path / "t.xlsx") as book:
        pd.DataFrame().to_excel(book, sheet_name="A")
        pd.DataFrame({"agent": ["a", "b"], "Café": [1250, 4], "Tea": [3, 5]}).to_excel(book, sheet_name="B")
    head = '[topology]\nnodes = ["a", "b"]\nedges = [["a", "b"]]\n[mechanism]\nname = "apex-voting"\n'
    (tmp_path / "s.toml").write_text(f'{head}[environment]\nkind = "alternatives"\n{keys}\n')
    loaded = load_scenario(tmp_path / "s.toml")
    assert loaded.resolved()["environment"]["scores"] == {"a": [1250, 3], "b": [4, 5]}
    assert scenario_from_arguments(loaded.resolved()).hash == loaded.hash


def test_accounting_negatives(tmp_path):
    path = tmp_path / "t.csv"
    for text in ('agent,x\na,(0.5)\nb,"(1,200)"\n', "agent;x\na;(0,5)\nb;(1.200)\n"):
        path.write_text(text)
        assert values(path, [("a", "b")]) == {"a": [-0.5], "b": [-1200]}
    for cell in ("10,12", "-3"):
        path.write_text(f'agent,x\na,1\nb,"({cell})"\n')
        with pytest.raises(ScenarioError, match=cell):
            values(path, [("a", "b")])


@pytest.mark.parametrize(
    "head",
    ["good,capacity\n,kW", "good,capacity\nunit,kW", "Our,Limits\ngood,capacity", ",Capacity\ngood,kW"],
)
def test_two_header_rows_above_capacities_of_goods(head, tmp_path):
    (tmp_path / "t.csv").write_text(head + "\nheat,3\npower,4\n")
    assert scenario_from_arguments(TOWNS, utilities=DRAWN, capacities=tmp_path / "t.csv").resolved()[
        "environment"
    ]["capacities"] == [3, 4]


@pytest.mark.parametrize(
    "head",
    [
        "from,to,capacity\n,,MW",
        "From,To,Capacity\nBus,Bus,MW",
        "Line,,Capacity\nfrom,to,MW",
        "from,to,Line\n,,capacity",
    ],
)
def test_two_header_rows_above_capacities_of_edges(head):
    found = read_table(head + "\na,b,3\nb,c,4\n")
    assert [edge[:3] for edge in found.links] == [("a", "b", "3"), ("b", "c", "4")]


@pytest.mark.parametrize("kind", [bool, int])
def test_lines_out_of_service_are_left_out(kind, tmp_path):
    frame = pd.DataFrame({"from_bus": [*"abcc"], "to_bus": [*"bcad"], "in_service": map(kind, [1, 1, 0, 0])})
    for source in save(frame, tmp_path, random.Random(0)):
        loaded = scenario_from_arguments(source, agent=MINIMUM, environment=NUMBERS)
        assert sorted(map(sorted, nx.Graph(loaded.graph).edges)) == [["a", "b"], ["b", "c"]]
        assert any("2 rows with in_service false" in note for note in loaded.notes)
        assert any(note.endswith("left out: d") for note in loaded.notes)
    for state, message in (("maybe", "write true or false"), (False, "false in every row")):
        with pytest.raises(ScenarioError, match=message):
            scenario_from_arguments(frame.assign(in_service=state), agent=MINIMUM)


@pytest.mark.parametrize(
    "text",
    [
        "| agent | value |\n|---|--:|\n| Köln | 1.5 |\n| New York | 2 |\n| Bonn | 3 |\n",
        '"value" "note"\n"Köln" 1.5 "x"\n"New York" 2 "y"\n"Bonn" 3 "z"\n',
        '"Town"\t"value"\n"1"\t"Köln"\t1.5\n"2"\t"New York"\t2\n"3"\t"Bonn"\t3\n',
        "agent;Datum;value\nKöln;01.03.2026;1,5\nNew York;2.3.26;2\nBonn;03.03.2026;3\nSumme;;6,5\n",
        "agent,Meter number,value\nKöln,1001,1.5\nNew York,1002,2\nBonn,1003,3\n",
    ],
)
def test_markdown_row_names_dates_and_serial_numbers(text, tmp_path):
    (tmp_path / "t.csv").write_text(text, "utf-8")
    assert values(tmp_path / "t.csv") == {"Koln": [1.5], "New_York": [2], "Bonn": [3]}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("Köln,1\nNew York,2\nBonn,3\n", 'begins with the row of "Köln"; expected a header'),
        ("agent,Köln,New York,Bonn\np,1,2,3\nq,4,5,6\n", "transpose"),
    ],
)
def test_a_missing_header_and_a_transposed_table_are_named(text, message, tmp_path):
    (tmp_path / "t.csv").write_text(text, "utf-8")
    with pytest.raises(ScenarioError, match=message):
        values(tmp_path / "t.csv")


@pytest.mark.parametrize("sheet", [None, "small"])
def test_a_worksheet_with_too_many_cells_is_refused_before_it_is_parsed(tmp_path, monkeypatch, sheet):
    openpyxl = pytest.importorskip("openpyxl")
    book = openpyxl.Workbook()
    book.active.append(list(range(11)))
    book.create_sheet("small").append([1, 2])
    book.save(tmp_path / "t.xlsx")
    monkeypatch.setattr(table_loading, "MAX_WORKSHEET_CELLS", 10)
    if sheet:
        assert table_loading.load_table_text(tmp_path / "t.xlsx", sheet=sheet) == '"1","2"\n'
        return
    monkeypatch.delattr(openpyxl, "load_workbook")
    with pytest.raises(table_loading.UnreadableFile, match="more than 10 cells"):
        table_loading.load_table_text(tmp_path / "t.xlsx", sheet="Sheet")


def test_the_names_in_a_frame_may_stand_under_an_empty_heading():
    rows = [{"": town, "value": k} for k, town in enumerate(TOWNS)][::-1]
    assert values(rows) == values(pd.DataFrame(rows)) == dict(zip(IDS, [[0], [1], [2]], strict=True))
