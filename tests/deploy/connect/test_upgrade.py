"""Services are upgraded one at a time, so a node meets the classes of other versions."""

import asyncio
import contextlib
import importlib
import re
import sys
import time

import pytest

from tests.deploy.connect.plant import ROOT, WAIT, until
from vicinal.agents import KeyValue, Operation, check_linearizable
from vicinal.broker import codec
from vicinal.node._user_code.classes import OBJECT_TAG
from vicinal.node._values.encoder import encode

pytestmark = [pytest.mark.broker, pytest.mark.usefixtures("quick")]
HEADS = {
    "dataclass": "import dataclasses\n@dataclasses.dataclass\nclass {}:",
    "tuple": "import typing\nclass {}(typing.NamedTuple):",
    "model": "import pydantic\nclass {}(pydantic.BaseModel):",
}
OLD = ["term: int", "note: str = ''"]
NEW = [*OLD, "trace: object = None"]
RENAMED = ["term: int", "remark: str = ''"]


@pytest.fixture(params=HEADS)
def define(request, tmp_path, monkeypatch):
    """Return a function that replaces the class ``Ballot`` by one with the given fields."""

    def define(fields):
        body = "".join(f"\n    {field}" for field in fields)
        (tmp_path / f"{name}.py").write_text(HEADS[request.param].format("Ballot") + body)
        sys.modules.pop(name, None)
        importlib.invalidate_caches()
        return importlib.import_module(name).Ballot

    name = re.sub(r"\W", "_", request.node.name)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    yield define
    del sys.modules[name]


def publish(client, encoded, direct=None):
    client.publish(
        "plant/b/to/a", codec.encode(codec.Prefix("plant", "b", 0), 0, 0, "async", encoded, direct)
    )


async def test_an_old_node_ignores_a_new_field_with_one_warning(define, nats, caplog):
    newer = encode({"ballots": [define(NEW)(term=7, trace="t1")]}, "message")
    old_class = define(OLD)
    heard = asyncio.Queue()
    async with nats.join("a") as a, nats.open_client(lambda _, x: heard.put_nowait(x)) as client:
        await client.subscribe(["plant/a/to/b"])
        publish(client, newer)
        call = asyncio.create_task(a.call("b", "ask"))
        call_id, _ = codec.decode(await heard.get()).direct
        publish(client, newer, (call_id, True))
        for body in ((await a.receive()).body, await call):
            assert body == {"ballots": [old_class(term=7)]}
            assert type(body["ballots"][0]) is old_class
    (warning,) = caplog.messages
    assert "ignores the fields ['trace'], which its class Ballot" in warning


async def test_a_new_field_may_hold_a_new_class(define, nats):
    tag, name, content, *details = encode(define(NEW)(term=7, trace="t1"), "message")
    span = (OBJECT_TAG, "tracing:Span", {"id": 1})
    content = content | {"trace": span} if type(content) is dict else (*content[:2], span)
    old_class = define(OLD)
    async with nats.join("a") as a, nats.open_client() as client, asyncio.timeout(WAIT):
        publish(client, (tag, name, content, *details))
        assert (await a.receive()).body == old_class(term=7)


async def test_a_new_node_fills_in_the_default(define, nats, caplog):
    older = encode(define(OLD)(term=7), "message")
    new_class = define(NEW)
    async with nats.join("a") as a, nats.open_client() as client:
        publish(client, older)
        assert (await a.receive()).body == new_class(term=7)
    assert caplog.messages == []


async def test_a_renamed_field_is_not_replaced_by_its_default(define, nats, caplog):
    renamed = encode(define(RENAMED)(term=7, remark="urgent"), "message")
    define(OLD)
    async with nats.join("a") as a, nats.open_client() as client:
        publish(client, renamed)
        publish(client, "fine")
        assert await a.receive() == ("b", "fine")
        assert a.status()["dropped"] == {"unreadable": 1}
    assert "got the fields ['term', 'remark']" in caplog.text


async def test_the_store_refuses_a_new_field_and_its_advice_rolls_back(define, nats, tmp_path):
    async with nats.join("a", store=tmp_path / "state") as node:
        node.store["vote"] = define(NEW)(term=7, trace="t1")
    define(OLD)
    async with nats.join("a", store=tmp_path / "state") as node:
        with pytest.raises(ValueError, match=r"To roll back .* keep that field in the class"):
            node.store["vote"]
    kept = define(NEW)
    async with nats.join("a", store=tmp_path / "state") as node:
        assert node.store["vote"] == kept(term=7, trace="t1")


SERVER = """
import asyncio, sys, vicinal

sys.path.insert(0, sys.argv[1])
from raft import raft

async def main(url, name):
    members = ["a", "b", "c", "client1", "client2"]
    async with vicinal.connect(url, network="plant", id=name, neighbours=members, store="state") as node:
        await raft(node)

asyncio.run(main(*sys.argv[2:]))
"""


def add_field(source):
    """Return a program in which each dataclass has gained a field."""
    with_field = r'\1    trace: str = "new"\n'
    upgraded, count = re.subn(r"(@dataclass\nclass \w+:\n(?:\n?    .*\n)+)", with_field, source)
    assert count >= 6
    return upgraded


@pytest.mark.processes
@pytest.mark.extended("real processes with kills")
async def test_raft_stays_linearizable_while_its_servers_are_upgraded(nats, programs, tmp_path, monkeypatch):
    old, new = ROOT / "docs/examples/agents", tmp_path / "new"
    new.mkdir()
    (new / "raft.py").write_text(add_field((old / "raft.py").read_text()))
    monkeypatch.syspath_prepend(old)
    from raft import raft

    def start(name, version):
        return programs.python("-c", SERVER, version, nats.url(name), name)

    async def run_client(name, user):
        @contextlib.contextmanager
        def operation(kind, *arguments):
            history.append(marked := Operation(name, kind, arguments, time.monotonic()))
            yield marked
            marked.returned = time.monotonic()

        options = {"store": tmp_path / "state", "rules": {"client_pause": 0.02}}
        async with nats.join(name, "abc", user=user, **options) as node:
            node.operation = operation
            await raft(node)

    async def await_progress():
        goal = len(history) + 12
        await until(lambda: len(history) >= goal)

    history = []
    servers = {name: await start(name, old) for name in "abc"}
    last_old = servers["c"]
    async with asyncio.TaskGroup() as tasks:
        clients = [tasks.create_task(run_client(f"client{k}", user)) for k, user in enumerate("de", 1)]
        await await_progress()
        for name in "abc":
            assert servers[name].process.returncode is None
            await servers[name].stop()
            await await_progress()  # while b is down, this needs a new server and an old one
            servers[name] = await start(name, new)
        await servers["a"].stop()  # so the last to be upgraded must take part
        await await_progress()
        for client in clients:
            client.cancel()
    check_linearizable(history, KeyValue(initial=""))
    assert any("ignores the fields ['trace']" in line for line in last_old.lines)
    assert not any("dropped" in line for line in last_old.lines)
