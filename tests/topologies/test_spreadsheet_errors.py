"""The error values of spreadsheets never become nodes or comments, in any common language."""

import csv
from pathlib import Path

import pytest

import vicinal
from vicinal.interface.errors import Invalid
from vicinal.topologies._files.reading import read_graph_file

ERRORS = [
    "#N/A",
    "#BEZUG!",
    "#SPILL!",
    "#¿NOMBRE?",
    "#NOM ?",
    "#RÉF\xa0!",
    "#Н/Д",
    "#DELING.DOOR.0!",
    "#¡DIV/0!",
    "#I/T",
    "#NV",
    "#SAKNAS",
    "#HIÁNYZIK",
    "Err:502",
    "Fehler:522",
]


@pytest.fixture(autouse=True)
def work_in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def read(text, name="edges.txt"):
    Path(name).write_text(text, "utf-8")
    return read_graph_file("topology", name, Path())


def add_weights(config):
    yield vicinal.Say(0)
    return sum(edge.get("weight", 1) for edge in config.in_edges.values())


def run(text, agent=add_weights, **options):
    Path("edges.txt").write_text(text, "utf-8")
    return vicinal.run("edges.txt", agent, lockstep=True, out=False, **options)


@pytest.mark.parametrize("cell", ERRORS)
@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("source,target,weight\nmill,farm,1\nfarm,{},2\n", 3),
        ("source;target\nmill;farm\n{};farm\n", 3),
        ("{},farm\nmill,farm\n", 1),
        ('mill,farm\n"{}",farm\n', 2),
        ('mill,farm\n"{}",\n', 2),
        ("mill\tfarm\nfarm\t{}\n", 2),
        ("mill farm 1\nfarm {} 2\n", 2),
        ("mill -> farm\nfarm -> {}\n", 2),
    ],
)
def test_an_error_is_refused_as_a_node(text, line, cell):
    with pytest.raises(Invalid, match=f"line {line}: .* is a spreadsheet's error") as caught:
        read(text.format(cell))
    assert cell.split()[0] in str(caught.value)


def test_an_error_in_a_workbook_is_refused():
    book = pytest.importorskip("openpyxl").Workbook()
    for row in csv.reader(["source,target", "mill,farm", "#N/A,farm"]):
        book.active.append(row)
    book.save("edges.xlsx")
    with pytest.raises(Invalid, match="line 3: '#N/A' is a spreadsheet's error"):
        read_graph_file("topology", "edges.xlsx", Path())


@pytest.mark.parametrize("cell", ["#python", "#it", "#n/a", "#1", "C#", "Err:404", "host:501"])
def test_another_name_in_quotes_is_a_node(cell):
    assert cell in read(f'source,target\nmill,farm\nfarm,"{cell}"\n').nodes


@pytest.mark.parametrize("line", ["#N/A shop 2", "#BEZUG! #NV #WERT!", "#NV shop 2", "mill shop #NV"])
def test_between_blanks_an_error_that_would_hide_a_row_is_refused(line):
    with pytest.raises(Invalid, match=r"line 2: .* error; correct that cell, or put a blank after the #"):
        read(f"mill farm 1\n{line}\nshop mill 3\n")
    assert read(f"mill farm 1\n{line.replace('#', '# ')}\nshop mill 3\n").links[-1][:2] == ("shop", "mill")


@pytest.mark.parametrize(
    "text",
    ["#N/A rows were left out\na b 1\n", "#N/A\na b 1\n", "# N/A b 2\na b 1\n", "a b #IT\n", "#a c\na b\n"],
)
def test_any_other_comment_is_left_out(text):
    assert [link[:2] for link in read(text).links] == [("a", "b")]


@pytest.mark.parametrize(
    "text", ["agent load\na 1\n#N/A 5\nb 2\n", "agent,load\na,1\nb,#N/A\n", "load,agent\n1,a\n2,#N/A\n"]
)
def test_an_error_in_a_table_of_agents_is_refused(text):
    Path("inputs.txt").write_text(text)
    with pytest.raises(vicinal.ScenarioError, match="line 3: '#N/A' is a spreadsheet's error"):
        vicinal.run({"utilities": {"file": "inputs.txt"}}, add_weights, lockstep=True, out=False)


def test_an_error_is_refused_as_a_parameter_but_not_in_a_column_that_is_not_read():
    def share(table):
        Path("houses.csv").write_text(table)
        problem = {"utilities": "houses.csv", "capacities": [3], "lockstep": True, "out": False}
        return vicinal.run([("a", "b")], "private-goods", **problem).allocation

    table = "agent,theta,sigma,built\na,-0.5,9,1970\nb,-0.5,8,#N/A\n"
    assert share(table) == {"a": pytest.approx([2], abs=1e-3), "b": pytest.approx([1], abs=1e-3)}
    with pytest.raises(vicinal.ScenarioError, match="line 3: '#N/A' is a spreadsheet's error"):
        share(table.replace(",8,", ",#N/A,"))


@pytest.mark.parametrize("header", ["", "town,city,weight\n"])
def test_an_error_among_weights_changes_no_guess_about_the_header(header):
    graph = read(f'{header}a,b,"#NV"\nb,c,1\nc,d,2\n')
    assert list(graph.nodes) == list("abcd")
    assert not graph.notes
