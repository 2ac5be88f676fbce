"""Draw frames with each kind of index and column, and compare them with pandas' own tests."""

from datetime import date, time
from decimal import Decimal
from math import inf, nan

import numpy as np
import pyarrow as pa
import pytest

pd = pytest.importorskip("pandas")

ROWS = 4


def arrow(kind, *items):
    return pd.arrays.ArrowExtensionArray(pa.array([*items, None][:ROWS], kind))


def hours(zone):
    return pd.date_range("2024-10-27 01:00", periods=ROWS, freq="h", tz=zone)


COLUMNS = {
    "floats": np.array([1.5, nan, inf, -0.0]),
    "short floats": np.array([nan, 1, 2, 3], "f4"),
    "complex": np.array([1j, nan, 2, 3]),
    "integers": np.arange(ROWS, dtype="u1"),
    "bools": np.array([True, False, True, True]),
    "times": np.array(["2024-01-01", "NaT", "2024-01-03", "2024-01-02"], "M8[s]"),
    "durations": np.array([1, "NaT", 2, 3], "m8[ns]"),
    "zoned": hours("Europe/Berlin").array,
    "objects": np.array(["a", nan, None, Decimal("0.10")], object),
    "text": pd.array(["b", None, "é", "a"], "str"),
    "strings": pd.array(["b", None, "é", "a"], "string[python]"),
    "Python's text": pd.array(["b", None, "é", "a"], pd.StringDtype("python", nan)),
    "masked integers": pd.array([1, None, 2**62 + 1, 3], "Int64"),
    "masked floats": pd.array([1.5, None, 2, 3], "Float32"),
    "masked bools": pd.array([True, None, False, True]),
    "categories": pd.Categorical(["low", None, "high", "low"], ["low", "mid", "high"], ordered=True),
    "bins": pd.cut([1, 5, nan, 2], [0, 2, 6]),
    "periods": pd.array(["2024-01", None, "2024-03", "2023-01"], "period[M]"),
    "intervals": pd.arrays.IntervalArray.from_tuples([(0, 1), None, (1, 2.5), (3, 4)], "left"),
    "shifts": pd.arrays.IntervalArray.from_arrays(hours("Europe/Berlin"), hours("Europe/Berlin").shift()),
    "sparse": pd.arrays.SparseArray([0.0, 2.5, nan, 0.0], fill_value=0.0),
    "sparse with gaps": pd.arrays.SparseArray([nan, 2.5, nan, 0.0]),
    "dummies": pd.arrays.SparseArray([False, True, False, False]),
    "Arrow floats": arrow(pa.float64(), 1.5, inf, 2),
    "Arrow text": arrow(pa.string(), "b", "", "a"),
    "Arrow decimals": arrow(pa.decimal128(10, 2), Decimal("1.25"), Decimal(2), Decimal(3)),
    "Arrow times": arrow(pa.timestamp("ns", "Europe/Berlin"), 1, 10**18 + 1, 3),
    "Arrow dates": arrow(pa.date32(), date(2024, 2, 29), date(2024, 1, 1), date(2025, 1, 1)),
    "Arrow clocks": arrow(pa.time64("us"), time(1), time(2, 30), time(0, 0, 0, 1)),
}
NESTED_COLUMNS = {  # which cannot be labels
    "lists": np.array([[1], [], [2, 3], None], object),
    "Arrow lists": arrow(pa.list_(pa.int32()), [1], [], [2, None]),
    "Arrow records": arrow(pa.struct({"kw": pa.float64()}), {"kw": 1.5}, {"kw": None}, {"kw": 0}),
    "Arrow categories": arrow(pa.dictionary(pa.int8(), pa.string()), "b", "a", "b"),
}
STEPS = [
    "15min",
    pd.DateOffset(months=1),
    pd.offsets.CustomBusinessDay(holidays=["2024-01-16"]),
    pd.offsets.BusinessHour(start="08:00"),
]
INDEXES = [
    pd.RangeIndex(8, 0, -2, name="step"),
    hours("Europe/Berlin"),
    pd.timedelta_range("1h", periods=ROWS, freq="h"),
    *(pd.date_range("2024-01-15", periods=ROWS, freq=step) for step in STEPS),
    *(pd.Index(values, values.dtype, name=name) for name, values in COLUMNS.items()),
    pd.Index([(0, 1), (0, 2), (1, 0), (1, 1)], tupleize_cols=False),
    pd.concat({"wind": pd.Series([1, 2]), "gas": pd.Series([30, 40])}).index,
    pd.MultiIndex.from_product([["b", "a", "c"], hours("UTC")[:2]], names=["site", None])[:ROWS],
    pd.MultiIndex.from_arrays([COLUMNS["floats"], COLUMNS["categories"], COLUMNS["text"]]),
]


def list_frames():
    """Return frames in which each kind of column and of index occurs."""
    columns = {name: pd.Series(x, dtype=x.dtype) for name, x in (COLUMNS | NESTED_COLUMNS).items()}
    return [pd.DataFrame(columns), *(pd.DataFrame(np.eye(ROWS), index, index) for index in INDEXES)]


def draw_table(random):
    """Return a frame or a Series with any columns, labels and rows."""
    frame = list_frames()[0].sample(ROWS, axis=1, random_state=random.randrange(2**32))
    frame.index = random.choice(INDEXES)
    frame.columns = random.choice([frame.columns, random.choice(INDEXES)])
    frame = frame.iloc[random.choice([slice(None), slice(1, 3), slice(0), [3, 0, 0]])]
    table = frame if random.random() < 0.7 else frame.iloc[:, 0].rename(random.choice([None, "kw", (1, "a")]))
    table.attrs = random.choice([{}, {"unit": "kW", "read": [date(2024, 1, 1)]}])
    if all(labels.is_unique for labels in table.axes):
        table.flags.allows_duplicate_labels = random.random() < 0.8
    return table


def assert_same_table(copy, table):
    """Require equal values, types, labels and ``attrs``."""
    assert type(copy) is type(table)
    compare = pd.testing.assert_frame_equal if table.ndim == 2 else pd.testing.assert_series_equal
    compare(copy, table, check_exact=True, check_index_type=True)
    assert copy.attrs == table.attrs
    for copied, labels in zip(copy.axes, table.axes, strict=True):
        assert getattr(copied, "freq", None) == getattr(labels, "freq", None)
        if isinstance(labels, pd.MultiIndex):  # these are the levels that `unstack` goes by
            levels = (index.remove_unused_levels().levels for index in (copied, labels))
            for pair in zip(*levels, strict=True):
                pd.testing.assert_index_equal(*pair, exact=True)
