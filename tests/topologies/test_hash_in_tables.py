"""Test when # in a graph's table is a heading, a comment or part of a name."""

import pytest

import vicinal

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
    assert not result.notices or above.startswith("Lines")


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
def test_a_header_that_begins_like_a_comment_is_read_unless_other_columns_are_stated(read, name):
    top, row = NUMBERED_FORMS[name]
    text = "\n".join([top, row.format(1, 7, 8), row.format(2, 8, 9), row.format(3, 9, 7)])
    assert read(text, name).values == read(text, name, columns=["from", "to"]).values == TRIANGLE
    assert read(text, name, columns=["#", "from"]).values == {1: [7], 7: [1], 2: [8], 8: [2], 3: [9], 9: [3]}


@pytest.mark.parametrize(
    "text", ["#,from,to\n0,1,1\n1,2,1\n2,3,1\n3,0,1\n", "# from to\n0 1 2\n1 2 0\n2 3 1\n3 0 1\n"]
)
def test_a_line_that_can_be_the_header_or_a_comment_is_refused(read, text):
    with pytest.raises(vicinal.ScenarioError, match=r'line 1 can be the header.*"from", "to".*"#", "from"'):
        read(text)
    assert read(text, columns=["#", "from"]).values == {0: [1, 3], 1: [0, 2], 2: [1, 3], 3: [0, 2]}
    assert read(text, columns=["from", "to"]).values[1] == [0, 2, 3]


@pytest.mark.parametrize("top", ["# u v", "# u v weight", "# FromNodeId ToNodeId"])
def test_columns_may_name_the_words_of_a_comment_on_the_first_two(read, top):
    text = f"{top}\n7 8 1\n8 9 1\n9 7 1\n"
    assert read(text, "lines.txt", columns=top.split()[1:3]).values == TRIANGLE


def test_two_unknown_headings_beside_the_numbers_are_the_ends(read):
    assert read(NUMBERED.replace("from,to", "here,there")).values == TRIANGLE


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("lines.txt", "# u v\n7 8 1\n8 9 1\n9 7 1\n"),
        ("lines.edges", "#\tfrom\tto\tweight\n7\t8\t1\t5\n8\t9\t1\t5\n7\t9\t1\t5\n"),
        ("lines.txt", "# from to\n7 8 3\n8 9 4\n9 7 5\n"),
        ("lines.txt", "# edges go from here to there\n7 8 3\n8 9 4\n9 7 5\n"),
        ("lines.csv", "#,source,target\n7,8,1\n7,9,1\n8,9,1\n"),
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
        "from-to",
        "sentence",
        "repeated-number",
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


@pytest.mark.parametrize("rows", ["8,7,2.5\n9,8,1\n7,9,7\n", "7,8,3\n8,9,4\n9,7,5\n"])
def test_a_comment_on_the_ends_of_weighted_edges_can_be_stated(read, rows):
    with pytest.raises(vicinal.ScenarioError, match="can be the header or a comment"):
        read("#,source,target\n" + rows)
    assert read("#,source,target\n" + rows, columns=["#", "source"]).values == TRIANGLE


def test_a_numbered_star_keeps_its_header(read):
    assert read("#,from,to\n1,1,2\n2,1,3\n3,1,4\n").values[1] == [2, 3, 4]


@pytest.mark.parametrize("row", ["#c,b", "%c,b", " #c,b"])
def test_below_the_header_a_comment_must_move_and_a_cell_needs_quotes(read, row):
    with pytest.raises(vicinal.ScenarioError, match=r"line 3: .* can be a comment or a cell"):
        read(f"from,to\na,b\n{row}\n")
    quoted = ",".join(f'"{cell.strip()}"' for cell in row.split(","))
    assert set(read(f"from,to\na,b\n{quoted}\n").values) == {"a", "b", *row.replace(" ", "").split(",")}
    assert read(f"# {row}\nfrom,to\na,b\n").values == {"a": ["b"], "b": ["a"]}


def test_a_later_cell_of_a_table_is_text(read):
    assert read("from,to,colour\n7,8,#ff0000\n8,9,#N/A\n9,7,# 1\n").values == TRIANGLE
    assert read("from,to\na,#1\na,Shop # 2\n").values["a"] == ["#1", "Shop # 2"]


@pytest.mark.parametrize(
    ("name", "text", "line"),
    [
        ("star.adjlist", "hub,a,b, # the centre\na,c\n", 1),
        ("star.adjlist", "hub,a,b # the centre\na,c\n", 1),
        ("star.adjlist", "a,c\nhub,a,b,#centre\n", 2),
        ("lines.csv", "from,to\na,b\nc,# not yet known\n", 3),
        ("lines.csv", "from,to\na,b # new\nb,c\n", 2),
    ],
)
def test_a_comment_at_the_end_of_a_row_is_never_a_neighbour(read, name, text, line):
    with pytest.raises(vicinal.ScenarioError, match=f"In line {line}, .* or hold a comment") as refusal:
        read(text, name)
    node = str(refusal.value).partition(f'line {line}, "')[2].partition('"')[0]
    assert node in read(text.replace(node, f'"{node}"'), name).values


def test_a_comment_after_the_ends_of_an_edge_is_ignored(read):
    assert read("from,to\n7,8, # new\n8,9\n9,7\n").values == TRIANGLE


def test_a_quoted_cell_may_have_a_line_that_begins_with_hash(read):
    assert read('from,to,note\n7,8,"first\n# second,#third"\n8,9,5%\n9,7,x\n').values == TRIANGLE


def test_names_with_hash_are_refused_until_they_are_quoted(read):
    with pytest.raises(vicinal.ScenarioError, match="If # is part of the names, quote them"):
        read("bus#1 bus#2\nbus#2 bus#3\n", "lines.txt")
    assert read('"bus#1" "bus#2"\n"bus#2" "bus#3"\n', "lines.txt").values["bus#2"] == ["bus#1", "bus#3"]


COMMENTS = "".join(f"# bus {k} is in the north\n" for k in range(1000))


def test_columns_finds_its_names_above_any_number_of_comments(read):
    text = "# id from to\n" + COMMENTS + "1 7 8\n2 8 9\n3 9 7\n"
    assert read(text, "lines.txt", columns=["from", "to"]).values == TRIANGLE


def test_a_header_may_end_any_number_of_comments(read):
    assert read(COMMENTS + NUMBERED).values == TRIANGLE
