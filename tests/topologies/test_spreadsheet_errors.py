"""The error values of spreadsheets never become nodes or comments in silence, in any common language."""

import csv
from pathlib import Path

import pytest

import vicinal
from vicinal.interface.errors import Invalid
from vicinal.node._notice import name_of
from vicinal.topologies._files.reading import read_graph_file

CERTAIN = ["#N/A", "#BEZUG!", "#SPILL!", "#¿NOMBRE?", "#NOM ?", "#RÉF\xa0!", "#Н/Д", "#DELING.DOOR.0!"]
DOUBTFUL = ["#NV", "#SAKNAS", "#HIÁNYZIK", "Err:502", "Fehler:522"]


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


@pytest.mark.parametrize("cell", CERTAIN)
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
def test_an_error_that_is_no_hashtag_is_refused_as_a_node(text, line, cell):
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


@pytest.mark.parametrize("cell", DOUBTFUL)
def test_an_error_that_may_be_a_hashtag_stays_a_node_with_a_notice(cell):
    graph = read(f"source,target\nmill,farm\nfarm,{cell}\n")
    assert list(graph.nodes) == ["mill", "farm", cell]
    assert f"line 3, {cell!r} is read as a node" in graph.doubt


def test_a_line_that_could_be_a_comment_or_a_hashtag_stays_refused():
    with pytest.raises(Invalid, match="can be a comment or a name"):
        read("mill,farm\n#NV,farm\n")


@pytest.mark.parametrize("cell", ["#python", "#WOW!", "#it", "#n/a", "C#", "Err:404"])
def test_another_name_is_a_node_in_silence(cell):
    graph = read(f"source,target\nmill,farm\nfarm,{cell}\n")
    assert cell in graph.nodes
    assert graph.doubt is None


@pytest.mark.parametrize(
    ("line", "cell"),
    [
        ("#N/A shop 2", "#N/A"),
        ("#BEZUG! #NV #WERT!", "#BEZUG!"),
        ("#NV shop 2", "#NV"),
        ("mill #NV 2", "#NV"),
    ],
)
def test_between_blanks_a_comment_that_looks_like_a_row_gets_a_notice(line, cell):
    graph = read(f"mill farm 1\n{line}\nshop mill 3\n")
    assert [link[:2] for link in graph.links] == [("mill", "farm"), ("shop", "mill")]
    assert f"line 2, {cell!r} begins a comment" in graph.doubt


def test_between_blanks_a_weight_that_may_be_a_hashtag_gets_a_notice():
    assert "line 2, '#NV' begins a comment" in read("a b 1\nb c #NV\n").doubt


@pytest.mark.parametrize(
    "text",
    [
        "#N/A means missing\na b 1\n",
        "#N/A rows were left out\na b 1\n",
        "#N/A\na b 1\n",
        "# N/A b 2\na b 1\n",
        "a b #IT\n",
        "#N/A,#N/A\nsource,target\na,b\n",
    ],
)
def test_any_other_comment_is_left_out_in_silence(text):
    graph = read(text)
    assert [link[:2] for link in graph.links] == [("a", "b")]
    assert graph.doubt is None


@pytest.mark.parametrize("text", ["a b 1\n#N/A b 2\n", "source,target\na,b\nb,#NV\n"])
def test_the_notices_fail_a_strict_run(text):
    result = run(text, overrides={"notices.strict": True})
    assert not result.passed
    assert "doubtful-file" in map(name_of, result.notices)


def test_a_hidden_row_of_the_agents_table_gets_a_notice():
    Path("inputs.txt").write_text("agent load\na 1\n#N/A 5\nb 2\n")
    (notice,) = run("a b\n", overrides={"utilities.file": "inputs.txt"}).notices
    assert "line 3, '#N/A' begins a comment" in notice


@pytest.mark.parametrize("header", ["", "town,city,weight\n"])
def test_an_error_among_weights_changes_no_guess_about_the_header(header):
    graph = read(f"{header}a,b,#NV\nc,d,1\ne,f,2\n")
    assert list(graph.nodes) == list("abcdef")
    assert not graph.notes


def test_between_blanks_an_error_beyond_the_columns_stays_a_comment():
    assert [link.capacity for link in read("1 2\n2 3 #BUSY! link\n3 4 #EXTERNAL!\n").links] == [None] * 3


@pytest.mark.parametrize("name", ["edges.txt", "edges.adjlist"])
def test_words_are_no_row_of_a_table_of_numbers(name):
    assert read("#IT staff\n1 2\n2 3\n", name).doubt is None


def test_a_column_of_errors_gets_the_notice_on_text_weights():
    def ignore_weights(config):
        yield vicinal.Say(0)

    (notice,) = run("a,b,#NV\nb,c,#NV\n", ignore_weights).notices
    assert "'#NV'" in notice


def test_a_program_can_still_look_for_the_text_of_a_missing_weight():
    def count_missing(config):
        yield vicinal.Say(0)
        return sum(edge["weight"] == "#N/A" for edge in config.in_edges.values())

    result = run("a,b,1\nb,c,#N/A\n", count_missing)
    assert result.values == {"a": 0, "b": 1, "c": 1}
    assert any("'#N/A'" in notice for notice in result.notices)
