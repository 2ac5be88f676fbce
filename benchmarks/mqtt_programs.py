"""Explore six MQTT programs, with and without classic mistakes. A language model wrote them.

``python -m benchmarks.mqtt_programs mistakes`` searches each mistake, and ``correct`` each correct version.
"""

import argparse
import asyncio
import contextlib
import logging
import time
from typing import TYPE_CHECKING, Any

import aiomqtt
import gmqtt

from vicinal import Failure, explore
from vicinal.agents import mqtt_broker

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from vicinal.agents import Exploration, Node, Snapshot

DEVICES = ["d1", "d2", "d3"]
JOBS = 3


def create_client(node: Node, **options: Any) -> aiomqtt.Client:
    """Return a client that notices a dead connection within seconds."""
    return aiomqtt.Client("broker", identifier=node.id, keepalive=2, timeout=2, **options)


async def stay_connected(client: aiomqtt.Client, use: Callable[[], Awaitable[None]]) -> None:
    """Call ``use`` on each new connection, until it returns."""
    while True:
        with contextlib.suppress(aiomqtt.MqttError):
            async with client:
                return await use()
        await asyncio.sleep(1)


def makes(node: Node, mistake: str) -> bool:
    """Return whether the run plants this mistake."""
    return bool(node.rules["mistake"] == mistake)


# A display shows a sensor's readings.


async def _sensor(node: Node) -> None:
    async def use() -> None:
        while True:
            await client.publish("temperature", "21", qos=1)
            await asyncio.sleep(1)

    await stay_connected(client := create_client(node), use)


async def _display(node: Node) -> None:
    async def use() -> None:
        if not (makes(node, "subscribes once") and node.state.get("has_subscribed")):
            await client.subscribe("temperature")
            node.state["has_subscribed"] = True
        async for _ in client.messages:
            node.state["shown"] = node.time()

    await stay_connected(client := create_client(node), use)


def _is_current(net: Snapshot) -> bool:
    return bool(net.states["display"].get("shown", 0) > net.now - 3)


# A switch turns on a lamp.


async def _switch(node: Node) -> None:
    async def use() -> None:
        await asyncio.sleep(1)
        await client.publish("lamp/set", "on", qos=0 if makes(node, "QoS 0 command") else 1, retain=True)

    await stay_connected(client := create_client(node), use)


async def _lamp(node: Node) -> None:
    async def use() -> None:
        await client.subscribe("lamp/set", qos=1)
        async for message in client.messages:
            node.state["is_on"] = message.payload == b"on"

    await stay_connected(client := create_client(node), use)


def _is_lit(net: Snapshot) -> bool:
    return bool(net.states["lamp"].get("is_on"))


# A ledger books the payments of a till.


async def _send_jobs(node: Node, client: aiomqtt.Client) -> None:
    for job in range(node.store.get("sent", 0), JOBS):
        await asyncio.sleep(1)
        await client.publish("jobs", str(job), qos=1)
        node.store["sent"] = job + 1


async def _till(node: Node) -> None:
    client = create_client(node, clean_session=False)
    await stay_connected(client, lambda: _send_jobs(node, client))


async def _ledger(node: Node) -> None:
    async def use() -> None:
        await client.subscribe("jobs", qos=1)
        async for message in client.messages:
            booked = node.store.get("booked", ())
            if makes(node, "books twice") or int(message.payload) not in booked:
                node.store["booked"] = node.state["booked"] = (*booked, int(message.payload))

    await stay_connected(client := create_client(node, clean_session=False), use)


def _is_booked_once(net: Snapshot) -> bool:
    booked = net.states.get("ledger", {}).get("booked", ())
    return len(booked) == len(set(booked))


# A monitor knows which devices are alive.


async def _device(node: Node) -> None:
    async def use() -> None:
        try:
            await client.publish(topic, "online", qos=1, retain=not makes(node, "status not retained"))
        except aiomqtt.MqttCodeError:  # the connection is gone
            raise
        except aiomqtt.MqttError:  # a timeout; leaving now would send DISCONNECT, which discards the will
            pass
        async for _ in client.messages:
            pass

    topic = f"status/{node.id}"
    will = aiomqtt.Will(topic, "offline", qos=1, retain=not makes(node, "will not retained"))
    await stay_connected(client := create_client(node, will=None if makes(node, "no will") else will), use)


async def _monitor(node: Node) -> None:
    async def use() -> None:
        await client.subscribe("status/+", qos=1)
        async for message in client.messages:
            node.state[message.topic.value.removeprefix("status/")] = message.payload == b"online"

    await stay_connected(client := create_client(node), use)


def _knows_who_lives(net: Snapshot) -> bool:
    return all(net.states["monitor"].get(name, False) == (name in net.states) for name in DEVICES)


# A worker does the jobs of a producer, which waits until it has subscribed.


async def _producer(node: Node) -> None:
    # Each connection gets a new client, since one whose disconnection has timed out stays locked.
    while True:
        with contextlib.suppress(aiomqtt.MqttError):
            async with create_client(node) as client:
                await client.subscribe("ready", qos=1)
                await anext(client.messages)
                return await _send_jobs(node, client)
        await asyncio.sleep(1)


async def _worker(node: Node) -> None:
    async def use() -> None:
        await client.subscribe("jobs", qos=1)
        await client.publish("ready", "yes", qos=1, retain=True)
        async for message in client.messages:
            node.state[f"job {int(message.payload)}"] = True

    await stay_connected(client := create_client(node, clean_session=makes(node, "clean session")), use)


async def _gmqtt_worker(node: Node) -> None:
    def on_message(client: object, topic: str, payload: bytes, *details: object) -> None:
        node.state[f"job {int(payload)}"] = True

    seconds = 1 if makes(node, "short session") else 3600
    client = gmqtt.Client(node.id, clean_session=False, session_expiry_interval=seconds)
    client.reconnect_delay = 1
    client.on_connect = lambda *details: client.subscribe("jobs", qos=1)
    client.on_subscribe = lambda *details: client.publish("ready", "yes", qos=1, retain=True)
    client.on_message = on_message
    while True:
        with contextlib.suppress(OSError):  # gmqtt retries by itself only after its first connection
            await client.connect("broker", keepalive=2)
            await asyncio.Event().wait()
        await asyncio.sleep(1)


def _has_done_all_jobs(net: Snapshot) -> bool:
    return sum(map(len, net.states.values())) == JOBS


ROLES = {
    "broker": mqtt_broker,
    "sensor": _sensor,
    "display": _display,
    "switch": _switch,
    "lamp": _lamp,
    "till": _till,
    "ledger": _ledger,
    "monitor": _monitor,
    "producer": _producer,
    "worker": _worker,
    "gmqtt_worker": _gmqtt_worker,
    **dict.fromkeys(DEVICES, _device),
}
# Both clients acknowledge a message before the program has it, so a crash of the worker could lose a job.
_JOB_OPTIONS = {"eventually": [_has_done_all_jobs], "without": ["crash"]}
# A program -> the broker's neighbours, and the options of its search
PROGRAMS: dict[str, tuple[list[str], dict[str, Any]]] = {
    "display": (["sensor", "display"], {"eventually": [_is_current]}),
    "lamp": (["switch", "lamp"], {"eventually": [_is_lit]}),
    "ledger": (["till", "ledger"], {"always": [_is_booked_once]}),
    "monitor": (["monitor", *DEVICES], {"eventually": [_knows_who_lives], "minority": DEVICES}),
    "worker": (["producer", "worker"], _JOB_OPTIONS),
    "gmqtt worker": (["producer", "gmqtt_worker"], _JOB_OPTIONS),
}
# A mistake -> the program that can make it
MISTAKES = {
    "subscribes once": "display",
    "QoS 0 command": "lamp",
    "books twice": "ledger",
    "no will": "monitor",
    "will not retained": "monitor",
    "status not retained": "monitor",
    "clean session": "worker",
    "short session": "gmqtt worker",
}


async def agent(node: Node) -> None:
    """Run the role that the agent's id names."""
    await ROLES[node.id](node)


def explore_program(program: str, mistake: str | None = None, **options: Any) -> Exploration:
    """Search a program, or raise ``Failure``."""
    clients, checks = PROGRAMS[program]
    rules = {"mistake": mistake}
    options = {"hold": False, "stall": False, "short_reads": False, **options}
    return explore({"broker": clients}, agent, intercept=True, duration=30, rules=rules, **checks, **options)


def main() -> None:
    """Print a line for each search."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("part", choices=["mistakes", "correct"])
    parser.add_argument("--steps", type=int, default=100_000)
    parser.add_argument("--thorough", action="store_true", help="turn on hold, stall and short_reads")
    arguments = parser.parse_args()
    logging.disable(logging.ERROR)  # the clients log each broken connection
    options = dict.fromkeys(("hold", "stall", "short_reads"), arguments.thorough)
    searches: list[tuple[str, str | None]] = [(program, None) for program in PROGRAMS]
    if arguments.part == "mistakes":
        searches = [(program, mistake) for mistake, program in MISTAKES.items()]
    for program, mistake in searches:
        began = time.process_time()
        try:
            tried = explore_program(program, mistake, steps=arguments.steps, progress=False, **options)
            outcome = f"no failure in {tried.runs:,} runs"
        except Failure as failure:
            outcome = f"fails {failure.check} with seed={failure.seed}, faults={failure.faults}"
        print(f"{mistake or program}: {time.process_time() - began:.1f} CPU s, {outcome}", flush=True)


if __name__ == "__main__":
    main()
