"""Test that each start of an agent gets its own copy of its inputs, with their types and shared parts."""

from collections import OrderedDict, defaultdict
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import pytest

from vicinal.node._arrays.references import copy_with_arrays


@dataclass
class Link:
    target: object


class Point(NamedTuple):
    values: list


class Doubled(Point):
    def __new__(cls, values):
        return super().__new__(cls, [2 * value for value in values])


def test_a_copy_is_equal_and_shares_nothing_that_can_change():
    def build():
        row = [1, 2.5]
        containers = [
            (row,),
            {(0, 1): row},
            OrderedDict(a=row),
            defaultdict(list, a=row),
            Point(row),
            Link(row),
        ]
        return {"row": row, "containers": containers, "set": {1}, "flat": {"a": 1}, "own": Doubled([1])}

    original = build()
    copied = copy_with_arrays(original)
    assert repr(copied) == repr(original)
    copied["row"].append("new")
    assert repr(copied["containers"]).count("new") == len(copied["containers"])
    copied["set"].clear()
    copied["flat"].clear()
    copied["own"].values.clear()
    assert original == build()


def test_an_object_that_leads_back_to_its_container_leads_to_the_copy():
    original = {"array": np.zeros(2)}
    original["link"] = Link(original)
    copied = copy_with_arrays(original)
    assert copied["link"].target is copied
    assert not np.shares_memory(copied["array"], original["array"])


@pytest.mark.parametrize("row", [[1, 2], {"a": 1}, [[1]], {"a": [1]}, {(0, 1): 2}], ids=str)
def test_a_row_that_stands_twice_in_a_table_is_copied_once(row):
    original = [{"first": row, "second": row}, [row, row]]
    by_name, in_order = copied = copy_with_arrays(original)
    assert copied == original
    assert by_name["first"] is by_name["second"] is in_order[0] is in_order[1] is not row
    inner = [part for part in (row.values() if isinstance(row, dict) else row) if isinstance(part, list)]
    for part in inner:
        part.append("changed")
    assert "changed" not in repr(copied)
