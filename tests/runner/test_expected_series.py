"""Test that a returned Series or frame is held against an expected one by its labels."""

import pandas as pd
import pytest

import vicinal
from vicinal._cli import entry_point


def return_series(config):
    yield vicinal.Say(0)
    series = pd.Series({"x": 1.0, "y": 2.0})
    return series if config.agent == "a" else series[::-1]


@pytest.mark.parametrize("as_function", [False, True])
@pytest.mark.parametrize(
    ("entries", "is_right"), [({"y": 2.0, "x": 1.0}, True), ({"y": 1.0, "x": 2.0}, False)]
)
def test_the_order_of_the_labels_does_not_matter(entries, is_right, as_function):
    answer = pd.Series(entries)
    expected = (lambda inputs: answer) if as_function else answer
    result = vicinal.run([("a", "b")], return_series, expected=expected, lockstep=True, out=False)
    assert result.passed == is_right


FRAME = pd.DataFrame({"pv": [1.0, 2.0], "ev": [3.0, 4.0]}, index=["x", "y"])
FORMS = {
    "function": (lambda table: table, lambda inputs: FRAME),
    "by agent": (lambda table: table, {"a": FRAME, "b": FRAME}),
    "in a dict": (lambda table: {"plan": [table], "kind": "day"}, {"plan": [FRAME], "kind": "day"}),
    "Series by agent": (lambda table: table.iloc[:, 0], dict.fromkeys("ab", FRAME["pv"])),
}
TABLES = {
    "same": (FRAME, True),
    "reversed rows": (FRAME[::-1], True),
    "numbered rows": (FRAME.reset_index(drop=True), True),
    "swapped labels": (FRAME.set_axis(["y", "x"]), False),
    "other labels": (FRAME.set_axis(["x", "z"]), False),
}


def run_returning(value, expected, out=False):
    def agent(config):
        yield vicinal.Say(0)
        return config.rules["value"]

    return vicinal.run([("a", "b")], agent, rules={"value": value}, expected=expected, lockstep=True, out=out)


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("case", TABLES)
def test_a_table_is_compared_by_its_labels_wherever_it_is(form, case):
    (wrap, expected), (table, is_right) = FORMS[form], TABLES[case]
    assert run_returning(wrap(table), expected).passed == is_right


@pytest.mark.parametrize(
    ("value", "is_right"),
    [(FRAME[["ev", "pv"]], True), (FRAME.to_numpy(), True), (FRAME.set_axis(["ev", "pv"], axis=1), False)],
)
def test_columns_are_labels_too_also_in_a_stored_run(value, is_right, tmp_path):
    assert run_returning(value, lambda inputs: FRAME, tmp_path / "run").passed == is_right
    assert (entry_point.main(["check", str(tmp_path / "run")]) == 0) == is_right


def test_labels_that_are_the_nodes_still_count():
    expected = pd.Series({"a": 1.0, "b": 2.0})
    assert not run_returning(expected.set_axis(["b", "a"]), expected).passed


HOURS = pd.date_range("2026-01-01", periods=2, freq="h", tz="UTC")
DAYS = pd.date_range("2026-01-01", periods=2)


@pytest.mark.parametrize(
    ("labels", "own_labels"),
    [
        ([10, 20], [10.0, 20.0]),
        (HOURS, HOURS.tz_convert("Europe/Berlin")),
        (DAYS, DAYS.date),
        (["1.1", "1.10"], ["1.1", "1.10"]),
    ],
)
def test_equal_labels_match_however_they_are_written(labels, own_labels):
    expected = pd.Series([1.0, 2.0], labels)
    assert run_returning(pd.Series([1.0, 2.0], own_labels)[::-1], expected).passed
    assert not run_returning(pd.Series([2.0, 1.0], own_labels), expected).passed


def test_the_keys_of_a_returned_dict_are_labels():
    assert run_returning({"y": 2.0, "x": 1.0}, FRAME["pv"]).passed
    assert not run_returning({"y": 1.0, "x": 2.0}, FRAME["pv"]).passed


@pytest.mark.parametrize("frame", [FRAME, FRAME.set_axis(["b", "a"]), pd.DataFrame(FRAME.to_numpy())])
@pytest.mark.parametrize(
    "convert", [pd.DataFrame.to_numpy, lambda x: x.to_numpy().tolist(), lambda x: x.to_dict("index")]
)
def test_a_given_frame_is_held_against_an_array_a_list_or_a_dict_of_rows(frame, convert):
    assert run_returning(convert(frame), frame).passed
    assert not run_returning(convert(frame * [1, -1]), frame).passed


def run_with_rows(rows, expected, **keywords):
    def agent(config):
        yield vicinal.Say(0)
        return config.rules["rows"][int(config.agent)]

    graph = [(2, 0), (0, 1)]
    return vicinal.run(graph, agent, rules={"rows": rows}, expected=expected, lockstep=True, **keywords)


BY_NODE = pd.DataFrame({"pv": [1.0, 2.0, 3.0], "units": [4, 5, 6]})


@pytest.mark.parametrize("frame", [BY_NODE, BY_NODE[["pv"]]])
@pytest.mark.parametrize("convert", [pd.Series.to_numpy, pd.Series.to_dict, lambda row: row[::-1]])
def test_each_node_gets_the_row_of_its_label(frame, convert):
    rows = [convert(row) for _, row in frame.iterrows()]
    assert run_with_rows(rows, frame, out=False).passed
    assert run_with_rows(rows, frame[::-1], out=False).passed
    assert not run_with_rows(rows[::-1], frame, out=False).passed


def test_an_agent_needs_a_row_unless_it_is_left_out():
    rows = BY_NODE.to_dict("records")
    assert run_with_rows(rows, BY_NODE[:2], overrides={"mechanism.expected_except": [2]}, out=False).passed
    assert not run_with_rows(rows, BY_NODE[:2], out=False).passed


def test_the_numbered_rows_of_a_function_are_in_the_order_of_its_inputs(tmp_path):
    rows = [[0.0, 1.0], [1.0, 1.0], [2.0, 1.0]]
    result = run_with_rows(
        rows,
        lambda inputs: pd.DataFrame([[node, 1.0] for node in inputs]),
        private={2: 0, 0: 0, 1: 0},
        out=tmp_path / "run",
    )
    assert result.passed
    assert entry_point.main(["check", str(tmp_path / "run")]) == 0


def test_the_integers_of_a_frame_must_be_equal():
    frame = pd.DataFrame({"id": [10**12], "cost": [1.5]}, index=["x"])
    assert run_returning({"x": {"id": 10**12, "cost": 1.5}}, frame).passed
    assert not run_returning({"x": {"id": 10**12 + 1, "cost": 1.5}}, frame).passed


@pytest.mark.parametrize("frame", [FRAME[:1], FRAME[["pv"]]])
def test_a_series_stands_for_the_only_row_or_column_by_its_labels(frame):
    series = frame.squeeze()
    assert run_returning(series[::-1], frame).passed
    assert not run_returning(series.set_axis(series.index[::-1]), frame).passed
