"""Test that a script's code runs in the agents' processes, and that its pickle goes nowhere else."""

import asyncio
import base64
import contextlib
import json
import sys
from dataclasses import replace
from pathlib import Path
from types import ModuleType

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal._cli.entry_point import main as command
from vicinal.mechanisms import Allocation, DirectMechanism, Say
from vicinal.node._user_code.script_copy import ScriptCopy
from vicinal.runner._launch.broker_run import _Launch

pytestmark = pytest.mark.processes

PAIR = [("a", "b")]
INPUTS = {"a": 0.0, "b": 8.0}
UNRECORDED = {"plot": False, "overrides": {"record.every": 0}}


@pytest.mark.extended(but=["fork"])
@pytest.mark.parametrize("launcher", ["fork", "spawn"])
def test_a_script_runs_once_and_its_agent_restarts_with_the_copy(run_script, monkeypatch, launcher):
    monkeypatch.setenv("VICINAL_START", launcher)
    done = run_script("""
        import os, pathlib, signal
        STEP = 1.0
        crashed = pathlib.Path("crashed").absolute()

        def mix(config):
            heard = yield Say(config.private)
            if config.agent == "a" and not crashed.exists():
                crashed.touch()
                os.kill(os.getpid(), signal.SIGKILL)
            return STEP * sum(heard.messages.values())

        print("start")
        STEP = 0.25
        keys = {"recovery.restart": True, "recovery.durable": "snapshot", "record.every": 0}
        result = vicinal.run([("a", "b")], mix, private={"a": 0, "b": 8}, overrides=keys, plot=False)
        print(result.values["a"], result.restarts)
    """)
    assert done.stdout == "start\n2.0 1\n"


def holds(data, text):
    """Return whether bytes hold a repetitive text, as it is or in Base64 at any offset."""
    return any(form in data for form in (text[:30], *(base64.b64encode(text[k : k + 30]) for k in range(3))))


def test_the_pickle_is_not_published_or_stored_or_loaded_from_a_run(script, tmp_path, monkeypatch, capsys):

    main = script("""
        MARK = b"only in the pickle " * 9
        def mix(config):
            yield Say("in a message " * 9, record={"x": 1})
            return len(MARK)
    """)
    traffic = []
    start_messages = []
    start_broker = _Launch._start_embedded_broker
    build_message = _Launch._build_start_message

    async def start_tapped_broker(self):
        return await self._stack.enter_async_context(tap(await start_broker(self), traffic))

    def keep_message(*arguments):
        start_messages.append(build_message(*arguments))
        return start_messages[-1]

    monkeypatch.setattr(_Launch, "_start_embedded_broker", start_tapped_broker)
    monkeypatch.setattr(_Launch, "_build_start_message", keep_message)
    result = vicinal.run(PAIR, agent=main.mix, out="stored", plot=False)
    assert result.values["a"] == len(main.MARK)
    assert holds(json.dumps(start_messages).encode(), main.MARK)
    assert holds(b"".join(traffic), b"in a message " * 9)
    assert not holds(b"".join(traffic), main.MARK)
    stored = b"".join(file.read_bytes() for file in Path("stored").rglob("*") if file.is_file())
    assert b"__main__:mix" in stored
    assert not holds(stored, main.MARK)

    monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
    monkeypatch.setattr(ScriptCopy, "load", lambda self: pytest.fail("a copy was loaded"))
    assert vicinal.open_run("stored").values == result.values
    for words, code in (
        (["check", "stored"], 0),
        (["compose", "stored/resolved.json", "--out", "project"], 2),
    ):
        assert command(words) == code
        assert "not stored; expected it in a module" in " ".join("".join(capsys.readouterr()).split())


@contextlib.asynccontextmanager
async def tap(address, traffic):
    """Yield the address of a proxy for the broker, which adds each stream's bytes to ``traffic``."""

    async def forward(reader, writer):
        stream = bytearray()
        traffic.append(stream)
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            while data := await reader.read(2**16):
                stream += data
                writer.write(data)

    async def connect(reader, writer):
        from_broker, to_broker = await asyncio.open_connection(address.host, address.port)
        forwarding.create_task(forward(reader, to_broker))
        forwarding.create_task(forward(from_broker, writer))

    async with (
        asyncio.TaskGroup() as forwarding,
        await asyncio.start_server(connect, "127.0.0.1", 0) as server,
    ):
        yield replace(address, port=server.sockets[0].getsockname()[1])


def test_a_run_sends_a_changed_variable_and_takes_no_order_of_a_set_for_a_change(user_module):
    module = user_module("""
        from random import gauss
        STEP = 1
        WORDS = {word: 0 for word in {"red", "green", "blue", "grey"}}, {"x", "y", "z", ("u", "v")}
        async def agent(node):
            node.broadcast(gauss(len(WORDS), 1))
            await node.receive()
            return STEP
    """)
    module.STEP = 2
    result = vicinal.run(PAIR, module.agent, **UNRECORDED)
    assert result.values == {"a": 2, "b": 2}
    assert "shared-state" not in [notice.name for notice in result.notices]


def require_positive(value):
    assert value > 0
    return value


async def use_rewritten_helper(node):
    node.broadcast(require_positive(1))
    await node.receive()


@pytest.mark.extended("the core compares the variables of a plain module")
def test_a_module_that_pytest_has_rewritten_gets_no_notice():
    notices = vicinal.run(PAIR, use_rewritten_helper, **UNRECORDED).notices
    assert "shared-state" not in [notice.name for notice in notices]


@pytest.mark.extended("the core copies a notebook's class")
def test_a_local_mechanism_class_runs_in_processes(tmp_path):
    fee = 0.5

    class Auction(DirectMechanism[float]):
        reserve: float = 1.0

        def protocol(self, agent, value, routes):
            heard = yield Say(value)
            price = max(self.reserve, *heard.messages.values())
            return Allocation([1.0], payment=price + fee) if value > price else Allocation([0.0])

        def utility(self, value, allocation):
            return value * allocation[0]

    result = vicinal.run(PAIR, agent=Auction, private=INPUTS, out=tmp_path / "run", **UNRECORDED)
    assert result.to_frame("pyarrow")["payment"].to_pylist() == [0.0, 1.5]
