"""Run the services of docs/guides/connect.md and its sequels from their text, on free ports."""

import asyncio
import os
import re
import shutil

import httpx
import pytest

import vicinal
from tests.deploy.connect.conftest import programs as programs
from tests.deploy.connect.plant import WAIT, exchange
from tests.docs.blocks import DOCS
from tests.docs.terminals import Terminals
from tests.docs.test_code_blocks import SEQUELS
from vicinal.broker import access, codec
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import parse_url

pytestmark = [pytest.mark.broker, pytest.mark.processes, pytest.mark.extended("starts real processes")]
PAGE = DOCS / "guides/connect.md"
ROUNDS = DOCS / "guides/rounds-in-services.md"
CAPACITY = DOCS / "guides/divide-a-capacity.md"


@pytest.fixture
def terminals(programs):
    terminals = Terminals(programs, PAGE, ROUNDS, CAPACITY, *SEQUELS[PAGE])
    if os.geteuid() == 0:  # Mosquitto would change to a user that cannot read the folder
        with (terminals.folder / "mosquitto.conf").open("a") as config:
            config.write("user root\n")
    return terminals


async def start_rooms(terminals, *logins):
    await terminals.start(f"{logins[0]} a 18")
    b = await terminals.start(f"{logins[1]} b 21")
    return b, await terminals.follow(f"{logins[2]} c 27")


async def test_three_services_share_a_mean_while_one_of_them_and_the_broker_restart(terminals):
    broker = await terminals.start_broker()
    b, c = await start_rooms(terminals, *["nodes.url"] * 3)
    await (await terminals.follow("vicinal watch")).stop()
    await c.stop()
    await b.expect(re.search(r"print `(mean.*?)`", PAGE.read_text("utf-8"))[1], is_new=True)
    await broker.stop()
    await terminals.start_broker()
    await terminals.follow("nodes.url c 27")


async def poll(client, address, is_wanted):
    async with asyncio.timeout(WAIT):
        while not is_wanted(await client.get(f"http://{address}")):  # noqa: ASYNC110 (HTTP has no event)
            await asyncio.sleep(0.2)


async def test_three_services_run_the_first_algorithm_of_the_manual(terminals):
    function = re.search(r"(?s)def average.*?return x\n", (DOCS / "index.md").read_text("utf-8"))[0]
    assert function in (terminals.folder / "meter.py").read_text()
    await terminals.start_broker()
    await terminals.start("meter.py logins/nodes.url a")
    b = await terminals.start("meter.py logins/nodes.url b")
    await (await terminals.follow("meter.py logins/nodes.url c")).stop()
    await b.expect(re.search(r"then find (\S+) without", ROUNDS.read_text("utf-8"))[1], is_new=True)


async def test_three_homes_share_a_transformer(terminals):
    interval = min(8, 1 + os.getloadavg()[0] // (2 * os.cpu_count()))  # a busy machine needs longer
    file = terminals.folder / "street.toml"
    timing = f"interval = {interval}, guard = {0.9 * interval}, grace = {0.3 * interval}"
    file.write_text(file.read_text().replace("interval = 10, guard = 2", timing))
    assert await (await terminals.start("network init")).wait() == 0
    await (await terminals.start("network broker")).expect("serving")
    a, b = await terminals.start("home.py a"), await terminals.start("home.py b")
    c = await terminals.follow("home.py c")
    await asyncio.gather(a.expect("confirmed: 5.0 kW"), b.expect("confirmed: 6.0 kW"))
    await c.stop()
    await asyncio.gather(a.expect("confirmed: 5.5", is_new=True), b.expect("confirmed: 6.5", is_new=True))


async def test_the_fastapi_service_joins_and_ends_with_its_node(terminals):
    pytest.importorskip("fastapi")
    broker = await terminals.start_broker()
    await terminals.start("nodes.url a 18")
    await terminals.start("nodes.url b 21")
    api = await terminals.start("uvicorn")
    await api.expect("Uvicorn running")
    (*_, put_address), _ = terminals.find("curl -X PUT")
    (_, address), (shown,) = terminals.find("curl 127")
    async with httpx.AsyncClient(trust_env=False) as client, asyncio.timeout(WAIT):
        (await client.put(f"http://{put_address}")).raise_for_status()
        while True:
            state = (await client.get(f"http://{address}")).json()
            if state["estimate"] == pytest.approx(23, abs=0.01) and state.get("fan") == "on":
                break
            await api.expect("GET /")
            await asyncio.sleep(0.2)
    assert re.fullmatch(shown, '{"estimate":23.0,"fan":"on"}')

    (_, health_address), (shown,) = terminals.find("/health")
    async with httpx.AsyncClient(trust_env=False) as client:
        health = (await client.get(f"http://{health_address}")).raise_for_status()
        assert re.fullmatch(shown, health.text)
        (await client.put(f"http://{put_address.replace('=30', '=33')}")).raise_for_status()
        await api.kill()  # as soon as it has answered
        api = await terminals.start("uvicorn")
        await api.expect("Uvicorn running")
        await poll(client, address, lambda got: got.json()["estimate"] == pytest.approx(24, abs=0.01))

    second = await terminals.start("uvicorn", "--port", "0")
    await second.expect("another process is using this store")
    assert await second.wait() != 0

    await broker.stop()
    async with httpx.AsyncClient(trust_env=False) as client:
        await poll(client, health_address, lambda got: got.status_code == 503)
    (terminals.folder / "logins/nodes.url").unlink()  # so the broker chooses another password
    await terminals.start_broker()
    await api.expect("UserError.*Refused")
    assert await api.wait() != 0


@pytest.mark.mosquitto
async def test_the_readers_mosquitto_enforces_the_graph(terminals):
    assert await (await terminals.follow("--at")).wait() == 0
    await (await terminals.start("mosquitto -c")).expect("running")
    await start_rooms(terminals, "agent-a.url", "agent-b.url", "agent-c.url")
    url = (terminals.folder / "logins/agent-c.url").read_text().strip()
    assert await list_first_topics(url, "house/b/to/c", 3) == {"house/b/to/c"}


async def list_first_topics(url, awaited, count):
    """Subscribe to everything, and return the topics heard until one of them has come several times."""
    heard = asyncio.Queue()
    client = make_transport("builtin", parse_url(url), "curious", lambda topic, _: heard.put_nowait(topic))
    await client.open(WAIT)
    await client.subscribe(["#"], WAIT)
    topics = []
    async with asyncio.timeout(WAIT):
        while topics.count(awaited) < count:
            topics.append(await heard.get())
    await client.close()
    return set(topics)


@pytest.mark.mosquitto
@pytest.mark.parametrize("neighbours", ["any", ["a", "b"]], ids=["any", "listed"])
async def test_the_rules_without_a_graph_keep_direct_messages_private_and_senders_true(terminals, neighbours):
    logins = terminals.folder / "logins"
    logins.mkdir()
    grants = [access.Grant(name, "password", (), ()) for name in "abc"]
    (logins / "mosquitto.passwords").write_text(access.mosquitto_passwords(grants))
    shutil.copy(terminals.folder / "members.acl", logins / "mosquitto.acl")
    await (await terminals.start("mosquitto -c")).expect("running")
    urls = {name: f"mqtt://{name}:password@127.0.0.1:{terminals.ports['1883']}" for name in "abc"}
    async with (
        vicinal.connect(urls["a"], network="house", id="a", neighbours=neighbours) as a,
        vicinal.connect(urls["b"], network="house", id="b", neighbours=neighbours) as b,
    ):
        forger = make_transport("builtin", parse_url(urls["c"]), "forger", print)
        await forger.open(WAIT)
        forger.publish("house/a/to/b", codec.encode(codec.Prefix("house", "a", 0), 0, 0, "async", 0, None))
        await forger.close()
        a.send("b", "true")
        assert await b.receive() == ("a", "true")
        listening = asyncio.create_task(list_first_topics(urls["c"], "house/a/say", 3))
        while not listening.done():
            a.broadcast("public")
            await exchange(a, b, "private")
        assert listening.result() == {"house/a/say"}


async def test_a_class_finds_the_mean_of_the_students_numbers(terminals, programs):
    # The broker takes the page's address as its name, and so uses TLS, but listens only on loopback.
    words, (serving,) = terminals.find("class.csv")
    host = words[-1]
    options = ["--host", host, "--listen", "127.0.0.1", "--port", terminals.ports["8883"]]
    await (await programs.vicinal(*words[1:], *options)).expect(serving)
    shutil.copy(terminals.folder / "logins/ca.pem", terminals.folder)
    students = []
    for name, number in {"ann": 4, "eva": 9}.items():  # ben is absent
        url = (terminals.folder / f"logins/agent-{name}.url").read_text()
        (terminals.folder / f"agent-{name}.url").write_text(url.replace(host, "127.0.0.1"))
        students.append(await programs.python(*terminals.find("student.py")[0][1:-1], name))
        students[-1].process.stdin.write(f"{number}\n".encode())
    for student in students:
        await student.expect("The mean is about 6.50")
