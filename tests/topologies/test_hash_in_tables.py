"""Test when # in a graph's table is a heading, a comment or part of a name."""

import pytest

import vicinal
from vicinal.node._notice import is_advisory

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
    assert [notice.replace("No.", "#") for notice in numbered.notices] == list(result.notices)


def test_unknown_headings_get_a_notice_whose_advice_works(read):
    table = "#,here,there\n1,0,1\n2,1,2\n3,2,0\n"
    (notice,) = read(table).notices
    assert "Line 1 is taken for a comment" in notice
    assert is_advisory(notice)
    named = read(table, columns=["here", "there"])
    assert list(map(len, named.values.values())) == [2, 2, 2]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("lines.txt", "# from to\n7 8 1\n8 9 1\n9 7 1\n"),
        ("lines.edges", "#\tfrom\tto\n7\t8\t1\n8\t9\t1\n9\t7\t1\n"),
        ("lines.txt", "#,from,to\n7 8 1\n8 9 1\n9 7 1\n"),
        ("lines.csv", "# source,target,weight\n7,8,1\n8,9,1\n9,7,1\n"),
        ("lines.csv", "#,from,to\n7,8\n8,9\n9,7\n"),
        ("lines.csv", "#,from,to\nsource,target,weight\n7,8,1\n8,9,1\n9,7,1\n"),
        ("lines.txt", "# Nodes: 3 Edges: 3\n# FromNodeId\tToNodeId\n7\t8\n8\t9\n9\t7\n"),
    ],
    ids=["blanks", "tabs-as-blanks", "other-mark", "first-cell", "wider", "other-header", "snap"],
)
def test_other_lines_with_hash_stay_comments(read, name, text):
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
    assert is_advisory(notice)


def test_a_numbered_star_keeps_its_header(read):
    assert read("#,from,to\n1,1,2\n2,1,3\n3,1,4\n").values[1] == [2, 3, 4]


def test_such_a_line_among_the_rows_is_refused(read):
    with pytest.raises(vicinal.ScenarioError, match=r"line 3: .* can be a comment"):
        read("from,to,w\na,b,1\n#,from,to\nb,c,2\n")


def test_names_with_hash_are_refused_until_they_are_quoted(read):
    with pytest.raises(vicinal.ScenarioError, match="If # is part of the names, quote them"):
        read("bus#1 bus#2\nbus#2 bus#3\n", "lines.txt")
    assert read('"bus#1" "bus#2"\n"bus#2" "bus#3"\n', "lines.txt").values["bus#2"] == ["bus#1", "bus#3"]
