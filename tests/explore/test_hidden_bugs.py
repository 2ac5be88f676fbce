"""A broken protocol does not pass in silence, however it is written."""

import asyncio
import enum
import functools
import subprocess
import sys
import textwrap
import types
from dataclasses import dataclass
from time import monotonic

import pytest

import vicinal
from vicinal import agents

STAR = {"server": ["a", "b"]}
PAIR = {"server": ["client"]}
OWNERS = {}


@vicinal.message
@dataclass
class Lock:
    name: str


@vicinal.message
@dataclass
class Hello:
    name: str


@vicinal.message
class Verb(enum.Enum):
    LOCK = 1


def one_holder(net):
    return sum(state.get("holds", False) for state in net.states.values()) <= 1


async def serve_or_ask(node, owners):
    """The README's lock, whose server forgets the owner in a crash."""
    if node.id != "server":
        node.state["holds"] = await node.call("server", Lock("door")) == node.id
        return
    async for message in node:
        node.reply(message, owners.setdefault(message.body.name, message.sender))


def list_notices(caplog, name):
    notices = [record.args[0] if record.args else record.msg for record in caplog.records]
    return [notice for notice in notices if getattr(notice, "name", None) == name]


class Service:
    def __init__(self):
        self.owners = {}

    async def run(self, node):
        await serve_or_ask(node, self.owners)


class ServiceWithNode:
    def __init__(self, node, first_owners=()):
        self.node = node
        self.owners = dict(first_owners)

    async def run(self):
        await serve_or_ask(self.node, self.owners)


class SharedService:
    owners = {}  # noqa: RUF012 - the mistake

    async def run(self, node):
        await serve_or_ask(node, self.owners)


async def use_module(node):
    await serve_or_ask(node, OWNERS)


def make_closure():
    table = {}
    return lambda node: serve_or_ask(node, table)


def make_closure_for_each():
    closures = {name: make_closure() for name in ("a", "server", "b")}
    return lambda node: closures[node.id](node)


def make_singleton():
    get_service = functools.cache(Service)
    return lambda node: get_service().run(node)


class ServiceWithOption(ServiceWithNode):
    async def run(self, is_durable=False):
        await serve_or_ask(self.node, self.node.store if is_durable else self.owners)


@pytest.mark.parametrize(
    "cls", [Service, ServiceWithNode, ServiceWithOption, functools.partial(ServiceWithNode, first_owners={})]
)
def test_a_crash_loses_the_attributes_of_a_class(cls, caplog):
    with pytest.raises(vicinal.Failure, match="one_holder at") as caught:
        vicinal.explore(STAR, cls, duration=1, always=[one_holder], shrink=False)
    line = str(caught.value).partition("To reproduce: ")[2].splitlines()[0]
    with pytest.raises(vicinal.Failure) as repeated:
        eval(line)
    assert repeated.value.digest == caught.value.digest
    assert not caplog.records


SCRIPT = """
import vicinal

class Counter:
    def __init__(self, node):
        self.node = node
        self.starts = 0

    async def run(self):
        self.starts += 1
        return self.node.id, self.starts

if __name__ == "__main__":
    for mode in ({"virtual": True}, {}, {"hosts": 1}):
        print(vicinal.run([(10, 2)], Counter, **mode).values)
"""


@pytest.mark.processes
@pytest.mark.extended("a script and its processes")
def test_the_class_of_a_script_runs_in_every_mode(tmp_path):
    (tmp_path / "count.py").write_text(SCRIPT)
    command = [sys.executable, "count.py"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True).stdout
    assert output.splitlines() == ["{10: (10, 1), 2: (2, 1)}"] * 3


def test_a_scenario_names_a_class(tmp_path):
    (tmp_path / "counting_agent.py").write_text(SCRIPT)
    scenario = tmp_path / "count.toml"
    scenario.write_text('[topology]\nedges = [["a", "b"]]\n[mechanism]\nagent = "counting_agent:Counter"\n')
    assert vicinal.run(scenario, virtual=True).values == {"a": ("a", 1), "b": ("b", 1)}


class WithoutRun:
    def run(self, node):
        pass


class WithoutNode:
    async def run(self):
        pass


class WithArguments(Service):
    def __init__(self, node, peers):
        pass


class WithFlag(Service):
    def __init__(self, is_durable):
        pass


@pytest.mark.parametrize(
    ("cls", "text"),
    [
        (WithoutRun, "the class WithoutRun, without an async `run`"),
        (Service(), "got one Service object; pass the class"),
        (WithoutNode, r"WithoutNode\(\) with run\(self\)"),
        (WithArguments, r"WithArguments\(node, peers\) .* functools.partial"),
        (WithFlag, r"WithFlag\(is_durable\) .* functools.partial"),
        (lambda node: Service(), "returned a Service object"),
        ({"server": Service, "a": Service}, "chooses its role by node.id"),
    ],
)
def test_a_class_of_another_shape_is_refused(cls, text):
    with pytest.raises(TypeError, match=text):
        vicinal.Simulation(STAR, cls).run()


def test_run_does_not_take_a_dict_of_classes_for_a_mechanism():
    with pytest.raises(vicinal.ScenarioError, match="chooses its role"):
        vicinal.run(PAIR, {"server": Service, "client": Service}, duration=1)


@pytest.mark.parametrize(
    "make_agent",
    [
        lambda: Service().run,
        lambda: SharedService,
        make_closure,
        make_closure_for_each,
        make_singleton,
        lambda: use_module,
        lambda: functools.partial(serve_or_ask, owners={}),
    ],
    ids=["object", "class", "closure", "closures", "cache", "module", "partial"],
)
def test_a_search_finds_the_bug_that_a_variable_would_hide_by_outlasting_a_crash(make_agent):
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.explore(STAR, make_agent(), duration=1, always=[one_holder], steps=3000, shrink=False)
    assert caught.value.check == "one_holder"
    assert not OWNERS
    assert not SharedService.owners


def test_a_cache_of_numbers_is_no_state(caplog):
    square = functools.cache(lambda x: x * x)

    async def compute(node):
        return square(3)

    vicinal.search(PAIR, compute, seeds=[0], always=[one_holder])
    assert not caplog.records


def test_a_clock_that_intercept_replaces_is_no_state(caplog):
    async def wait(node):
        node.state["began"] = monotonic()
        await asyncio.sleep(1)

    crash = {"event": [{"kind": "crash", "at": 0.2, "agents": ["server"], "down": 0.1}]}
    vicinal.search(PAIR, wait, seeds=[0], faults=crash, intercept=True, always=[one_holder])
    assert not caplog.records


@pytest.mark.extended("starts pytest")
def test_a_test_can_ignore_a_notice_by_its_name(tmp_path):
    source = """
        import random, pytest, vicinal

        rng = random.Random(0)

        async def observe(node):
            rng.random()

        @pytest.mark.parametrize(
            "name", [pytest.param(x, marks=pytest.mark.vicinal_ignore(x)) for x in ("shared-state", "flood")]
        )
        def test_it(name):
            checks = {"eventually": [lambda net: bool(net.results)], "variables": {"rng": "own"}}
            vicinal.search([(0, 1)], observe, seeds=[0], **checks)
        """
    (tmp_path / "test_it.py").write_text(textwrap.dedent(source))
    command = [sys.executable, "-m", "pytest", "--vicinal-strict", "--strict-markers"]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
    assert "1 failed, 1 passed" in output
    assert "FAILED test_it.py::test_it[flood]" in output
    assert "Failure: shared-state: each agent drew the same numbers from its copy of test_it.rng" in output
    assert "test_it[shared-state]" not in output


async def hand_over(node):
    """Accept an order, and ship it in a later turn of the event loop."""
    if node.id == "client":
        node.send("server", "order")
        return
    node.state["lost"] = "accepted" in node.store and "shipped" not in node.store
    queue = asyncio.Queue()
    await node.receive()
    node.store["accepted"] = True
    match node.rules["by"]:
        case "message":
            node.send(node.id, "ship")
            await node.receive()
        case "queue":
            asyncio.get_running_loop().call_soon(queue.put_nowait, "ship")
            await queue.get()
        case "sleep":
            await asyncio.sleep(0)
    node.store["shipped"] = True
    await asyncio.sleep(60)


def no_order_is_lost(net):
    return not net.states.get("server", {}).get("lost")


def explore_orders(by, **options):
    rules = {"by": by}
    return vicinal.explore(PAIR, hand_over, rules=rules, duration=1, always=[no_order_is_lost], **options)


@pytest.mark.extended(but=["message"])
@pytest.mark.parametrize("by", ["message", "queue", "sleep"])
def test_a_crash_strikes_between_two_turns(by):
    with pytest.raises(vicinal.Failure, match="no_order_is_lost at") as caught:
        explore_orders(by, steps=20_000)
    stall, crash = caught.value.faults["event"]
    assert (stall["kind"], crash["kind"]) == ("pause", "crash")
    assert stall["turns"] > 0


def test_writes_between_two_waits_are_saved_together():
    assert explore_orders("nothing", steps=5000).faults["crash"] > 0


def test_without_pauses_the_summary_says_that_such_crashes_are_missing():
    tried = explore_orders("sleep", steps=3000, without=["pause"])
    assert "no crash struck between two turns" in str(tried)


def test_without_crashes_no_stall_ends_in_one():
    assert "crash" not in explore_orders("sleep", steps=5000, without=["crash"]).faults


async def greet_and_lock(node):
    lock = node.rules.get("request", Lock("door"))
    if node.id != "server":
        await node.call("server", Hello(node.id))
        node.state["holds"] = await node.call("server", lock) == node.id
        return
    async for message in node:
        if isinstance(message.body, Hello) or node.rules.get("replies"):
            node.reply(message, "welcome")
        else:
            node.send(message.sender, message.sender)  # this grants to all, but the call never returns


@pytest.mark.vicinal_ignore("unanswered-calls")
@pytest.mark.parametrize(
    ("body", "kind"),
    [
        (Lock("door"), "Lock"),
        (("lock", 1), "'lock'"),
        ({"id": 1, "type": "get-lock"}, "'get-lock'"),
        ((Verb.LOCK, 1), "Verb.LOCK"),
    ],
)
@pytest.mark.parametrize("replies", [False, True])
def test_a_kind_of_call_that_is_never_answered_is_named(body, kind, replies, caplog):
    rules = {"request": body, "replies": replies}
    vicinal.explore(STAR, greet_and_lock, rules=rules, duration=1, steps=1000, always=[one_holder])
    notices = list_notices(caplog, "unanswered-calls")
    assert [f"calls of {kind}," in notice for notice in notices] == [True] * (not replies)
    assert len(caplog.records) == len(notices)


def test_a_hold_matches_the_class_of_a_body():
    with vicinal.Simulation(STAR, greet_and_lock, rules={"replies": True}) as sim:
        held = sim.hold("a", "server", Lock)
        sim.advance(1)
        assert [message.body for message in held.messages] == [Lock("door")]


def test_a_hold_of_a_class_that_no_body_can_have_is_refused():
    @dataclass
    class Release:
        name: str

    with pytest.raises(TypeError, match="no message arrives as a Release"):
        vicinal.Simulation(STAR, greet_and_lock).hold(match=Release)


def read_after_upgrade(monkeypatch, head, old_fields, new_fields):
    """Store an instance of the old class, and return what the agent reads with the new one."""
    module = types.ModuleType("disk")
    monkeypatch.setitem(sys.modules, "disk", module)
    exec("import vicinal, pydantic\nfrom dataclasses import *\nfrom typing import NamedTuple", vars(module))

    async def agent(node):
        if "vote" in node.store:
            node.state["read"] = repr(node.store["vote"])
        else:
            node.store["vote"] = module.Vote(term=3, round=9)
        await asyncio.sleep(10)

    exec(f"@vicinal.message\n{head}: {old_fields}", vars(module))
    with vicinal.Simulation([(0, 1)], agent) as sim:
        sim.advance(0.1)
        exec(f"@vicinal.message\n{head}: {new_fields}", vars(module))
        sim.kill(0, down=0.1)
        sim.advance(0.5)
        return sim.states[0]["read"]


DATACLASS, MODEL, TUPLE = "@dataclass\nclass Vote", "class Vote(pydantic.BaseModel)", "class Vote(NamedTuple)"
FIELDS = "term: int; round: int"


@pytest.mark.parametrize(
    ("head", "default"),
    [
        (DATACLASS, "field(default_factory=list)"),
        (MODEL, "[]"),
        (MODEL, "pydantic.Field(default_factory=list)"),
        (TUPLE, "[]"),
    ],
)
def test_a_stored_instance_gets_the_default_of_a_new_field(monkeypatch, head, default):
    read = read_after_upgrade(monkeypatch, head, FIELDS, f"{FIELDS}; notes: list = {default}")
    assert read == "Vote(term=3, round=9, notes=[])"


@pytest.mark.parametrize("head", [DATACLASS, MODEL, TUPLE])
@pytest.mark.parametrize("fields", [f"{FIELDS}; note: str; rank: int = 0", "term: int = 0"])
def test_a_missing_or_unknown_field_is_still_refused(monkeypatch, head, fields):
    with pytest.raises(vicinal.Failure, match="does not fit the class disk:Vote"):
        read_after_upgrade(monkeypatch, head, FIELDS, fields)


def test_a_named_tuple_is_read_by_name(monkeypatch):
    assert read_after_upgrade(monkeypatch, TUPLE, FIELDS, "round: int; term: int") == "Vote(round=9, term=3)"


def test_a_thread_is_replaced_by_a_sleep_of_random_length():
    async def compute(node):
        await asyncio.to_thread(sum, [1, 2])

    with pytest.raises(agents.Nondeterministic, match=r"asyncio.sleep\(node.random.uniform"):
        vicinal.Simulation(PAIR, compute).run()
