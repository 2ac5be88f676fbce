"""Test when # in a graph's table is a heading, a comment or part of a name."""

import pytest

import vicinal
from vicinal.topologies._files import numbered_rows

NUMBERED = "#,from,to\n1,7,8\n2,8,9\n3,9,7\n"
TRIANGLE = {7: [8, 9], 8: [7, 9], 9: [7, 8]}


def look(config):
    yield vicinal.Say()
    return sorted(config.neighbours)


@pytest.fixture
def read(tmp_path):
    def run(text, name="lines.csv", **topology):
        (tmp_path / name).write_text(text)
        source = {"topology": {"file": str(tmp_path / name), **topology}}
        return vicinal.run(source if topology else tmp_path / name, look, lockstep=True, out=False)

    return run


@pytest.mark.parametrize("mark", [",", ";", "|", "\t", ", "])
@pytest.mark.parametrize("above", ["", "# a comment\n", "Lines\n\n"])
def test_a_first_column_headed_hash_is_read_like_one_headed_number(read, mark, above):
    table = above + NUMBERED.replace(",", mark)
    result = read(table)
    assert result.values == TRIANGLE
    numbered = read(table.replace(f"#{mark}", f"No.{mark}"))
    assert numbered.values == TRIANGLE
    line = above.count("\n") + 1
    assert f"Line {line} is taken for the header" in result.notices[-1]
    assert [notice.replace("No.", "#") for notice in numbered.notices] == list(result.notices[:-1])


# Each form has the lines above the rows, and the form of a row.
NUMBERED_FORMS = {
    "empty_column.csv": ("#,from,to,remark", "{},{},{}"),
    "comma_after_rows.csv": ("#,from,to", "{},{},{},"),
    "hash_id.csv": ("#id,from,to", "{},{},{}"),
    "savetxt.csv": ("# line,from,to", "{},{},{}"),
    "aligned.txt": ("#  from  to", "{}  {}     {}"),
    "savetxt.txt": ("# line from to", "{} {} {}"),
    "tabs.edges": ("#\tfrom\tto", "{}\t{}\t{}"),
    "long_preamble.csv": ("# a note\n" * 12 + "#,from,to", "{},{},{}"),
}


@pytest.mark.parametrize("name", NUMBERED_FORMS)
def test_a_header_that_is_taken_for_a_comment_is_named_and_can_be_stated(read, name):
    top, row = NUMBERED_FORMS[name]
    text = "\n".join([top, row.format(1, 7, 8), row.format(2, 8, 9), row.format(3, 9, 7)])
    first_two_columns = {1: [7], 7: [1], 2: [8], 8: [2], 3: [9], 9: [3]}
    result = read(text, name)
    assert result.values == first_two_columns
    (notice,) = [notice for notice in result.notices if notice.name == "doubtful-file"]
    line = top.count("\n") + 1
    assert f'Line {line} is taken for a comment; if it is the header, set columns = ["from", "to"]' in notice
    for columns, values in ((["from", "to"], TRIANGLE), (["#", "from"], first_two_columns)):
        stated = read(text, name, columns=columns)
        assert stated.values == values
        assert "is taken for" not in " ".join(stated.notices)


def test_a_comment_that_is_taken_for_the_header_is_named_beside_what_was_left_out(read):
    ring = "#,from,to\n0,1,1\n1,2,1\n2,3,1\n3,0,1\n"
    loop, doubt = read(ring).notices
    assert loop.name == "unused-input"
    assert doubt.name == "doubtful-file"
    assert 'Line 1 is taken for the header; if it is a comment, set columns = ["#", "from"]' in doubt
    assert read(ring, columns=["#", "from"]).values == {0: [1, 3], 1: [0, 2], 2: [1, 3], 3: [0, 2]}


def test_the_refusal_of_a_disconnected_graph_names_the_comment(tmp_path):
    (tmp_path / "lines.csv").write_text("#id,from,to\n1,7,8\n2,8,9\n3,9,7\n")
    with pytest.raises(vicinal.ScenarioError, match="Line 1 is taken for a comment"):
        vicinal.run(tmp_path / "lines.csv", "consensus", lockstep=True, out=False)


@pytest.mark.parametrize("top", ["# u v", "# u v weight", "# FromNodeId ToNodeId"])
def test_columns_may_name_the_words_of_a_comment_on_the_first_two(read, top):
    text = f"{top}\n7 8 1\n8 9 1\n9 7 1\n"
    assert read(text, "lines.txt", columns=top.split()[1:3]).values == TRIANGLE


def test_unknown_headings_get_a_notice_whose_advice_works(read):
    table = "#,here,there\n1,0,1\n2,1,2\n3,2,0\n"
    (notice,) = read(table).notices
    assert "Line 1 is taken for a comment" in notice
    named = read(table, columns=["here", "there"])
    assert list(map(len, named.values.values())) == [2, 2, 2]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("lines.txt", "# u v\n7 8 1\n8 9 1\n9 7 1\n"),
        ("lines.edges", "#\tfrom\tto\tweight\n7\t8\t1\t5\n8\t9\t1\t5\n9\t7\t1\t5\n"),
        ("lines.txt", "# tail head\n7 8\n8 9\n9 7\n"),
        ("lines.csv", "#,from,to,weight\n1,7,8,1\n2,8,9,1\n3,9,7,1\n"),
        ("lines.csv", "#,from,to\n7,8,9\n8,9,7\n9,7,8\n"),
        ("lines.txt", "# FromNodeId\tToNodeId\n7 8 1\n8 9 1\n9 7 1\n"),
        ("lines.txt", "#,from,to\n7 8 1\n8 9 1\n9 7 1\n"),
        ("lines.csv", "# source,target,weight\n7,8,1\n8,9,1\n9,7,1\n"),
        ("lines.csv", "#,from,to\n7,8\n8,9\n9,7\n"),
        ("lines.csv", "#,from,to\nsource,target,weight\n7,8,1\n8,9,1\n9,7,1\n"),
        ("lines.txt", "# Nodes: 3 Edges: 3\n# FromNodeId\tToNodeId\n7\t8\n8\t9\n9\t7\n"),
    ],
    ids=[
        "u-v",
        "weight",
        "tail",
        "header",
        "same-edges",
        "snap-weights",
        "other-mark",
        "first-cell",
        "wider",
        "other-header",
        "snap",
    ],
)
def test_a_line_with_hash_that_leaves_no_doubt_gets_no_notice(read, name, text):
    result = read(text, name)
    assert result.values == TRIANGLE
    assert "comment" not in " ".join(result.notices)


@pytest.mark.parametrize(
    "rows",
    [
        "8,7,2.5\n9,8,1\n7,9,7\n",
        "7,8,1\n7,9,1\n8,9,1\n",
        "7,8,1.0\n8,9,1.0\n9,7,1.0\n",
        "7,8,3\n8,9,4\n9,7,5\n",
    ],
)
def test_a_comment_on_the_ends_of_weighted_edges_stays_one_with_a_notice(read, rows):
    result = read("#,source,target\n" + rows)
    assert result.values == TRIANGLE
    (notice,) = result.notices
    assert "Line 1 is taken for a comment" in notice


def test_a_numbered_star_keeps_its_header(read):
    assert read("#,from,to\n1,1,2\n2,1,3\n3,1,4\n").values[1] == [2, 3, 4]


def test_such_a_line_among_the_rows_is_refused(read):
    with pytest.raises(vicinal.ScenarioError, match=r"line 3: .* can be a comment"):
        read("from,to,w\na,b,1\n#,from,to\nb,c,2\n")


def test_names_with_hash_are_refused_until_they_are_quoted(read):
    with pytest.raises(vicinal.ScenarioError, match="If # is part of the names, quote them"):
        read("bus#1 bus#2\nbus#2 bus#3\n", "lines.txt")
    assert read('"bus#1" "bus#2"\n"bus#2" "bus#3"\n', "lines.txt").values["bus#2"] == ["bus#1", "bus#3"]


COMMENTS = "".join(f"# bus {k} is in the north\n" for k in range(1000))


def test_only_the_comments_near_the_edges_are_tried_as_a_header_for_a_notice(read, monkeypatch):
    tried = []
    locate = numbered_rows._locate_ends
    monkeypatch.setattr(numbered_rows, "_locate_ends", lambda cells: tried.append(cells) or locate(cells))
    assert read(COMMENTS + "7 8\n8 9\n9 7\n", "lines.txt").values == TRIANGLE
    assert {int(cells[1]) for cells in tried} == set(range(900, 1000))


def test_columns_finds_its_names_above_any_number_of_comments(read):
    text = "# id from to\n" + COMMENTS + "1 7 8\n2 8 9\n3 9 7\n"
    assert read(text, "lines.txt", columns=["from", "to"]).values == TRIANGLE
