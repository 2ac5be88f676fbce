"""A value of pandas arrives equal, or its sender refuses it."""

import itertools
from datetime import datetime, timedelta, tzinfo
from math import nan
from pathlib import Path
from random import Random
from zoneinfo import ZoneInfo

import numpy as np
import pyarrow as pa
import pytest

import vicinal
from tests.runner.frames import assert_same_table, draw_table, list_frames, pd
from tests.runner.test_every_door import give_back, pass_through_async, pass_through_rounds
from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import encode

PAIR = [(0, 1)]


def run(agent, value, **options):
    notices = []
    options = {"lockstep": True, "out": False, "rules": {"x": value}} | options
    return vicinal.run(PAIR, agent, private={0: value, 1: value}, warn=notices.append, **options), notices


def check_every_door(tables, folder, *, in_processes=False):
    result, notices = run(pass_through_rounds, tables, lockstep=not in_processes, out=folder)
    copies = [*result.values[0], *vicinal.open_run(folder).values[1]]
    result, more_notices = run(pass_through_async, tables, lockstep=False, virtual=not in_processes)
    copies += [result.values[0], result.states[1]["x"]]
    for copy in copies:
        for pair in zip(copy, tables, strict=True):
            assert_same_table(*pair)
    assert {notice.name for notice in notices + more_notices} <= {"divergence"}


@pytest.mark.extended("a property over many values", but=["1"])
@pytest.mark.parametrize("seed", range(10))
def test_frames_come_back_through_every_door(seed, tmp_path):
    random = Random(seed)
    check_every_door([draw_table(random) for _ in range(2 * seed)] or list_frames(), tmp_path / "run")


@pytest.mark.processes
@pytest.mark.extended("real processes")
def test_frames_come_back_from_other_processes(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    check_every_door(list_frames(), tmp_path / "run", in_processes=True)


def test_a_slice_does_not_reveal_the_labels_of_the_other_rows():
    load = pd.Series(range(6), pd.MultiIndex.from_product([["ann", "bob", "cat"], [1, 2]]))
    copy = decode(encode(load.loc[["bob"]]))
    assert [level.tolist() for level in copy.index.levels] == [["bob"], [1, 2]]


@pytest.mark.parametrize("rows", [[1, 3, 4], [8, 2, 5], [7, 0], [0, 9], [9], []])
def test_a_slice_unstacks_and_is_sorted_as_the_original(rows):
    labels = [*itertools.product("abc", [1, 2, 3]), ("d", None)]
    load = pd.Series(range(10), pd.MultiIndex.from_tuples(labels)).iloc[rows]
    copy = decode(encode(load))
    pd.testing.assert_series_equal(copy, load)
    pd.testing.assert_frame_equal(copy.unstack(), load.unstack())
    assert copy.index._lexsort_depth == load.index._lexsort_depth


def test_the_levels_of_version_0_22_are_still_read():
    levels = tuple(
        (("numpy", np.array(labels)), name, None) for name, labels in [("a", [2, 1]), ("b", [3, 3])]
    )
    index = decode(("vicinal:object", "pandas.MultiIndex", encode(levels)))
    pd.testing.assert_index_equal(index, pd.MultiIndex.from_tuples([(2, 3), (1, 3)], names=["a", "b"]))


def test_a_zone_of_dateutil_becomes_a_standard_one():
    load = pd.Series([5.0, 7.0], pd.date_range("2024-01-04", periods=2, tz="dateutil/Europe/Berlin"))
    moment = datetime(2024, 7, 1, tzinfo=load.index.tz)
    (series, copy), _ = run(pass_through_rounds, [load, moment])[0].values[0]
    pd.testing.assert_series_equal(series, load.tz_convert("Europe/Berlin"), check_freq=False)
    assert (copy, copy.tzinfo) == (moment, ZoneInfo("Europe/Berlin"))


class Sundial(tzinfo):
    def utcoffset(self, moment):
        return None if moment is None else timedelta(minutes=moment.month)


NANOSECONDS = pd.Series(pd.arrays.ArrowExtensionArray(pa.array([1], pa.time64("ns"))), name="clock")


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (pd.Series([datetime(2024, 1, 1, tzinfo=Sundial())], dtype=object), "Sundial.*a zone with a name"),
        (pd.Series([1.0], [len]), "code does not travel"),
        (NANOSECONDS, r"time64\[ns\].*astype"),
        (NANOSECONDS.to_frame(), "in the column 'clock'.*astype"),
    ],
    ids=["zone", "label", "type", "column"],
)
@pytest.mark.parametrize("wrap", [lambda x: x, lambda x: {"load": [x]}], ids=["whole", "nested"])
def test_what_cannot_be_rebuilt_is_refused_and_not_converted(value, text, wrap):
    with pytest.raises(vicinal.ScenarioError, match=text):
        run(give_back, wrap(value), rules={})


def test_the_advice_to_convert_a_column_works():
    converted = NANOSECONDS.astype("int64[pyarrow]")
    assert_same_table(run(give_back, converted)[0].values[0], converted)


def send_with_attrs(config):
    frame = pd.DataFrame({"kw": [1]})
    frame.attrs = {"unit": "kW", "reader": len, "offset": nan}
    heard = yield vicinal.Say(frame)
    return heard.broadcasts[1 - config.agent]


def test_attrs_that_cannot_travel_are_dropped_with_a_notice():
    result, (notice,) = run(send_with_attrs, 0)
    assert result.values[0].attrs == {"unit": "kW"}
    assert notice.name == "changed-types"
    assert "['reader', 'offset']" in notice


async def return_input(node):
    return node.private


@pytest.mark.parametrize("options", [{}, {"lockstep": False, "virtual": True}], ids=["rounds", "async"])
def test_only_a_gap_among_returned_floats_gives_a_notice(options):
    agent = return_input if options else give_back
    frame = pd.DataFrame({"kw": [1.0, nan], "note": ["late", None], "cars": pd.array([1.5, None])})
    (notice,) = run(agent, frame, **options)[1]
    assert notice.name == "divergence"
    assert "['kw']" in notice
    assert run(agent, frame.drop(columns="kw"), **options)[1] == []


@pytest.mark.parametrize(
    "wrap",
    [lambda x: x, lambda x: x.to_frame(), lambda x: {"load": x, "site": "a"}],
    ids=["Series", "frame", "dict"],
)
@pytest.mark.parametrize("number", [0.0, 1.0])
def test_a_gap_matches_no_expected_number(wrap, number):
    expected = dict.fromkeys((0, 1), wrap(pd.Series([1.0, number], ["a", "b"])))
    assert run(give_back, expected[0], expected=expected)[0].passed
    assert not run(give_back, wrap(pd.Series([1.0, nan], ["a", "b"])), expected=expected)[0].passed


@pytest.mark.parametrize(
    ("items", "dtype"),
    [
        ([1, 2], "Int64"),
        (["a", "b"], "str"),
        (["a", "b"], "category"),
        (["2024-01-01", "2024-01-02"], "M8[s]"),
    ],
)
@pytest.mark.parametrize("wrap", [lambda x: x, lambda x: x.to_frame()], ids=["Series", "frame"])
def test_a_gap_matches_only_a_gap(items, dtype, wrap):
    full = wrap(pd.Series(items, ["x", "y"], dtype))
    gapped = wrap(pd.Series([items[0], None], ["x", "y"], dtype))
    for returned, expected in [(gapped, gapped), (gapped, full), (full, gapped)]:
        result, _ = run(give_back, returned, expected={0: expected, 1: expected})
        assert result.passed == (returned is expected)


def test_an_expected_column_of_floats_may_not_hold_nan():
    frame = pd.DataFrame({"kw": [1.0, nan]})
    with pytest.raises(vicinal.ScenarioError, match="other than NaN"):
        run(give_back, frame, expected={0: frame, 1: frame})
