"""Test that the refusals of some tables and functions name a cure that works."""

import pandas as pd
import pytest

import vicinal
from vicinal.interface.errors import ScenarioError

LINES = "line#node_1#node_2#shape\n1#10#11#SRID=4326;POINT(4.1 50.1)\n2#11#12#SRID=4326;POINT(4.2 50.2)\n"


def keep(config):
    yield vicinal.Say(0)
    return config.private


def run(graph, **more):
    return vicinal.run(graph, keep, **more, lockstep=True, out=False)


@pytest.mark.parametrize("text", [LINES, LINES.replace(";", ","), "10#11\n11#12\n"])
def test_a_table_with_hashes_between_its_columns_is_refused_until_it_declares_them(text, tmp_path):
    file = tmp_path / "lines.csv"
    file.write_text(text)
    with pytest.raises(ScenarioError, match=r"line 1: .* has # between its columns.* add sep=#"):
        run(file)
    file.write_text("sep=#\n" + text)
    assert set(run(file).values) == {10, 11, 12}


@pytest.mark.parametrize(
    ("text", "agents"),
    [
        ("a#1;b#2\nb#2;c#3\n", {"a#1", "b#2", "c#3"}),
        ("c #alone\na b #first\nb c #second\n", {"a", "b", "c"}),
        ("a #hub\nb #leaf\nc #leaf\na b\na c\n", {"a", "b", "c"}),
    ],
)
def test_hashes_in_names_and_before_comments_are_still_read(text, agents, tmp_path):
    (tmp_path / "lines.txt").write_text(text)
    assert set(run(tmp_path / "lines.txt").values) == agents


def test_a_frame_of_lines_with_other_headers_is_refused_with_their_renaming():
    lines = pd.DataFrame({"line": [1, 2], "v1": [7, 8], "v2": [8, 9]})
    with pytest.raises(ScenarioError, match=r"among line, v1, v2; .*\.rename\(columns="):
        run(lines)
    assert set(run(lines.rename(columns={"v1": "source", "v2": "target"})).values) == {7, 8, 9}


def test_an_expected_function_that_fails_on_the_graph_is_told_why_it_got_it():
    inputs = {0: 1, 1: 2}
    with pytest.raises(
        ScenarioError, match=r"a function of the graph, because .* call that parameter inputs"
    ):
        run([(0, 1)], private=inputs, expected=lambda graph: dict(graph.items()))
    assert run([(0, 1)], private=inputs, expected=lambda inputs: dict(inputs.items())).passed
