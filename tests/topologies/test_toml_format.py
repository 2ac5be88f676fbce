"""Test that every value that a TOML file can hold survives being written back."""

import tomllib
from datetime import timedelta, timezone

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from vicinal.topologies._authoring.toml_format import format_entry, format_key

ZONES = st.none() | st.integers(-1439, 1439).map(lambda minutes: timezone(timedelta(minutes=minutes)))
SCALARS = st.one_of(
    st.text(),
    st.booleans(),
    st.integers(),
    st.floats(),
    st.dates(),
    st.times(),
    st.datetimes(timezones=ZONES),
)
VALUES = st.recursive(
    SCALARS, lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner), max_leaves=8
)


@pytest.mark.extended("tries many random examples")
@given(st.text(), VALUES, st.sampled_from([0, 100]))
@example("\x7f", {"": [{"a.b": "\x7f"}, []], "c": {}}, 0)
def test_a_written_value_reads_back_unchanged(key, value, width):
    read = tomllib.loads("\n".join(format_entry(format_key(key), value, width)))
    assert describe(read) == describe({key: value})


def describe(value):
    """Return a form in which NaN equals itself, and 1 differs from 1.0 and from true."""
    if isinstance(value, dict):
        return {key: describe(item) for key, item in value.items()}
    return list(map(describe, value)) if isinstance(value, list) else (type(value), str(value))
