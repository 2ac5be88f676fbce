"""The limits on entries and depth hold inside instances and sets. A miss would exceed the time limit."""

import functools
import itertools
from collections import deque
from dataclasses import dataclass
from types import SimpleNamespace

import pytest
from pydantic import BaseModel

import vicinal
from vicinal.node._driver.trace_text import describe
from vicinal.node._values.data_limits import describe_excess

PAIR = [(0, 1)]


@dataclass(eq=False, repr=False)
class Event:
    first: object = None
    second: object = None


@dataclass(eq=False, repr=False)
class Block:
    previous: object

    def __post_init__(self):
        self.is_checked = True


class Step(BaseModel):
    parents: list


def share(join, count=50):
    last = before = join(None, None)
    for _ in range(count):
        last, before = join(last, before), last
    return last


def share_by_rounds(width, rounds):
    parents = ()
    for _ in range(rounds):
        parents = [Event([*parents]) for _ in range(width)]
    return parents


def link_to_parent():
    root = Event()
    root.second = [Event(root)]
    return root


def chain(link, count, end=None):
    return functools.reduce(lambda previous, _: link(previous), range(count), end)


EXCESSES = {
    "shared dataclasses": (lambda: share(Event), "entries|size"),
    "a few shared dataclasses": (lambda: share(Event, 23), "ids in place"),
    "shared by rounds": (lambda: share_by_rounds(5, 7), "ids in place"),
    "shared dicts": (lambda: share(lambda *parents: {"parents": parents}, 30), "entries|size"),
    "shared models": (lambda: share(lambda *parents: Step(parents=parents)), "entries|size"),
    "shared deques": (lambda: share(lambda *parents: deque(parents)), "entries|size"),
    "shared namespaces": (lambda: share(lambda a, b: SimpleNamespace(a=a, b=b)), "entries|size"),
    "shared sets": (lambda: share(lambda *parents: frozenset(parents)), "entries|size"),
    "parent": (link_to_parent, "itself|deeper"),
    "long chain": (lambda: chain(Event, 3000), "too deeply|deeper"),
    "function in a chain": (lambda: chain(Event, 30, len), "code does not travel"),
    "function in a checked chain": (lambda: chain(Block, 30, len), "code does not travel"),
}


async def use(node):
    value = EXCESSES[node.rules["kind"]][0]()
    match node.rules["door"]:
        case "message":
            node.broadcast(value)
        case "store":
            node.store["x"] = value
        case "state":
            node.state["x"] = value
        case "result":
            return value
    return None


def idle(config):
    yield vicinal.Say()
    return config.private


@pytest.mark.parametrize("kind", EXCESSES)
@pytest.mark.parametrize("door", ["message", "store", "state", "result"])
def test_an_agents_value_is_refused(kind, door):
    with pytest.raises(vicinal.RunFailed, match=EXCESSES[kind][1]):
        vicinal.run(PAIR, use, rules={"kind": kind, "door": door}, virtual=True, out=False)


@pytest.mark.parametrize("kind", EXCESSES)
@pytest.mark.parametrize("argument", ["private", "rules"])
def test_an_input_is_refused(kind, argument):
    build, text = EXCESSES[kind]
    with pytest.raises(vicinal.ScenarioError, match=text):
        vicinal.run(PAIR, idle, **{argument: {0: build(), 1: 0}}, lockstep=True, out=False)


@pytest.mark.parametrize("kind", ["shared dataclasses", "parent", "long chain"])
def test_a_computed_answer_is_refused(kind):
    build, text = EXCESSES[kind]
    with pytest.raises(vicinal.ScenarioError, match=text):
        vicinal.run(PAIR, idle, private={0: 0, 1: 0}, expected=lambda _: build(), lockstep=True, out=False)


def grow_tree(depth, leaf):
    return Event(grow_tree(depth - 1, leaf), grow_tree(depth - 1, leaf)) if depth else leaf


def list_blocks(count):
    return [*itertools.accumulate(range(count), lambda previous, _: Event(previous))]


@pytest.mark.parametrize(
    "build",
    [
        lambda: [[[Event()] * 100] * 100] * 100,
        lambda: grow_tree(7, [*range(10_000)]),
        lambda: [grow_tree(7, Event())] * 10_000,
        lambda: [list_blocks(200)] * 1000,
        lambda: share(Event, 12),
    ],
    ids=["grid", "leaves share a table", "shared tree", "shared chain", "small history"],
)
def test_ordinary_sharing_is_within_the_limits(build):
    assert describe_excess(build(), "result") is None


def test_events_that_name_their_parents_by_ids_travel():
    events = {k: Event(k - 1, k - 2) for k in range(50)}
    result = vicinal.run(PAIR, idle, private={0: events, 1: 0}, lockstep=True, out=False)
    assert result.values[0][49].second == 47


@dataclass
class Shown:
    first: object = None
    second: object = None


@pytest.mark.parametrize(
    ("build", "text"),
    [(lambda: share(Shown), "too many entries"), (lambda: chain(Shown, 3000), "too deeply")],
)
def test_a_failed_condition_does_not_spell_such_a_state(build, text):
    async def keep(node):
        node.state["x"] = build()

    with pytest.raises(vicinal.Failure, match=text):
        vicinal.run(PAIR, keep, eventually=[lambda net: False], virtual=True, out=False)


def test_a_trace_shows_nested_sets():
    cluster = chain(lambda x: frozenset({x, "a"}), 40)
    assert describe(cluster, 20) == "{'a', {'a', {'a', {…"


def test_the_input_of_a_mechanism_is_refused():
    with pytest.raises(vicinal.ScenarioError, match="entries"):
        vicinal.run(PAIR, "consensus", private={0: share(Event), 1: 0}, lockstep=True, out=False)


@pytest.mark.parametrize("count", [70, 90])
def test_a_chain_just_past_the_limit_is_called_too_deep(count):
    with pytest.raises(vicinal.ScenarioError, match="too deeply"):
        vicinal.run(PAIR, idle, private={0: chain(Event, count), 1: 0}, lockstep=True, out=False)


def test_a_simulation_takes_any_object():
    async def read(node):
        return node.private.second[0].first is node.private

    with vicinal.Simulation(PAIR, read, private=dict.fromkeys((0, 1), link_to_parent())) as simulation:
        assert simulation.run().results == {0: True, 1: True}


def send_back(config):
    heard = yield vicinal.Say(config.private)
    return heard.broadcasts[1 - config.agent]


def test_nested_sets_travel():
    cluster = functools.reduce(lambda x, k: frozenset({x, frozenset({k})}), range(25), frozenset())
    result = vicinal.run(PAIR, send_back, private={0: cluster, 1: cluster}, lockstep=True, out=False)
    assert result.values[0] == cluster


@pytest.mark.extended("a large instance")
def test_a_message_of_many_instances_travels():
    def send(config):
        heard = yield vicinal.Say([range(10**15), *(Event(k) for k in range(12_000))])
        return heard.broadcasts[1 - config.agent][-1].first

    assert vicinal.run(PAIR, send, lockstep=True, out=False).values[0] == 11_999
