"""Test what the guide "Test an existing library" says of other libraries, with these libraries."""

import asyncio
import contextlib
import functools
import subprocess
import sys

import pytest

from tests.docs.blocks import DOCS, blocks
from tests.docs.sandbox import _compare
from vicinal import Simulation, explore

pytestmark = pytest.mark.extended("imports another library")
GRAPH = {"server": ["client"]}


@pytest.mark.processes
def test_the_script_for_kademlia_ends_as_the_guide_shows(tmp_path):
    script, shown, *_ = blocks(DOCS / "guides/existing-libraries.md")
    (tmp_path / "dht.py").write_text(script.text)
    done = subprocess.run([sys.executable, "dht.py"], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 1
    _compare(shown.text, done.stderr)


def note_answer(node, text):
    assert text == "hi"
    node.state["heard"] = node.time()


async def use_aiohttp(node):
    import aiohttp
    from aiohttp import web

    async def greet(request):
        return web.Response(text="hi")

    if node.id == "server":
        application = web.Application()
        application.router.add_get("/", greet)
        runner = web.AppRunner(application)
        await runner.setup()
        await web.TCPSite(runner, port=80).start()
        await asyncio.Event().wait()
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=1)) as session:
        while True:
            await asyncio.sleep(1)
            with contextlib.suppress(aiohttp.ClientError, OSError):
                async with session.get("http://server/") as response:
                    note_answer(node, await response.text())


async def use_httpx(node):
    import httpx

    async def greet(reader, writer):
        node.state["connections"] = node.state.get("connections", 0) + 1
        with contextlib.suppress(OSError, asyncio.IncompleteReadError), contextlib.closing(writer):
            while await reader.readuntil(b"\r\n\r\n"):
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi")

    if node.id == "server":
        server = await asyncio.start_server(greet, port=80)
        await server.serve_forever()
    async with httpx.AsyncClient(timeout=1, trust_env=False, verify=False) as client:
        while True:
            await asyncio.sleep(1)
            with contextlib.suppress(httpx.HTTPError):
                response = await client.get("http://server/")
                note_answer(node, response.text)


async def use_websockets(node):
    import websockets

    async def echo(connection):
        with contextlib.suppress(websockets.ConnectionClosed):
            async for message in connection:
                await connection.send(message)

    if node.id == "server":
        async with websockets.serve(echo, None, 80):
            await asyncio.Event().wait()
    while True:
        await asyncio.sleep(1)
        with contextlib.suppress(OSError, websockets.WebSocketException):
            connecting = websockets.connect("ws://server", close_timeout=0.2, proxy=None)
            async with asyncio.timeout(1), connecting as connection:
                await connection.send("hi")
                note_answer(node, await connection.recv())


async def use_asyncssh(node):
    import asyncssh

    class OpenServer(asyncssh.SSHServer):
        def begin_auth(self, username):
            return False

    def greet(process):
        process.stdout.write("hi")
        process.exit(0)

    if node.id == "server":
        options = {"server_host_keys": [create_host_key()], "process_factory": greet, "config": None}
        await asyncssh.listen("", 22, server_factory=OpenServer, **options)
        await asyncio.Event().wait()
    login = {"username": "ann", "known_hosts": None, "client_keys": None, "agent_path": None, "config": None}
    while True:
        await asyncio.sleep(1)
        with contextlib.suppress(OSError, asyncssh.Error):
            async with asyncio.timeout(2), asyncssh.connect("server", **login) as connection:
                done = await connection.run("greet")
                if done.exit_status == 0:
                    note_answer(node, done.stdout)


@functools.cache
def create_host_key():
    import asyncssh

    return asyncssh.generate_private_key("ssh-ed25519")


def is_served(net):
    return net.states["client"].get("heard", 0) > net.now - 4


@pytest.mark.parametrize(
    ("agent", "intercept"),
    [(use_aiohttp, True), (use_httpx, "full"), (use_websockets, True), (use_asyncssh, True)],
    ids=["aiohttp", "httpx", "websockets", "asyncssh"],
)
def test_a_client_is_served_again_after_faults(agent, intercept):
    exploration = explore(GRAPH, agent, intercept=intercept, duration=12, eventually=[is_served], steps=3000)
    assert exploration.complete_runs >= 10
    assert exploration.faults["crash"] > 0


@pytest.mark.parametrize(("intercept", "connections"), [("full", 1), (True, 4)])
def test_httpx_reuses_its_connection_only_under_full_interception(intercept, connections):
    with Simulation(GRAPH, use_httpx, intercept=intercept) as sim:
        sim.advance(4.9)
        assert sim.states["client"]["heard"] > 4
        assert sim.states["server"]["connections"] == connections
