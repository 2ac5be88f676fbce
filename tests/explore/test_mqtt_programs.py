"""Unmodified MQTT clients beside ``mqtt_broker``, and the reports about them."""

import asyncio
import contextlib

import aiomqtt
import gmqtt
import pytest

from benchmarks import mqtt_programs
from benchmarks.mqtt_programs import MISTAKES, PROGRAMS, explore_program
from tests.docs.blocks import DOCS, blocks
from vicinal import Failure, Simulation, explore
from vicinal._explore.mqtt import narration
from vicinal.agents import mqtt_broker


def simulate(program, *, host="broker", port=1883, duration=30, **options):
    async def agent(node):
        return await (program() if node.id == "client" else mqtt_broker(node, port))

    return Simulation({host: ["client"]}, agent, intercept=True, duration=duration, **options)


def fail(program, **options):
    with pytest.raises(Failure) as caught:
        simulate(program, eventually=[lambda net: False], **options).run()
    return caught.value


@pytest.mark.extended(but=["2-4"])
@pytest.mark.parametrize("level", [4, 5])
@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_long_message_comes_back_to_aiomqtt(level, qos):
    async def program():
        protocol = aiomqtt.ProtocolVersion(level)
        async with aiomqtt.Client(
            "mqtt.example.org", protocol=protocol, username="a", password="b"
        ) as client:
            await client.subscribe("a/+", qos=2)
            await client.publish("a/b", "x" * 20_000, qos=qos)
            message = await anext(client.messages)
            await client.unsubscribe("a/+")
            return f"{len(message.payload)} at {message.qos}"

    assert simulate(program, host="mqtt.example.org").run().results["client"] == f"20000 at {qos}"


@pytest.mark.extended(but=["5"])
@pytest.mark.parametrize("level", [4, 5])
def test_messages_come_back_to_gmqtt_with_their_properties(level, caplog):
    async def program():
        received = []
        will = gmqtt.Message("will", "gone", will_delay_interval=10, message_expiry_interval=5)
        client = gmqtt.Client("a", will_message=will, receive_maximum=10, user_property=("k", "v"))
        client.set_auth_credentials("token", None)
        client.on_message = lambda _, topic, payload, qos, more: received.append([qos, sorted(more)])
        await client.connect("127.0.0.1", version=level)
        client.subscribe("a/#", qos=2, subscription_identifier=3)
        for qos in range(3):
            client.publish("a/b", "x", qos=qos, content_type="text", message_expiry_interval=5)
        await asyncio.sleep(1)
        await client.disconnect()
        return received

    properties = ["content_type", "message_expiry_interval", "subscription_identifier"] if level == 5 else []
    expected = [[qos, sorted([*properties, "dup", "retain"])] for qos in range(3)]
    assert simulate(program, host="127.0.0.1").run().results["client"] == expected
    assert "mqtt_broker" not in caplog.text


def test_a_reused_client_does_not_stop_the_clock():
    async def program():
        client = aiomqtt.Client("broker", keepalive=2, timeout=2)
        with contextlib.suppress(aiomqtt.MqttError):
            async with client:
                await asyncio.sleep(2.5)
                await client.publish("t", "repeated by paho", qos=1)
        async with client:
            await client.publish("t", "new", qos=1)
            await asyncio.sleep(1)
        return "done"

    crash = {"event": [{"kind": "crash", "at": 2, "agents": ["broker"], "down": 0.1}]}
    assert simulate(program, faults=crash).run().results["client"] == "done"


def test_a_reused_client_recovers_from_a_partition_that_outlasts_its_timeouts():
    async def program():
        client = aiomqtt.Client("broker", identifier="a")
        while True:
            with contextlib.suppress(aiomqtt.MqttError):
                async with client:
                    await client.subscribe("t", qos=1)
                    if asyncio.get_running_loop().time() > 1:
                        return "subscribed again"
                    await anext(client.messages)
            await asyncio.sleep(1)

    # The client gives up on its SUBSCRIBE after 10 s, and must then be able to write DISCONNECT.
    events = [
        {"kind": "crash", "at": 1, "agents": ["broker"], "down": 0.1},
        {"kind": "partition", "at": 1.5, "groups": [["client"]], "lasts": 30},
    ]
    assert simulate(program, faults={"event": events}, duration=60).run().results == {
        "client": "subscribed again"
    }


async def talk(level=4, port=1883, messages=1):
    will = aiomqtt.Will("status", "off", retain=True)
    protocol = aiomqtt.ProtocolVersion(level)
    async with aiomqtt.Client(
        "broker", port, identifier="a", will=will, keepalive=2, protocol=protocol
    ) as client:
        await client.subscribe("door/+", qos=1)
        for number in range(messages):
            await client.publish("door/1", f"open {number}", retain=True)
        await client.publish("photo", b"\xff" * 2000)
        await asyncio.Event().wait()


@pytest.mark.parametrize(("level", "port"), [(4, 1883), (5, 1884)])
def test_a_diagram_names_packets_and_topics_on_any_port(level, port):
    diagram = fail(lambda: talk(level, port), port=port, duration=3).diagram
    for text in (
        "CONNECT 'a' (clean session, retained will 'status', keep-alive 2 s) on connection 1",
        "CONNACK (new session)",
        "SUBSCRIBE 'door/+' (QoS 1)",
        "PUBLISH 'door/1' 'open 0' (QoS 0, retain)",
        "1,448 bytes of a longer packet",
        "PUBLISH 'photo' 2,000 bytes (QoS 0)",
        "PINGREQ",
    ):
        assert text in diagram


@pytest.mark.extended("takes over a quarter of a second")
def test_a_diagram_omits_pings_first_and_the_start_of_a_session_last():
    # Without its pings, the first run has exactly as many different events as a diagram has rows.
    full = fail(lambda: talk(messages=16), duration=9).diagram
    assert "pings and their answers" in full
    assert "PING" not in full
    assert "earlier events" not in full
    crowded = fail(lambda: talk(messages=50), duration=9).diagram
    assert "earlier events" in crowded
    assert "SUBSCRIBE 'door/+'" in crowded


def test_the_digest_does_not_depend_on_the_wording(monkeypatch):
    named = fail(talk, duration=3)
    monkeypatch.setattr(narration.Narrator, "follow", lambda *args: None)
    plain = fail(talk, duration=3)
    assert "PUBLISH" not in plain.diagram
    assert plain.digest == named.digest


@pytest.mark.parametrize(
    ("cut_at", "duration", "is_advised"), [(1, 181, True), (1, 183, False), (None, 9, False)]
)
def test_a_keep_alive_that_is_too_long_for_the_quiet_period_is_named(cut_at, duration, is_advised):
    async def program():
        client = gmqtt.Client("a")
        await client.connect("broker", keepalive=60)
        await asyncio.Event().wait()

    # Three keep-alives must follow the end of the cut, at 2 s.
    faults = cut_at and {
        "event": [{"kind": "cut", "at": cut_at, "links": [["broker", "client"]], "lasts": 1}]
    }
    text = str(fail(program, faults=faults, duration=duration))
    assert ("keep-alive of agent client is 60 s" in text) == is_advised
    assert ("set duration=360" in text) == is_advised


@pytest.mark.extended("a search takes seconds")
@pytest.mark.parametrize("mistake", MISTAKES)
def test_a_search_finds_a_classic_mistake(mistake):
    with pytest.raises(Failure) as caught:
        explore_program(MISTAKES[mistake], mistake, steps=50_000, shrink=False)
    assert caught.value.check.startswith("_")  # a condition, and no exception


@pytest.mark.extended("a search takes seconds")
@pytest.mark.parametrize("program", PROGRAMS)
def test_a_correct_program_passes_a_short_search_with_all_faults(program):
    assert explore_program(program, steps=5000, hold=True, stall=True, short_reads=True).runs >= 10


def read_from_guide(name):
    names = {}
    exec(next(block.text for block in blocks(DOCS / "guides/mqtt-programs.md") if name in block.text), names)
    return names[name]


@pytest.mark.extended("a search takes seconds")
@pytest.mark.parametrize("mistake", ["no will", "will not retained", None])
def test_the_guides_final_crashes_show_mistakes_with_wills(mistake):
    stay_dead = read_from_guide("stay_dead_after_a_crash")
    dead_is_offline = read_from_guide("dead_is_offline")
    device = "d1"

    async def agent(node):
        if node.id == device:
            await stay_dead(node)
        await (mqtt_broker(node, show=True) if node.id == "broker" else mqtt_programs.agent(node))

    options = {"intercept": True, "duration": 30, "steps": 3000, "shrink": False}
    graph = {"broker": [device]}
    with pytest.raises(Failure, match="dead_is_offline") if mistake else contextlib.nullcontext():
        explore(graph, agent, rules={"mistake": mistake}, eventually=[dead_is_offline], **options)
