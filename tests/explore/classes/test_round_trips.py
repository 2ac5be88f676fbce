"""A declared instance comes back equal from each encoding, and other data never becomes one."""

import enum
import json
import sys
from collections import Counter, deque
from dataclasses import dataclass
from datetime import UTC
from typing import Generic, TypeVar

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import BaseModel, RootModel, field_validator

import vicinal
from tests.explore.classes.samples import Bid, Box, Entry, PreVote, Role, Vote, spell
from vicinal.broker import codec
from vicinal.node._user_code.classes import OBJECT_TAG, find_name
from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import encode
from vicinal.node._values.instances import KNOWN_TYPES, UnreadableInstance, rebuild_plain
from vicinal.node._values.plain import restore_types, to_plain
from vicinal.node._values.typed_json import pack_input, unpack_input

T = TypeVar("T")
INTEGERS = st.integers(-(2**63), 2**63)
SCALARS = st.none() | st.booleans() | INTEGERS | st.floats(allow_nan=False) | st.text("aé:1 ") | st.binary()
KEYS = st.one_of(
    SCALARS,
    st.sampled_from(Role),
    st.builds(PreVote, INTEGERS),
    st.builds(Entry, INTEGERS, st.sampled_from(Role)),
    st.dates() | st.uuids() | st.timedeltas() | st.fractions() | st.decimals(allow_nan=False),
    st.datetimes(timezones=st.sampled_from([None, UTC])).map(lambda x: x.replace(fold=0)),
)


def nest(parts):
    lists = st.lists(parts, max_size=3)
    tables = st.dictionaries(KEYS | st.tuples(KEYS) | st.frozensets(KEYS, max_size=2), parts, max_size=3)
    return lists | lists.map(tuple) | lists.map(deque) | tables | tables.map(Counter) | parts.map(Box)


def send(value):
    return decode(codec.unpack(codec.pack(encode(value, "store"), typed_arrays=True), typed_arrays=True))


def give_as_input(value):
    return unpack_input(json.loads(json.dumps(pack_input(pack_input(value)), allow_nan=False)))


def report(value):
    return restore_types(*json.loads(json.dumps(to_plain(value), allow_nan=False)))


@pytest.mark.extended("a property over many values")
@settings(max_examples=200)
@given(st.recursive(KEYS | st.sets(KEYS, max_size=3), nest, max_leaves=6).map(Box))
def test_every_part_of_an_instance_keeps_its_value_and_type(box):
    for copy in (send, give_as_input, report):
        assert spell(copy(box)) == spell(box), copy


CLASSES = {find_name(cls): cls for cls in (Bid, Box, Entry, Role, Vote)}
FIELDS = st.sampled_from(["term", "item", "price", "days", "__class__", "vicinal:model", "vicinal:others"])
CONTENTS = st.recursive(
    SCALARS,
    lambda parts: st.lists(parts, max_size=3).map(tuple) | st.dictionaries(FIELDS, parts),
    max_leaves=5,
)


@pytest.mark.extended("a property over many values")
@settings(max_examples=250)
@given(st.sampled_from([*CLASSES]) | st.sampled_from([*KNOWN_TYPES]) | CONTENTS, CONTENTS)
def test_a_malformed_body_gives_a_whole_instance_or_an_error_with_its_name(name, content):
    try:
        outcome = decode((OBJECT_TAG, name, content))
    except UnreadableInstance as error:
        outcome = error
    if isinstance(outcome, UnreadableInstance):
        assert str(name)[:200] in str(outcome)
    elif name not in KNOWN_TYPES:
        assert type(outcome) is CLASSES[name]
        assert repr(outcome)  # which reads every field


@pytest.mark.parametrize("content", [{}, {"round": 1}, {"term": 1, "round": 1}, (1,), None])
def test_other_fields_are_refused(content):
    with pytest.raises(ValueError, match=r"samples:Vote: got .*expected.*\['term'\]"):
        decode((OBJECT_TAG, find_name(Vote), content))


class Battery:
    pass


@pytest.mark.parametrize(
    "name", ["tabnanny:NannyNag", "subprocess:Popen", f"{__name__}:Battery", "pstats:FunctionProfile"]
)
def test_a_name_is_not_imported_and_finds_only_the_users_data_classes(name):
    with pytest.raises(ValueError, match=f"{name} is unknown"):
        decode((OBJECT_TAG, name, {}))
    assert "tabnanny" not in sys.modules


@pytest.mark.parametrize("copy", [send, give_as_input, report])
def test_no_constructor_or_validator_changes_a_value_twice(copy):
    @vicinal.message
    @dataclass
    class Hop(Generic[T]):
        count: T

        def __post_init__(self):
            self.count += 1
            self.path = [self.count]

    @vicinal.message
    class Price(BaseModel, extra="allow"):
        cents: int
        _notes: list = []
        to_cents = field_validator("cents")(lambda euros: 100 * euros)

    price = Price(cents=2, shop="a")
    price._notes.append("new")
    assert vars(copy(Hop[int](0))) == {"count": 1, "path": [1]}
    assert copy(price) == price
    assert copy(price).cents == 200


@pytest.mark.parametrize("copy", [send, give_as_input, report])
def test_flags_text_enums_and_root_models_keep_their_class(copy):
    @vicinal.message
    class Names(RootModel[list[str]]):
        pass

    access = vicinal.message(enum.Flag("Access", "READ WRITE"))
    phase = vicinal.message(enum.StrEnum("Phase", "OPEN"))
    value = (access.READ | access.WRITE, {phase.OPEN: phase.OPEN}, Names(["a"]))
    assert copy(value) == value
    assert spell(copy(value)) == spell(value)
    assert decode(encode(Names(["a"]), "message"), rebuild_plain) == ["a"]


def test_deferred_annotations_and_aliases_declare_their_classes():
    names = {"__name__": "deferred", "message": vicinal.message, "dataclass": dataclass}
    source = "@dataclass\nclass Leaf: pass\ntype Tree = Leaf | list[Tree]\n"
    exec(source + "@message\n@dataclass\nclass Root:\n    tree: Tree\n    other: OnlyForTypeCheckers", names)
    assert find_name(names["Leaf"]) == "deferred:Leaf"


@pytest.mark.parametrize(
    ("item", "text"),
    [
        (object(), r"type object at \.item\[0\]; expected numbers"),
        (Battery(), "make Battery a dataclass"),
        ({}.keys(), r"convert it with list"),
    ],
)
def test_a_field_that_would_change_is_refused(item, text):
    with pytest.raises(TypeError, match=text):
        send(Box([item]))


def test_another_kind_of_class_is_refused():
    with pytest.raises(TypeError, match="above @dataclass"):
        vicinal.message(type("Plain", (), {}))
