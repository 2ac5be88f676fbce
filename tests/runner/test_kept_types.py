"""Lists, tuples and sets arrive as they were sent, and so do own classes, without their hidden fields."""

import enum
import subprocess
import sys
import uuid
from collections import UserList, deque
from dataclasses import dataclass
from pathlib import Path

import pydantic
import pytest

import vicinal
from vicinal.broker import codec
from vicinal.node.protocol import shapes

EDGE = [(0, 1)]
MODES = [
    pytest.param({"lockstep": True}, id="lockstep"),
    pytest.param({"lockstep": True, "trace": True}, id="traced"),
    pytest.param({"virtual": True}, id="virtual"),
    pytest.param({}, id="processes", marks=pytest.mark.processes),
]
BODIES = (
    [],
    [1, 2.5, "a", None],
    list(range(15)),
    list(range(40)),
    [[1], (2, [3]), []],
    ([1], (2,)),
    {"log": [1, (2,)]},
    {1: [2]},
    [{"a": {1, 2}}, frozenset({(1, 2)})],
    ["ü", [b"x"]],
    [float("inf")],
    {1, 2},
)


def exchange(config):
    """Return what arrives, as text. Agent 1 makes every second round one that is not plain."""
    other, arrived = 1 - config.agent, []
    for body in BODIES:
        heard = yield vicinal.Say(body, to={other: body})
        arrived += [heard.broadcasts[other], heard.direct[other]]
        say = vicinal.Say(body, to={other: body}, accepts=(lambda *_: True) if config.agent else None)
        heard = yield say
        arrived += [heard.broadcasts[other], heard.direct[other]]
    return repr(arrived)


@pytest.mark.parametrize("mode", MODES)
def test_messages_in_rounds_keep_their_types(mode):
    result = vicinal.run(EDGE, exchange, **mode)
    assert set(result.values.values()) == {repr([body for body in BODIES for _ in range(4)])}


def spoil(config):
    body = config.rules["body"]
    heard = yield vicinal.Say(body if config.agent == 0 else None)
    if config.agent == 0:
        body.clear()
        return None
    arrived = heard.broadcasts[0]
    shown = repr(arrived)
    if type(arrived[0]) is list:
        arrived[0].clear()
    arrived.clear()
    return shown


@pytest.mark.parametrize("body", [[1, 2], [[1], 2], list(range(40)), [list(range(40))]])
def test_each_receiver_has_its_own_list(body):
    result = vicinal.run([(0, 1), (0, 2)], spoil, rules={"body": body}, lockstep=True)
    assert result.values == {0: None, 1: repr(body), 2: repr(body)}


def send_items(config):
    kind = list if config.rules["as_list"] else tuple
    for count in (0, 3, 14, 15, 16):
        yield vicinal.Say(kind(range(count)))
        yield vicinal.Say({"a": kind([kind(range(count))])})


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_list_costs_as_many_bytes_as_a_tuple(mode):
    runs = [vicinal.run(EDGE, send_items, rules={"as_list": x}, **{mode: True}) for x in (True, False)]
    assert runs[0].sent_bytes == runs[1].sent_bytes > 0


def act_each(config):
    readings = []
    for body in BODIES:
        readings.append((yield from config.world.act(body if config.agent == 0 else [1])))
        readings.append((yield from config.world.act([1] if config.agent == 0 else body)))
    return repr(readings)


def echo(actions):
    return {0: [actions[0]], 1: [repr(actions[1])]}


@pytest.mark.parametrize("mode", MODES[:3])
def test_actions_and_readings_keep_their_types(mode):
    values = vicinal.run(EDGE, act_each, world=echo, **mode).values
    assert values[0] == repr([[x] for body in BODIES for x in (body, [1])])
    assert values[1] == repr([[repr(x)] for body in BODIES for x in ([1], body)])


def validate_lists(config):
    accepts = shapes.row(shapes.IDS, shapes.many(shapes.REAL))
    heard = yield vicinal.Say([[config.agent], [0.5]], accepts=accepts)
    return heard.broadcasts[1 - config.agent]


def test_list_fits_the_shape_of_a_tuple():
    assert vicinal.run(EDGE, validate_lists, virtual=True).values == {0: [[1], [0.5]], 1: [[0], [0.5]]}


async def send_and_store(node):
    arrived = []
    for body in BODIES:
        node.store["body"] = body
        node.send(1 - node.id, (len(arrived), body))
        arrived.append(node.store["body"])
    received = [(await node.receive()).body for _ in BODIES]
    return repr([arrived, [body for _, body in sorted(received)]])


@pytest.mark.parametrize("mode", MODES[2:])
def test_async_messages_and_stores_keep_their_types(mode):
    result = vicinal.run(EDGE, send_and_store, duration=20, **mode)
    assert set(result.values.values()) == {repr([[*BODIES]] * 2)}


def test_list_that_an_earlier_version_stored_is_read_as_a_tuple():
    async def read(node):
        node._port.stored["log"] = codec.pack([1, [2]])
        return node.store["log"]

    assert vicinal.Simulation(EDGE, read).run().results[0] == (1, (2,))


@vicinal.message
@dataclass(frozen=True)
class Vote:
    voters: frozenset


@vicinal.message
@dataclass
class Tally:
    counts: list


def pass_on(body, parse=None):
    """Return what an async agent receives."""
    arrived = []

    async def agent(node):
        node.parse = parse
        node.send(node.id, body)
        arrived.append((await node.receive()).body)

    vicinal.Simulation(EDGE, agent).run()
    return arrived[0]


def test_parse_gets_the_lists_and_sets_of_a_declared_class():
    plain = pass_on(Tally([{1}, {Vote(frozenset({2}))}]), parse=lambda body: body)
    assert repr(plain) == "{'counts': [{1}, [{'voters': frozenset({2})}]]}"


def test_lists_beside_a_converted_value_are_kept():
    assert repr(pass_on((UserList([(1,)]), [2], {3}))) == "([(1,)], [2], {3})"


@dataclass(frozen=True)
class Grant:
    lock: str


class Role(enum.Enum):
    LEADER = 1


@vicinal.message
class Bid(pydantic.BaseModel):
    price: float
    true_value: float = pydantic.Field(default=0.0, exclude=True)


OWN = [Grant("a"), [Grant("a")], {Grant("a")}, {Grant("a"): 1}, Role.LEADER, {"role": (Role.LEADER,)}]


@pytest.mark.parametrize("body", OWN, ids=repr)
def test_own_class_needs_no_declaration(body):
    assert pass_on(body) == body


@pytest.mark.extended("a process of its own")
def test_class_of_a_package_is_refused_until_it_is_declared():
    with pytest.raises(vicinal.Failure, match=r"type SafeUUID at \[1\].*vicinal\.message\(SafeUUID\)"):
        pass_on([0, uuid.SafeUUID.safe])
    program = "import uuid, vicinal; from tests.runner.test_kept_types import pass_on; "
    program += "vicinal.message(uuid.SafeUUID); assert pass_on(uuid.SafeUUID.safe) is uuid.SafeUUID.safe"
    subprocess.run([sys.executable, "-c", program], cwd=Path(__file__).parents[2], check=True)


def test_enum_that_equals_its_value_is_sent():
    assert pass_on(enum.IntEnum("Level", "LOW")(1)) == 1


@pytest.mark.parametrize("wrap", [lambda x: x, lambda x: deque([x])], ids=["alone", "in a deque"])
def test_model_is_sent_without_its_excluded_field(wrap):
    def say(config):
        heard = yield vicinal.Say(wrap(Bid(price=1, true_value=7)))
        return heard.broadcasts[1 - config.agent] == wrap(Bid(price=1))

    assert vicinal.run(EDGE, say, lockstep=True).values == {0: True, 1: True}
    assert pass_on(wrap(Bid(price=1, true_value=7))) == wrap(Bid(price=1))
