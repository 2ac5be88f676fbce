"""The texts of a trace are Python's own, as far as they go."""

from dataclasses import dataclass, field
from typing import NamedTuple

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal.node._driver.trace_text import describe, guess_kind

LEAVES = st.none() | st.booleans() | st.integers() | st.floats() | st.text("aé<\n")
DATA = st.recursive(
    LEAVES, lambda x: st.lists(x) | st.lists(x).map(tuple) | st.dictionaries(LEAVES, x), max_leaves=12
)


class Entry(NamedTuple):
    term: int


@dataclass
class Login:
    entries: list
    password: str = field(repr=False)

    def __repr__(self):
        raise AssertionError("a trace must not run this")


@settings(max_examples=40)
@given(DATA)
def test_plain_data_is_its_repr_up_to_the_cut(value):
    whole = repr(value)
    for room in range(1, 40):
        assert describe(value, room) == (whole if len(whole) <= room else whole[: room - 1] + "…")


@pytest.mark.parametrize(
    ("body", "kind", "text"),
    [
        (Login([Entry(1)], "secret"), "Login", "Login(entries=[Entry(term=1)])"),
        ({"type": "ping"}, "ping", "{'type': 'ping'}"),
        (("x", np.eye(2), np.int8(3)), "x", "('x', [[1.0, 0.0], [0.0, 1.0]], 3)"),
        ((set(), {"b", 1, "a"}), "", "(set(), {'a', 'b', 1})"),
    ],
    ids=["classes", "dict", "arrays", "sets"],
)
def test_a_body_has_a_kind_and_a_text(body, kind, text):
    assert (guess_kind(body), describe(body)) == (kind, text)


def test_a_list_that_holds_itself_ends():
    loop = []
    loop.append(loop)
    assert describe(loop) == "[" * 119 + "…"
