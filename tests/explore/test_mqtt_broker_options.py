"""``show`` and ``publish`` of ``mqtt_broker``, and what it says about doubtful clients."""

import asyncio

import aiomqtt
import pytest

import vicinal
from vicinal import Failure, Simulation
from vicinal.agents import mqtt_broker


def simulate(client, faults=None, eventually=(), **options):
    async def agent(node):
        return await (mqtt_broker(node, **options) if node.id == "broker" else client())

    graph = {"broker": ["client"]}
    return Simulation(graph, agent, intercept=True, duration=10, faults=faults, eventually=eventually).run()


def crash(at, down):
    return {"event": [{"kind": "crash", "at": at, "agents": ["broker"], "down": down}]}


@pytest.mark.parametrize("persistent", [True, False])
def test_show_has_the_last_and_the_retained_payloads_after_a_crash(persistent):
    async def client():
        async with aiomqtt.Client("broker") as mqtt:
            for topic, payload, retain in [
                ("a", "1", True),
                ("a", b"\xff", False),
                ("b", "1", True),
                ("b", "", True),
            ]:
                await mqtt.publish(topic, payload, qos=1, retain=retain)

    state = simulate(client, crash(5, 1), show=True, persistent=persistent).states["broker"]
    assert state == {"last": {"a": r"\xff", "b": ""}, "retained": {"a": "1"} if persistent else {}}


def test_publish_sends_each_message_once_even_if_the_broker_is_down_at_its_time():
    async def client():
        payloads = []
        for end in (2, 9):
            async with aiomqtt.Client("broker", identifier="a", clean_session=False) as mqtt:
                await mqtt.subscribe("t", qos=1)
                await asyncio.sleep(end - asyncio.get_running_loop().time())
                payloads += [(await anext(mqtt.messages)).payload.decode() for _ in range(len(mqtt.messages))]
            await asyncio.sleep(4 if end == 2 else 0)
        return payloads

    publish = [(7, "t", "third"), (1, "t", b"first"), (4, "t", "second")]
    assert simulate(client, crash(3, 2), publish=publish).results["client"] == ["first", "second", "third"]


@pytest.mark.parametrize(
    "publish",
    [
        (1, "t", "x"),
        [(-1, "t", "x")],
        [(1, "t", 5)],
        [(1, "t/#", "x")],
        [(1, "t\0", "x")],
        [(1, "\ud800", "x")],
        [(1, "t", "\ud800")],
        [(1, "é" * 32_768, "x")],
        [(1, "t", "x" * 100)],
    ],
)
def test_a_wrong_entry_of_publish_is_named(publish, monkeypatch):
    if publish[0] == (1, "t", "x" * 100):  # the real limit is 256 MiB
        monkeypatch.setattr("vicinal._explore.interception.mqtt_server.MAX_BODY_BYTES", 100)
    with pytest.raises(Failure, match="publish: got"):
        simulate(lambda: asyncio.sleep(1), publish=publish)


async def publish_at(node):
    await mqtt_broker(node, publish=[(node.rules["at"], "valve/set", "OPEN")])


@pytest.mark.parametrize(("time", "is_late"), [(9.9, False), (10, True), (60, True)])
def test_a_message_after_the_end_gives_a_notice_that_fails_a_strict_run(time, is_late):
    overrides = {"notices.strict": True, "notices.ignore": ["not-checked"], "mechanism.intercept": True}
    result = vicinal.run(
        [("a", "b")], publish_at, duration=10, rules={"at": time}, overrides=overrides, virtual=True
    )
    assert result.passed is not is_late
    assert ["never sends the message to 'valve/set'" in text for text in result.notices] == [True] * is_late


def test_a_topic_with_a_newline_gives_a_notice(caplog):
    async def client():
        async with aiomqtt.Client("broker") as mqtt:
            await mqtt.publish("kitchen\n", "20", qos=1)

    simulate(client)
    assert r"accepts a topic with '\n', but Mosquitto would close the connection" in caplog.text


def test_an_unknown_protocol_level_is_answered_before_the_connection_closes():
    async def client():
        reader, writer = await asyncio.open_connection("broker", 1883)
        writer.write(b"\x10\x0d\0\4MQTT\6\2\0\0\0\1a")
        answer = await reader.read()
        writer.close()
        return answer.hex()

    assert simulate(client).results["client"] == "20020001"  # CONNACK with the code 1, by MQTT-3.1.2-2


def test_a_diagram_puts_the_wildcard_into_words():
    async def client():
        async with aiomqtt.Client("broker") as mqtt:
            await mqtt.subscribe([("#", 0), ("a/#", 1)])

    with pytest.raises(Failure, match=r"SUBSCRIBE all topics \(QoS 0\), 'a' and below \(QoS 1\)"):
        simulate(client, eventually=[lambda net: False])


def test_mqtt_3_1_is_served_and_named_in_a_diagram():
    async def client():
        async with aiomqtt.Client("broker", identifier="a", protocol=aiomqtt.ProtocolVersion.V31) as mqtt:
            await mqtt.subscribe("t", qos=2)
            await mqtt.publish("t", "x", qos=2)
            return (await anext(mqtt.messages)).payload.decode()

    assert simulate(client).results["client"] == "x"
    with pytest.raises(Failure, match="SUBSCRIBE 't'"):
        simulate(client, eventually=[lambda net: False])


def test_mqtt_3_1_has_no_flag_for_a_session_and_needs_a_client_id():
    async def client():
        answers = []
        for connect in [b"\x0f\0\6MQIsdp\3\0\0\0\0\1a"] * 2 + [b"\x0e\0\6MQIsdp\3\2\0\0\0\0"]:
            reader, writer = await asyncio.open_connection("broker", 1883)
            writer.write(b"\x10" + connect)
            answers.append((await reader.readexactly(4)).hex())
            writer.close()
        return answers

    assert simulate(client).results["client"] == ["20020000", "20020000", "20020002"]  # 2 rejects the id


@pytest.mark.parametrize(
    ("crashes", "resubscribes", "is_clean", "is_noticed"),
    [
        (True, False, False, True),
        (True, True, False, False),
        (True, False, True, False),
        (False, False, False, False),
    ],
)
def test_a_client_that_relies_on_the_brokers_disk_gives_a_notice(
    caplog, crashes, resubscribes, is_clean, is_noticed
):
    async def client():
        async with aiomqtt.Client("broker", identifier="a", clean_session=False) as mqtt:
            await mqtt.subscribe("t")
        await asyncio.sleep(2)
        async with aiomqtt.Client("broker", identifier="a", clean_session=is_clean) as mqtt:
            await mqtt.publish("online", qos=1)
            if resubscribes:
                await mqtt.subscribe("t")
            await asyncio.sleep(6)

    assert "client" in simulate(client, crash(1, 0.5) if crashes else None).results
    assert ("subscriptions of agent client through a crash" in caplog.text) == is_noticed
