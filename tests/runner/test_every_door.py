"""Nested values of every type come back equal through every door, and damaged ones are refused."""

import array
import builtins
import contextlib
import enum
import ipaddress
import re
import sys
from collections import ChainMap, Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, is_dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from math import inf, isnan, nan
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import networkx as nx
import numpy as np
import pytest
from pydantic import BaseModel, SecretStr

import vicinal
from tests.docs.blocks import DOCS
from vicinal.broker import codec
from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import encode
from vicinal.node._values.instances import UnreadableInstance

pd = pytest.importorskip("pandas")
sparse = pytest.importorskip("scipy.sparse")

PAIR = [(0, 1)]
BERLIN = ZoneInfo("Europe/Berlin")


@dataclass(frozen=True)
class Offer:
    item: object


class Route(NamedTuple):
    via: object
    length: int = 1


class Reading(BaseModel):
    content: object


class Role(enum.Enum):
    LEADER = 1
    JUDGE = object()


class Access(enum.IntFlag):
    READ = 1
    WRITE = 2


KEYS = [
    *(
        None,
        True,
        -3,
        2**70,
        0.5,
        -inf,
        1 + 2j,
        Decimal("0.10"),
        Fraction(1, 3),
        "é",
        b"\xff",
        "vicinal:list",
    ),
    *(date(2024, 2, 29), time(2, 30, fold=1), datetime(2024, 10, 27, 2, 30, fold=1, tzinfo=BERLIN)),
    *(datetime(2024, 1, 1, tzinfo=UTC), timedelta(-1, 2, 3), timezone(timedelta(hours=1), "CET"), BERLIN),
    *(Path("a/b.csv"), UUID(int=7), ipaddress.ip_address("192.0.2.1"), ipaddress.ip_address("2001:db8::1")),
    *(range(0, 24, 6), Role.LEADER, Role.JUDGE, Access.READ | Access.WRITE, Offer(1), Route("b"), (1, "a")),
    *(frozenset({1, 2}), np.datetime64("2024-01-01T00:00:00.000000001"), np.timedelta64(3, "h")),
    *(pd.Timestamp("2024-03-30 12:00:00.000000001", tz=BERLIN), pd.Timedelta(1), pd.Period("2024-05")),
]
HOURS = pd.date_range("2024-03-31", periods=3, freq="h", tz=BERLIN, name="hour")
FRAME = pd.DataFrame(
    {
        "load": [1.5, inf, 0.0],
        "cars": pd.array([1, None, 3]),
        "site": pd.Categorical("aba"[:k] for k in (1, 2, 1)),
    },
    HOURS,
).assign(name=["x", "y", "z"], seen=HOURS)
LEAVES = [
    *KEYS,
    *(bytearray(b"a"), array.array("h", [1]), ("vicinal:list", 1), {"vicinal:tuple": [1]}, {1, 2}),
    *(np.arange(6.0).reshape(2, 3), np.ones(2, "i1"), np.array([1j], "c8"), np.array(["a", "bc"])),
    *(np.array([1, "a", [2]], object), np.array([(1, 0.5)], "i4,f8"), np.ma.array([1.0, 2.0], mask=[0, 1])),
    np.arange(4.0).reshape(2, 2).view(np.matrix),
    sparse.csr_array([[0, 1.5]]),
    *(
        pd.Series([1.0, 2.0]),
        pd.Series(np.arange(600.0), name="long"),
        FRAME,
        FRAME.set_index(["site", "name"]),
    ),
    *(
        FRAME["load"],
        pd.Index(["a", "b"]),
        pd.DataFrame(),
        pd.Series([1, 2], pd.period_range("2024", periods=2)),
    ),
    *(kind([(0, (1, 2), {"km": 2.0})]) for kind in (nx.Graph, nx.DiGraph, nx.MultiGraph, nx.MultiDiGraph)),
]
SEQUENCES = [list, tuple, deque, lambda x: deque(x, 5), Offer, Route, lambda x: Reading(content=x)]
SEQUENCES += [lambda x: SimpleNamespace(a=x)]
TABLES = [dict, Counter, OrderedDict, ChainMap, lambda x: defaultdict(list, x)]
TABLES += [builtins.frozendict] if sys.version_info >= (3, 15) else []


def draw(random, depth=3):
    """Return a leaf, or a container of values that are drawn alike."""
    if not depth or random.random() < 0.2:
        return random.choice(LEAVES)
    items = [draw(random, depth - 1) for _ in range(random.randrange(4))]
    if random.random() < 0.5:
        return random.choice(SEQUENCES)(items)
    return random.choice(TABLES)(dict(zip(random.sample(KEYS, len(items)), items, strict=True)))


def spell(value):
    """Return text that is equal only for equal values whose parts all have the same types."""
    if is_dataclass(value) or isinstance(value, BaseModel | SimpleNamespace):
        parts = vars(value)
    elif isinstance(value, nx.Graph):
        parts = [[*value.nodes(data=True)], [*value.edges(data=True)]]
    elif isinstance(value, pd.Series | pd.DataFrame):
        parts = [repr(value), repr(value.dtypes), repr(value.axes), value.to_numpy(object).tolist()]
    elif sparse.issparse(value):
        parts = value.toarray()
    elif hasattr(value, "items"):
        return f"{type(value)} {getattr(value, 'default_factory', '')} {[*map(spell, value.items())]}"
    elif isinstance(value, list | tuple | deque):
        return f"{type(value)} {getattr(value, 'maxlen', '')} {' '.join(map(spell, value))};"
    else:
        return f"{type(value)} {value!r}"
    return f"{type(value)} {spell(parts)}"


def pass_through_rounds(config):
    heard = yield vicinal.Say(config.private, to={1 - config.agent: config.rules["x"]})
    return heard.broadcasts[1 - config.agent], heard.direct[1 - config.agent]


async def pass_through_async(node):
    node.broadcast(node.private)
    node.store["x"] = (await node.receive()).body
    node.state["x"] = node.store["x"]
    with node.operation("write", node.rules["x"]) as operation:
        operation.result = node.private
    return node.rules["x"]


def has_the_input_in_its_history(net):
    return all(spell(x.args[0]) == spell(x.result) == spell(net.results[0]) for x in net.history)


def check_every_door(value, folder, rounds, asynchronous):
    inputs = {"private": {0: value, 1: value}, "rules": {"x": value}}
    result = vicinal.run(PAIR, pass_through_rounds, **inputs, **rounds, out=folder)
    assert spell(result.values[0]) == spell(vicinal.open_run(folder).values[1]) == spell((value, value))
    checks = {"eventually": [has_the_input_in_its_history], "overrides": {"mechanism.history": True}}
    result = vicinal.run(PAIR, pass_through_async, **inputs, **checks, **asynchronous, out=False)
    assert spell(result.values[0]) == spell(result.states[1]["x"]) == spell(value)
    assert result.passed


@pytest.mark.extended("a property over many values", but=["0"])
@pytest.mark.parametrize("seed", range(8))
def test_nested_values_come_back_through_every_door(seed, tmp_path):
    random = Random(seed)
    values = [draw(random) for _ in range(8)] if seed else LEAVES
    check_every_door(values, tmp_path / "run", {"lockstep": True}, {"virtual": True})


@pytest.mark.processes
@pytest.mark.extended("real processes")
def test_every_type_comes_back_from_other_processes(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    random = Random(0)
    check_every_door([*LEAVES, *(draw(random) for _ in range(8))], tmp_path / "run", {}, {})


def spell_rule(config):
    yield vicinal.Say()
    return spell(config.rules["x"])


def compare_with_leaves(result):
    return {"is_equal": result.values[0] == spell(LEAVES)}


@pytest.mark.extended("a sweep")
def test_a_grid_keeps_every_type():
    table = vicinal.sweep(
        PAIR,
        spell_rule,
        {"rules.x": [LEAVES]},
        metrics=compare_with_leaves,
        lockstep=True,
        out=False,
    )
    assert list(table["is_equal"]) == [True]


def test_the_manual_lists_only_types_that_are_tried():
    rows = [
        line for line in (DOCS / "reference" / "data.md").read_text("utf-8").splitlines() if line[:1] == "|"
    ]
    tried = [*LEAVES, *(make([]) for make in SEQUENCES), *(make({}) for make in TABLES)]
    names = {cls.__name__ for value in tried for cls in type(value).__mro__} | {"None", "frozendict"}
    assert set(re.findall(r"`(\w+)`", "".join(rows))) - names == set()


@pytest.mark.extended("a property over many values", but=["0"])
@pytest.mark.parametrize("seed", range(10))
@pytest.mark.filterwarnings("ignore")  # NumPy and pandas warn of odd types and units
def test_damaged_bytes_give_a_value_or_a_refusal(seed):
    random = Random(seed)
    refused = 0
    for leaf in LEAVES:
        whole = codec.pack(encode([leaf, Offer({leaf.__class__.__name__})], "message"), typed_arrays=True)
        for _ in range(20 if seed else 2):
            damaged = bytearray(whole)
            damaged[random.randrange(len(whole))] = random.randrange(256)
            refused += 1
            with contextlib.suppress(codec.Malformed, UnreadableInstance):
                decode(codec.unpack(bytes(damaged), typed_arrays=True))
                refused -= 1
    assert refused > len(LEAVES)


@pytest.mark.parametrize("name", ["list", "set", "bytearray", "collections.deque", "collections.Counter"])
def test_a_range_cannot_make_a_receiver_fill_its_memory(name):
    with pytest.raises(UnreadableInstance, match=name):
        decode(("vicinal:object", name, encode(range(10**15), "message")))


async def hold_missing_input(node):
    node.state.update(missing=node.private["pv"], row=node.private["row"])


def test_inputs_and_states_may_hold_nan():
    private = {i: {"pv": nan, "row": pd.Series([nan, 1.0])} for i in (0, 1)}
    state = vicinal.run(PAIR, hold_missing_input, private=private, virtual=True).states[0]
    assert isnan(state["missing"])
    assert state["row"].equals(private[0]["row"])


def give_back(config):
    yield vicinal.Say()
    return config.private


@pytest.mark.parametrize("agent", [pass_through_rounds, give_back])
@pytest.mark.parametrize("value", [complex(nan, 0), np.array([nan * 1j]), Offer(nan)], ids=type)
def test_nan_fails_a_message_and_a_result_in_every_type(agent, value):
    with pytest.raises(vicinal.RunFailed, match="NaN"):
        vicinal.run(PAIR, agent, private={0: value, 1: value}, rules={"x": 0}, lockstep=True)


def test_a_model_that_cannot_be_rebuilt_arrives_as_its_dump_with_a_notice():
    class Login(BaseModel):
        password: SecretStr

    def log_in(config):
        heard = yield vicinal.Say(Login(password="open sesame"))
        return heard.broadcasts[1 - config.agent]

    notices = []
    result = vicinal.run(PAIR, log_in, lockstep=True, warn=notices.append)
    assert result.values[0] == {"password": "**********"}
    assert [notice.name for notice in notices if "SecretStr" in notice] == ["changed-types"]


def test_a_library_row_keeps_its_fields():
    def send_row(config):
        heard = yield vicinal.Say(next(pd.DataFrame({"load": [2.5], "a b": [1]}).itertuples()))
        return heard.broadcasts[1 - config.agent]

    row = vicinal.run(PAIR, send_row, lockstep=True, warn=lambda notice: None).values[0]
    assert (row, row.load) == ((0, 2.5, 1), 2.5)
