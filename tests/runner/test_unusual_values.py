"""Classes with serializers, descriptors or loops, and other values that need more than their fields."""

import enum
import json
from collections import deque  # noqa: TC003 (pydantic reads it)
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path  # noqa: TC003
from types import SimpleNamespace
from typing import Annotated, NamedTuple

import numpy as np
import pydantic
import pytest
from pydantic import Base64Bytes, BaseModel, Field, SecretStr, field_serializer, model_serializer

import vicinal
from vicinal._results.record.run_files.history_file import HISTORY_FILE, read_history, write_history
from vicinal.broker import codec
from vicinal.node._async.history import Operation
from vicinal.node._async.store import Store

pd = pytest.importorskip("pandas")

PAIR = [(0, 1)]


def receive(value, parse=None):
    """Return the body that arrives for a value, and the notices."""

    async def agent(node):
        node.parse = parse
        node.broadcast(value)
        return repr((await anext(node)).body)

    notices = []
    return vicinal.run(PAIR, agent, virtual=True, warn=notices.append).values[0], "\n".join(notices)


def echo(config):
    heard = yield vicinal.Say(config.private)
    return heard.broadcasts[1 - config.agent]


def pass_on(value):
    """Return a value after it has been an input, a message and a result."""
    return vicinal.run(PAIR, echo, private={0: value, 1: value}, lockstep=True).values[0]


class Card(BaseModel):
    number: str

    @field_serializer("number", when_used="json")
    def mask(self, number):
        return number[-1:]


class Login(BaseModel):
    name: str
    password: str = ""

    @model_serializer
    def show_name(self):
        return {"name": self.name}


@dataclass
class Account:
    key: Annotated[str, Field(exclude=True)] = ""


class Customer(BaseModel):
    accounts: list[Account]


@pytest.mark.parametrize(
    "model",
    [Card(number="secret"), Login(name="a", password="secret"), Customer(accounts=[Account("secret")])],
    ids=lambda model: type(model).__name__,
)
def test_what_a_dump_hides_is_not_sent(model):
    body, notices = receive(model)
    assert body == repr(model.model_dump(mode="json"))
    assert "secret" not in body
    assert "@vicinal.message" in notices


@vicinal.message
class OpenCard(Card):
    pass


def test_a_declared_model_is_sent_as_it_is():
    assert receive(OpenCard(number="12")) == ("OpenCard(number='12')", "")


@pydantic.dataclasses.dataclass
class Meter:
    reading: int
    key: str = Field("", exclude=True)


class Order(BaseModel):
    amount: int
    left: int = Field(default_factory=lambda fields: fields["amount"], exclude=True)


@pytest.mark.parametrize(
    ("sent", "received"), [(Meter(1, "secret"), Meter(1)), (Order(amount=3, left=1), Order(amount=3))]
)
def test_a_receiver_has_the_defaults_of_excluded_fields(sent, received):
    assert receive(sent) == (repr(received), "")


class Blob(BaseModel):
    data: Base64Bytes


class Renamed(BaseModel, serialize_by_alias=True):
    unit_price: int = Field(alias="unitPrice")


class Phases(enum.Enum):
    ALL = [1, 2, 3]  # noqa: RUF012


class Rate(enum.Enum):
    LOW = Decimal("0.1")


class Socket(BaseModel):
    phases: Phases
    rate: Rate


@pytest.mark.parametrize(
    "model",
    [Blob(data=b"WVdKalpBPT0="), Renamed(unitPrice=1), Socket(phases=Phases.ALL, rate=Rate.LOW)],
    ids=lambda model: type(model).__name__,
)
def test_a_validator_gets_what_it_expects(model):
    assert receive(model, type(model).model_validate)[0] == repr(model)


class Job(BaseModel):
    type: str = "job"
    file: Path
    steps: deque[int]


def test_the_serializers_of_pydantic_itself_leave_a_model_its_class():
    job = Job(file="a", steps=[1])
    assert pass_on(job) == job


class Token(BaseModel):
    text: SecretStr


def test_an_input_does_not_become_stars():
    with pytest.raises(vicinal.ScenarioError, match=r"SecretStr at \.text"):
        pass_on(Token(text="secret"))


class InCents:
    """Stores a hundred times what is assigned, under the field's name with a prefix."""

    def __init__(self, prefix):
        self.prefix = prefix

    def __set_name__(self, owner, name):
        self.name = self.prefix + name

    def __get__(self, instance, owner):
        return self if instance is None else vars(instance)[self.name]

    def __set__(self, instance, euros):
        vars(instance)[self.name] = 100 * euros


@dataclass
class Bill:
    net: int = InCents("_")
    tax: int = InCents("")


def test_no_descriptor_converts_a_copy_again():
    copy = pass_on(Bill(5, 1))
    assert (copy.net, copy.tax) == (500, 100)


@dataclass
class Ledger(dict):
    owner: str = ""


def test_a_dict_that_is_a_dataclass_is_sent_as_its_items():
    ledger = Ledger()
    ledger["rent"] = 3
    body, notices = receive(ledger)
    assert body == "{'rent': 3}"
    assert "hold its items in a field" in notices


@dataclass
class Tree:
    children: list

    def __post_init__(self):
        for child in self.children:
            child.parent = self


def test_a_tree_with_links_to_its_parents_can_be_returned_but_not_passed():
    async def agent(node):
        return Tree([Tree([])])

    notices = []
    result = vicinal.run(PAIR, agent, virtual=True, warn=notices.append)
    assert result.values[0].children == [{"children": []}]
    assert "arrives as a dict" in notices[0]
    with pytest.raises(vicinal.ScenarioError, match="the attribute parent of a Tree leads back to it"):
        pass_on(Tree([Tree([])]))


@pytest.mark.parametrize(
    "step", [pd.DateOffset(months=1), pd.offsets.CustomBusinessDay(holidays=["2024-01-16"])], ids=str
)
def test_times_travel_whatever_their_frequency(step):
    series = pd.Series([1, 2, 3], pd.date_range("2024-01-15", periods=3, freq=step))
    assert pass_on(series).equals(series)


def test_a_decimal_nan_fails_a_message():
    with pytest.raises(vicinal.RunFailed, match="None in place of NaN"):
        receive(Decimal("NaN"))


@pytest.mark.parametrize("rules", [Account(), SimpleNamespace(rate=1)])
def test_rules_that_are_no_table_are_refused(rules):
    with pytest.raises(vicinal.ScenarioError, match=f"{type(rules).__name__}; expected a table"):
        vicinal.run(PAIR, echo, rules=rules, lockstep=True)


class Slot(NamedTuple):
    hour: int


def test_a_store_finds_the_keys_that_version_0_21_wrote():
    parts = [[f"{__name__}:Rate", {"vicinal:object": ["decimal.Decimal", "0.1"]}]]
    parts.append([f"{__name__}:Slot", {"vicinal:tuple": [7]}])
    name = "vicinal:keys" + json.dumps({"vicinal:tuple": [{"vicinal:object": part} for part in parts]})
    store = Store({name: codec.pack(1)}, lambda: None, codec.WireFormat(1 << 20))
    store[Rate.LOW, Slot(7)] += 1
    assert dict(store) == {(Rate.LOW, Slot(7)): 2}
    del store[Rate.LOW, Slot(7)]
    assert not store


@dataclass(frozen=True)
class Stamp:
    time: int


def test_a_history_opens_without_its_classes(tmp_path):
    write_history(tmp_path, [Operation("0", "write", ({Stamp(1), Stamp(2)},), 0.0, 1.0, Stamp(3))])
    file = tmp_path / HISTORY_FILE
    file.write_bytes(file.read_bytes().replace(b":Stamp", b":Other"))
    (operation,) = read_history(tmp_path)
    assert sorted(fields["time"] for fields in operation.args[0]) == [1, 2]
    assert operation.result == {"time": 3}


def test_a_trace_has_no_excluded_field(tmp_path):
    async def agent(node):
        node.state["order"] = Order(amount=3, left=1)

    vicinal.run(PAIR, agent, virtual=True, trace=True, out=tmp_path / "run")
    assert '"Order(amount=3)"' in (tmp_path / "run" / "trace.jsonl").read_text()


def test_an_input_that_becomes_a_list_gets_a_notice():
    loads = pytest.importorskip("polars").Series([1, 2])
    notices = []
    result = vicinal.run(PAIR, echo, private={0: loads, 1: loads}, lockstep=True, warn=notices.append)
    assert result.values[0] == [1, 2]
    assert [notice.name for notice in notices if "Series arrives as a list" in notice] == ["changed-types"]


class Edge(NamedTuple):
    start: int
    end: int


class Rank(enum.IntEnum):
    HIGH = 2


@pytest.mark.parametrize(
    ("key", "plain"), [(Edge(0, 1), (0, 1)), (Rank.HIGH, 2), ((Rank.HIGH, "a"), (2, "a"))]
)
def test_a_key_of_the_store_keeps_its_class_and_equals_the_plain_key(key, plain):
    encoded = {}
    Store(encoded, lambda: None, codec.STANDARD_FORMAT)[key] = "old"
    restarted = Store(encoded, lambda: None, codec.STANDARD_FORMAT)
    restarted[plain] = "new"
    assert repr(dict(restarted)) == repr({key: "new"})
    del restarted[key]
    restarted[plain] = "plain"
    assert repr(dict(restarted)) == repr({plain: "plain"})


def show_rule(config):
    yield vicinal.Say()
    return config.rules["w"]


@pytest.mark.parametrize("key", ["mechanism.rules.w[1]", "mechanism.rules.w.1"])
@pytest.mark.parametrize(
    ("given", "entry", "wanted"),
    [
        (range(3), 7, [0, 7, 2]),
        (np.array(["a", "b"]), "long", np.array(["a", "long"])),
        (pd.Series({"pv": 1, "ev": 2}, name="kW"), 0.5, pd.Series({"pv": 1, "ev": 0.5}, name="kW")),
    ],
    ids=["range", "text", "Series"],
)
def test_an_override_replaces_one_entry(given, entry, wanted, key):
    result = vicinal.run(
        [(0, 1)], show_rule, rules={"w": given}, overrides={key: entry}, lockstep=True, out=False
    )
    assert repr(result.values[0]) == repr(wanted)


def test_an_index_that_could_be_a_label_or_a_position_is_refused():
    rules = {"w": pd.Series([1.0, 2.0], index=[1, 2])}
    with pytest.raises(vicinal.ScenarioError, match="w has no entries by position; replace it as a whole"):
        vicinal.run(
            [(0, 1)], show_rule, rules=rules, overrides={"mechanism.rules.w[1]": 7}, lockstep=True, out=False
        )
