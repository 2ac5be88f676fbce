"""Search two correct programs with ``run_program``: ``python -m benchmarks.whole_programs``.

Any failure would be one that cannot happen. Both programs obey commands and report a heartbeat.
"""

import argparse
import asyncio
import contextlib
import datetime
import logging
import queue
import threading
import time
from typing import TYPE_CHECKING

import aiomqtt
import paho.mqtt.client as mqtt
from paho.mqtt.enums import CallbackAPIVersion

from vicinal import explore
from vicinal.agents import mqtt_broker, run_program

if TYPE_CHECKING:
    from vicinal.agents import Node, Snapshot

KEEP_ALIVE = 3
DURATION = 30


def run_with_paho() -> None:
    """Use paho's thread, a worker with a queue, and a main thread that sleeps."""
    commands = queue.Queue[bytes]()
    client = mqtt.Client(CallbackAPIVersion.VERSION2, client_id="lamp")

    def announce(*_: object) -> None:
        client.subscribe("lamp/set", qos=1)
        client.publish("status", "online", qos=1, retain=True)

    def work() -> None:
        while True:
            client.publish("lamp", commands.get(), qos=1, retain=True)

    client.on_connect = announce
    client.on_message = lambda _, __, message: commands.put(message.payload)
    client.will_set("status", "offline", qos=1, retain=True)
    client.reconnect_delay_set(1, 2)
    client.connect("broker", keepalive=KEEP_ALIVE)
    client.loop_start()
    threading.Thread(target=work, daemon=True).start()
    while True:
        time.sleep(10)
        client.publish("heartbeat", datetime.datetime.now(datetime.UTC).isoformat())


def run_with_aiomqtt() -> None:
    """Use an event loop of the program's own."""

    async def serve() -> None:
        will = aiomqtt.Will("status", "offline", qos=1, retain=True)
        async with aiomqtt.Client(
            "broker", identifier="lamp", keepalive=KEEP_ALIVE, timeout=3, will=will
        ) as client:
            await client.subscribe("lamp/set", qos=1)
            await client.publish("status", "online", qos=1, retain=True)
            async for message in client.messages:
                await client.publish("heartbeat", datetime.datetime.now(datetime.UTC).isoformat())
                await client.publish("lamp", message.payload, qos=1, retain=True)

    async def main() -> None:
        while True:
            with contextlib.suppress(aiomqtt.MqttError):
                await serve()
            await asyncio.sleep(1)

    asyncio.run(main())


PROGRAMS = {"paho": run_with_paho, "aiomqtt": run_with_aiomqtt}


async def agent(node: Node) -> None:
    """Run the broker, or the program that the rules name."""
    if node.id == "broker":
        await mqtt_broker(node, show=True, publish=[(DURATION - 1, "lamp/set", "ON")])
    await run_program(PROGRAMS[node.rules["program"]], restart=1)


def obeys_and_is_online(net: Snapshot) -> bool:
    """Return whether the broker retains the right state."""
    return bool(net.states["broker"]["retained"] == {"lamp": "ON", "status": "online"})


def main() -> None:
    """Print a line for each search."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--steps", type=int, default=80_000)
    parser.add_argument("--thorough", action="store_true", help="turn on hold, stall and short_reads")
    arguments = parser.parse_args()
    logging.getLogger("mqtt").setLevel(logging.CRITICAL)  # aiomqtt logs each broken connection
    for name in PROGRAMS:
        began = time.process_time()
        tried = explore(
            {"broker": ["lamp"]},
            agent,
            rules={"program": name},
            intercept=True,
            duration=DURATION,
            eventually=[obeys_and_is_online],
            steps=arguments.steps,
            hold=arguments.thorough,
            stall=arguments.thorough,
            short_reads=arguments.thorough,
            progress=False,
        )
        print(
            f"{name}: {time.process_time() - began:.1f} CPU s, no failure in {tried.runs:,} runs", flush=True
        )


if __name__ == "__main__":
    main()
