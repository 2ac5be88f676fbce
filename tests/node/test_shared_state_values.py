"""Test which differences between values the watch of shared state and the comparison of processes can see."""

import enum
import io
import itertools
import math
import random
import re
from collections import defaultdict, deque
from fractions import Fraction
from functools import cached_property, partial
from types import MappingProxyType, SimpleNamespace

import networkx as nx
import numpy as np
import pytest
from scipy import sparse

from vicinal.node._user_code.shared_state import digests


class Box:
    def __init__(self, content):
        self.content = content

    def read(self):
        return self.content

    cached = cached_property(read)


class Slots:
    __slots__ = ("x", "y")

    def __init__(self, **values):
        for name, value in values.items():
            setattr(self, name, value)


class Basket(list):
    pass


class Mode(enum.Enum):
    A = 1
    B = 2


def is_users(cls):
    return cls.__module__ == __name__


digest = partial(digests.digest_value, is_users=is_users)
watch = partial(digest, opens_libraries=False)


def build_plain_values():
    """Return values that all differ, as new objects where Python allows that."""
    return [
        *(None, True, 1, -1, -2, int("1" * 30), float("1"), float("nan"), np.float32(2), "a".upper() * 2),
        *(b"a", b"b", bytearray(b"a"), bytearray(b"b"), itertools.count(1), itertools.count(2)),
        *([1, 2], [2, 1], [[1], 2], [[1, 2]], deque([1, 2]), Basket([1]), Basket([2])),
        *({1}, {2}, {(1, 2)}, {(2, 1)}, {Mode.A}, {Mode.B}, {np.int64(1)}, {np.int64(2)}),
        *({"a": 0}, {"a": 1}, {"b": 1}, defaultdict(int), defaultdict(int, a=1), defaultdict(int, a=None)),
        *(np.zeros(2), np.array([0.0, 1.0]), np.zeros((2, 1)), np.array([[1], None], object)),
        *(random.Random(1), random.Random(2), np.random.RandomState(1), np.random.RandomState(2)),
        *(Mode.A, Mode.B, Box, Slots, math, re, is_users, build_plain_values),
    ]


def build_values():
    first, second = [], []
    return [
        *build_plain_values(),
        *(Box(1), Box(2), Slots(x=1), Slots(y=1), [first, second, first], [first, second, second]),
        *(MappingProxyType({"a": 1}), MappingProxyType({"a": 2}), Fraction(1, 2), Fraction(1, 3)),
        *(sparse.coo_array([1, 0]), sparse.coo_array([0, 1]), SimpleNamespace(_adj=1)),
        *(re.compile("a"), re.compile("b"), math.sinh, math.sin, np.array([[2], None], object)),
        *(
            sparse.csr_array([[1, 0]]),
            sparse.csr_array([[0, 1]]),
            nx.path_graph(2).nodes,
            nx.path_graph(3).nodes,
        ),
    ]


@pytest.mark.parametrize(("reduce", "build"), [(watch, build_plain_values), (digest, build_values)])
def test_values_are_told_apart_by_their_contents_alone(reduce, build):
    values, copies = build(), build()
    reduced = list(map(reduce, copies))
    for position, value in enumerate(values):
        own = reduce(value)
        assert [k for k, other in enumerate(reduced) if other == own] == [position], value


def test_a_change_inside_an_object_is_seen():
    items = []
    holders = [Box(items), Box(items).read, Slots(x=items), SimpleNamespace(x=items), partial(print, items)]
    before = [(watch(holder), digest(holder)) for holder in holders]
    items.append(1)
    for holder, (watched, digested) in zip(holders, before, strict=True):
        assert watch(holder) != watched
        assert digest(holder) != digested


@pytest.mark.parametrize(
    ("build", "use"),
    [
        (lambda: Box(1), lambda box: box.cached),
        (lambda: defaultdict(list), lambda table: table["a"]),
        (lambda: nx.path_graph(3), lambda graph: graph.degree),
        (lambda: sparse.csr_array(([1, 2], [0, 0], [0, 2])), lambda matrix: matrix.max()),
        (io.StringIO, lambda file: file.write("text")),
    ],
)
def test_reading_a_value_or_writing_to_a_file_is_no_change(build, use):
    value = build()
    before = watch(value), digest(value)
    use(value)
    assert (watch(value), digest(value)) == before


def test_a_digest_ignores_what_differs_between_imports():
    pair = (1, 2)
    assert digest([pair, pair]) == digest([pair, (*pair,)])
    assert digest({"a": 1, "b": 2}) == digest({"b": 2, "a": 1})
    assert digest(set([0, 8])) == digest(set([8, 0]))  # noqa: C405 - these collide, and so keep their order
    state, before = random.getstate(), digest(random.uniform)
    random.random()
    after = digest(random.uniform)
    random.setstate(state)
    assert after == before


def sees_change(reduce, value, index):
    before = reduce(value)
    value[index] = -1
    return reduce(value) != before


def test_a_digest_reads_up_to_its_limits_and_the_length_of_the_rest(monkeypatch):
    monkeypatch.setattr(digests, "MAX_ITEMS", 3)
    monkeypatch.setattr(digests, "MAX_ARRAY_ENTRIES", 6)
    assert digest({1, 2, 3}) != digest({1, 2, 4})
    for collect in (list, set, dict.fromkeys):
        assert digest(collect(range(4))) != digest(collect(range(5)))
    assert all(sees_change(digest, np.zeros(6), index) for index in range(6))
    assert sum(sees_change(digest, np.zeros(12), index) for index in range(12)) == 6
    assert digest(np.zeros(0)) != digest(np.zeros(1))
