"""An outage is a partition, and whatever trying again cannot mend ends the block."""

import asyncio
import contextlib
import logging
import time
import traceback

import pytest

import vicinal
from tests.deploy.connect.plant import WAIT, Cable, Plant, exchange, until
from tests.ports import choose_free_port
from vicinal._deploy.compose.certificates import CertificateAuthority
from vicinal._deploy.connect.logins import LoginFolder
from vicinal.broker import access
from vicinal.broker.embedded import EmbeddedBroker, find_server

pytestmark = pytest.mark.broker
on_mosquitto = pytest.mark.parametrize(
    "server", [pytest.param("mosquitto", marks=pytest.mark.mosquitto)], indirect=True
)


async def wait_in(block):
    async with asyncio.timeout(WAIT), block:
        await asyncio.Future()


@pytest.mark.extended(but=["nats-builtin"])
async def test_a_second_node_with_one_id_is_refused_and_the_first_goes_on(plant, library):
    async with plant.join("a", client=library) as a, plant.join("b") as b:
        with pytest.raises(vicinal.UserError, match="plant/a is already connected"):
            async with plant.join("a", user="c", client=library):
                pytest.fail("two nodes are a")
        await exchange(a, b, "still here")
    async with plant.join("a", user="c"):  # the id is free again
        pass


@pytest.mark.extended("waits for objections")
async def test_a_newcomer_whose_clock_is_behind_does_not_stop_the_node_at_work(nats, monkeypatch):
    async with nats.join("a") as a:
        monkeypatch.setattr(time, "time_ns", lambda: 0)
        with pytest.raises(vicinal.UserError, match="already connected"):
            await wait_in(nats.join("a"))
        await exchange(a, a, "still here")


@pytest.mark.extended("waits for objections")
async def test_of_several_that_start_together_exactly_one_stays(nats):
    tasks = [asyncio.create_task(wait_in(nats.join("a"))) for _ in range(4)]
    await until(lambda: sum(task.done() for task in tasks) >= 3)
    with pytest.raises(vicinal.UserError, match="already connected"):  # one of them is there to object
        await wait_in(nats.join("a"))
    for task in tasks:
        task.cancel()
    ends = await asyncio.gather(*tasks, return_exceptions=True)
    assert sorted(type(end).__name__ for end in ends) == ["CancelledError", *["UserError"] * 3]


@pytest.mark.extended("waits for reconnections")
async def test_a_twin_that_began_in_an_outage_ends_without_having_been_heard(nats):
    async def shout():
        async with nats.join("a", port=port) as twin, asyncio.TaskGroup():
            entered.set()
            while True:
                twin.send("b", "twin")
                await asyncio.sleep(0.001)

    port, entered = choose_free_port(), asyncio.Event()
    async with nats.join("a") as a, nats.join("b") as b:
        twin = asyncio.create_task(shout())
        await entered.wait()
        async with Cable(nats.broker.address.port, port):
            with pytest.raises(vicinal.UserError, match="already connected"):
                await twin
        a.send("b", "first")
        assert await b.receive() == ("a", "first")


@on_mosquitto
@pytest.mark.extended("waits for reconnections")
@pytest.mark.parametrize("name", ["a", "c"])
async def test_a_process_that_displaces_another_ends_with_the_cause(plant, library, name):
    async with plant.join("a", client=library) as a, plant.join("b") as b:
        with pytest.raises(vicinal.UserError, match=r"displaces.*use_username_as_clientid.*its own login"):
            await wait_in(plant.join(name, user="a", client=library))
        await exchange(a, b, "still here")


@on_mosquitto
@pytest.mark.extended("waits for reconnections")
async def test_a_node_at_work_ends_if_another_program_keeps_displacing_it(plant):
    async def displace():
        await entered.wait()
        while True:
            async with plant.open_client() as client:
                lost = asyncio.Event()
                client.on_lost = lambda reason: lost.set()  # noqa: B023
                await lost.wait()
            await asyncio.sleep(0.1)

    entered = asyncio.Event()
    rival = asyncio.create_task(displace())
    with pytest.raises(vicinal.UserError, match="another process displaces this one"):  # noqa: PT012
        async with asyncio.timeout(WAIT), plant.join("a", user="other"):
            entered.set()
            await asyncio.Future()
    rival.cancel()
    await asyncio.wait([rival])


@pytest.mark.extended("waits for reconnections")
async def test_a_cable_that_breaks_again_and_again_is_no_error(nats):
    async with (
        Cable(nats.broker.address.port) as cable,
        nats.join("a", port=cable.port) as a,
        nats.join("b") as b,
    ):
        for number in range(7):
            cable.cut()
            await exchange(a, b, number)


@pytest.mark.extended("restarts the broker")
async def test_nodes_outlast_a_broker_that_is_killed_again_and_again(plant, library, caplog):
    async with plant.join("a", client=library) as a, plant.join("b", client=library) as b:
        for number in range(6):
            await plant.kill_broker()
            await plant.broker.restart()
            await exchange(a, b, number)
    assert "messages are lost meanwhile" in caplog.text


@pytest.mark.extended("restarts the broker")
async def test_a_block_runs_while_the_broker_is_down_and_queues_nothing(plant, library, caplog):
    await plant.kill_broker()
    async with plant.join("a", client=library) as a, plant.join("b", client=library) as b:
        a.send("b", "lost")
        assert [(record.name, record.levelname) for record in caplog.records] == [
            ("vicinal.connect", "WARNING")
        ] * 2
        await plant.broker.restart()
        receiving = asyncio.create_task(b.receive())
        await until(lambda: a.send("b", "later") or receiving.done())
        assert receiving.result() == ("a", "later")


@pytest.mark.extended("waits for pings")
async def test_a_silent_connection_is_replaced(nats, library, monkeypatch, caplog):
    monkeypatch.setattr("vicinal.node._process.async_agents.connected.agent.SILENCE_SECONDS", 1.0)
    async with (
        Cable(nats.broker.address.port) as cable,
        nats.join("b") as b,
        nats.join("a", port=cable.port, client=library) as a,
    ):
        cable.silence()
        await exchange(a, b, "again")
    assert "has not answered for 0.6 s" in caplog.text


@pytest.mark.extended("a login gets two tries")
async def test_a_wrong_password_is_refused_and_shown_nowhere(plant, library, caplog):
    caplog.set_level(logging.DEBUG)
    secret = plant.passwords["a"] = access.new_password()
    block = plant.join("a", client=library)
    with pytest.raises(vicinal.UserError, match="user 'a'") as caught:
        await wait_in(block)
    assert secret not in "".join(traceback.format_exception(caught.value)) + caplog.text + repr(block)


@pytest.mark.extended("restarts the broker")
async def test_a_login_that_is_withdrawn_ends_the_block(nats):
    with pytest.raises(vicinal.UserError, match="user 'a'"):  # noqa: PT012
        async with asyncio.timeout(WAIT), nats.join("a"):
            del nats.broker._grants[0]
            await nats.broker.restart()
            await asyncio.Future()


@pytest.mark.extended("waits for an echo")
async def test_the_login_of_another_node_is_refused(server):
    async with Plant(server, [access.agent_grant("plant", "b", ["a"], ["a"], one_way=True)]) as plant:
        with pytest.raises(vicinal.UserError, match="user 'agent-b' may not"):
            async with plant.join("a", user="agent-b"):
                pytest.fail("b is a")


@pytest.mark.extended(but=["nats-builtin"])
async def test_tls_to_a_plain_broker_is_an_error_whose_advice_works(plant, library):
    url = plant.url("a").replace("mqtt://", "mqtts://")
    place = {"network": "plant", "id": "a", "neighbours": [], "client": library}
    with pytest.raises(vicinal.UserError, match=r"does not speak TLS.*mqtt://"):
        async with vicinal.connect(url, **place):
            pytest.fail("the block runs")
    async with vicinal.connect(url.replace("mqtts://", "mqtt://"), **place) as node:
        await exchange(node, node, "plain")


@pytest.mark.extended("starts a broker with TLS")
async def test_a_plain_url_for_a_broker_with_tls_is_an_error(library, tmp_path):
    identity, _ = LoginFolder(tmp_path).keep_certificates(["127.0.0.1"])
    grants = [access.Grant("a", access.new_password(), ("#",), ("#",))]
    async with EmbeddedBroker(grants, "nats", choose_free_port(), identity=identity) as broker:
        url = f"mqtt://127.0.0.1:{broker.address.port}"
        with pytest.raises(vicinal.UserError, match="speaks only TLS; expected mqtts://"):
            async with vicinal.connect(url, network="plant", id="a", neighbours=[], client=library):
                pytest.fail("the block runs")


@pytest.mark.parametrize("scheme", ["mqtt", "mqtts"])
async def test_a_proxy_that_hangs_up_is_an_outage_and_its_probes_carry_no_password(scheme, caplog):
    async def hang_up(reader, writer):
        received.append(await reader.read(1 << 16))
        writer.close()

    received = []
    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as proxy:
        url = f"{scheme}://a:secret@127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        async with vicinal.connect(url, network="plant", id="a", neighbours=[]):
            assert "messages are lost meanwhile" in caplog.text
            assert any(b"MQTT" in data for data in received)
            assert sum(b"secret" in data for data in received) == (scheme == "mqtt")  # the login itself


@pytest.fixture
async def certified(server, programs):
    """Return the URL of a Mosquitto that asks for client certificates, and write good and foreign ones."""
    folder, port = programs.folder, choose_free_port()
    authority = CertificateAuthority("plant", 1)
    (folder / "ca.pem").write_bytes(authority.certificate)
    for name, issued in {
        "broker": authority.issue_server_certificate(["127.0.0.1"]),
        "a": authority.issue_client_certificate("a"),
        "foreign": CertificateAuthority("foreign", 1).issue_client_certificate("a"),
    }.items():
        (folder / f"{name}.pem").write_bytes(issued.certificate)
        (folder / f"{name}.key").write_bytes(issued.key)
    (folder / "tls.conf").write_text(
        f"listener {port} 127.0.0.1\ncafile ca.pem\ncertfile broker.pem\nkeyfile broker.key\n"
        "require_certificate true\nuse_identity_as_username true\nuser root\n"
    )
    await (await programs.start(find_server(server), "-c", "tls.conf")).expect("running")
    with contextlib.chdir(folder):
        yield f"mqtts://127.0.0.1:{port}"


@on_mosquitto
@pytest.mark.extended("starts a broker with TLS")
async def test_a_client_certificate_admits_a_node(certified, library, caplog):
    files = {"ca": "ca.pem", "cert": "a.pem", "key": "a.key", "client": library}
    async with (
        vicinal.connect(certified, network="plant", id="a", neighbours=["b"], **files) as a,
        vicinal.connect(certified, network="plant", id="b", neighbours=["a"], **files) as b,
    ):
        await exchange(a, b, "encrypted")
    assert caplog.messages == []


@on_mosquitto
@pytest.mark.extended("starts a broker with TLS")
@pytest.mark.parametrize(
    ("files", "text"),
    [
        ({"ca": "ca.pem"}, "client certificate"),
        ({"ca": "ca.pem", "cert": "foreign.pem", "key": "foreign.key"}, "client certificate"),
        ({"ca": "ca.pem", "cert": "a.pem", "key": "foreign.key"}, "is not the private key"),
        ({"ca": "absent.pem"}, "absent.pem"),
        ({"cert": "a.pem", "key": "a.key"}, "name its authority with ca"),
    ],
    ids=["none", "foreign", "wrong-key", "no-file", "no-ca"],
)
async def test_a_refused_certificate_is_an_error_on_entering(certified, library, files, text):
    with pytest.raises(vicinal.UserError, match=text):
        async with vicinal.connect(
            certified, network="plant", id="a", neighbours=[], client=library, **files
        ):
            pytest.fail("the block runs")
