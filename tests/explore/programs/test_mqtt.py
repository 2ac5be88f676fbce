"""Whole programs with real client libraries, beside ``mqtt_broker``."""

import asyncio
import contextlib
import ssl
import time

import aiomqtt
import gmqtt
import paho.mqtt.client as mqtt
import pytest

from tests.explore.programs.running import crash, fail, simulate
from vicinal import Failure, Simulation, explore
from vicinal.agents import mqtt_broker, run_program

COMMAND = {"publish": [(18, "lamp/set", "ON")]}


def paho_lamp(*, resubscribes=True, threaded=True, host="broker", tls=None):
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
    client.on_message = lambda client, _, message: client.publish("lamp", message.payload, retain=True)
    client.reconnect_delay_set(1, 1)
    if tls:
        client.tls_set_context(tls)
    client.connect(host, keepalive=2)
    if resubscribes:
        client.on_connect = lambda *_: client.subscribe("lamp/set")
    else:
        client.subscribe("lamp/set")
    if threaded:
        client.loop_start()
        time.sleep(1000)
    client.loop_forever()


async def aiomqtt_lamp(tls=None):
    while True:
        with contextlib.suppress(aiomqtt.MqttError):
            async with aiomqtt.Client("broker", keepalive=2, timeout=2, tls_context=tls) as client:
                await client.subscribe("lamp/set")
                async for message in client.messages:
                    await client.publish("lamp", message.payload, retain=True)
        await asyncio.sleep(1)


async def gmqtt_lamp(tls=None):
    client = gmqtt.Client("lamp")
    client.on_connect = lambda *_: client.subscribe("lamp/set")
    client.on_message = lambda _, topic, payload, *more: client.publish("lamp", payload, retain=True)
    await client.connect("broker", ssl=tls or False)
    await asyncio.Event().wait()


def obeys(net):
    return net.states["broker"]["retained"].get("lamp") == "ON"


def search(program, steps):
    async def agent(node):
        if node.id == "broker":
            await mqtt_broker(node, show=True, **COMMAND)
        await run_program(program, restart=1)

    options = {"intercept": True, "duration": 20, "eventually": [obeys], "shrink": False}
    return explore({"broker": ["app"]}, agent, steps=steps, **options)


@pytest.mark.parametrize("lamp", [paho_lamp, aiomqtt_lamp, gmqtt_lamp])
def test_a_program_with_tls_works_again_after_a_crash(lamp):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    options = {"broker": COMMAND, "duration": 20, "faults": crash(3), "audit": False}
    assert obeys(simulate(lambda: lamp(tls=tls), **options).run())


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
def test_a_broker_on_this_machine_leaves_a_program_its_own_ports(host):
    final = simulate(
        lambda: paho_lamp(host=host), host=host, broker={"publish": [(1, "lamp/set", "ON")]}
    ).run()
    assert final.states[host]["retained"] == {"lamp": "ON"}


def test_a_broker_with_another_name_than_localhost_is_pointed_out(caplog):
    assert fail(lambda: paho_lamp(host="localhost")).check == "ConnectionRefusedError"
    assert "is its own machine and has no broker" in caplog.text


def test_a_failure_says_where_the_threads_of_a_deaf_program_wait():
    options = {"broker": COMMAND, "duration": 20, "faults": crash(3, "broker"), "eventually": [obeys]}
    failure = fail(lambda: paho_lamp(resubscribes=False), audit=False, **options)
    assert f"thread MainThread waits ({__file__}" in str(failure)


@pytest.mark.extended("a search takes a second")
@pytest.mark.parametrize("threaded", [False, True])
def test_a_search_finds_a_lost_subscription(threaded):
    with pytest.raises(Failure, match=r"(?s)obeys.*thread MainThread waits \(.*test_mqtt.py"):
        search(lambda: paho_lamp(resubscribes=False, threaded=threaded), 5000)


@pytest.mark.extended("a search takes seconds")
@pytest.mark.parametrize("lamp", [paho_lamp, aiomqtt_lamp])
def test_a_correct_program_passes_a_search(lamp):
    assert search(lamp, 5000).runs >= 10


@pytest.mark.parametrize("is_program", [False, True])
def test_only_outside_a_program_does_a_failed_connect_arrive_and_the_failure_says_so(is_program):
    async def give_up():
        await asyncio.sleep(1)
        with contextlib.suppress(aiomqtt.MqttError):
            async with aiomqtt.Client("broker", keepalive=2, will=aiomqtt.Will("device", "offline")):
                pass
        await asyncio.Event().wait()

    async def agent(node):
        if node.id == "broker":
            await mqtt_broker(node, show=True)
        await (run_program(give_up) if is_program else give_up())

    cut = {"event": [{"kind": "partition", "at": 0.5, "groups": [["app"]], "lasts": 15}]}
    no_will = [lambda net: not net.states["broker"]["last"]]
    simulation = Simulation(
        {"broker": ["app"]}, agent, intercept=True, duration=30, faults=cut, eventually=no_will
    )
    with (
        contextlib.nullcontext() if is_program else pytest.raises(Failure, match="This run may be impossible")
    ):
        simulation.run()
