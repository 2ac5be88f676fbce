"""Nodes are upgraded one by one, so each reads the messages and the stores of all earlier ones."""

import asyncio
import datetime
import json
from dataclasses import dataclass

import numpy as np
import pytest

import vicinal
from tests.deploy.connect.plant import Plant, until
from tests.released.stored import HERE, copy_stored
from vicinal._deploy.connect.watching import describe_message
from vicinal.agents import live_average

pytestmark = [pytest.mark.broker, pytest.mark.extended("each start of a node waits for objections")]
BOILER = "Kessel süd"
PUBLISHED = [
    (topic, bytes.fromhex(payload))
    for topic, payload in json.loads((HERE / "connect-1/messages.json").read_text("utf-8"))
]
CLAIM_OF_BOILER = PUBLISHED[0]
SENT_BY_BOILER = [(topic, payload) for topic, payload in PUBLISHED[2:] if not topic.startswith("plant/b/")]


@dataclass
class Valve:
    name: str
    opening: float


@pytest.fixture
async def plant():
    async with Plant("nats") as plant:
        yield plant


async def test_a_node_reads_the_stored_messages(plant):
    async with plant.join("b", [BOILER]) as node, plant.open_client() as client:
        for topic, payload in SENT_BY_BOILER[:4]:
            client.publish(topic, payload)
        broadcast, valve, array, call = [await node.receive() for _ in range(4)]
    assert broadcast == (BOILER, {"day": datetime.date(2027, 1, 9), "levels": [1, (2.5, None)]})
    assert valve.body == Valve("inlet", 0.25)
    assert (array.body.dtype, array.body.tolist()) == (np.int16, [[1, 2]])
    assert call.body == "ping"


async def test_a_reply_to_the_stored_call_is_what_the_earlier_node_got(plant):
    heard = asyncio.Queue()
    stored_topic, stored_reply = PUBLISHED[6]
    async with (
        plant.join("b", [BOILER]) as node,
        plant.open_client(lambda *both: heard.put_nowait(both)) as client,
    ):
        await client.subscribe([stored_topic])
        client.publish(*SENT_BY_BOILER[3])
        node.reply(await node.receive(), "pong")
        _, reply = await heard.get()
    assert describe_message(stored_topic, reply) == describe_message(stored_topic, stored_reply)
    assert reply.partition(b"async")[2] == stored_reply.partition(b"async")[2]  # after the random incarnation


async def test_the_average_ignores_the_stored_offer_of_admm_with_a_warning(plant, caplog):
    async with (
        plant.join("b", [BOILER], private=5, rules={"period": 0.01, "patience": 600}) as node,
        plant.open_client() as client,
    ):
        averaging = asyncio.create_task(live_average(node))
        client.publish(*SENT_BY_BOILER[-1])
        await until(lambda: "same version of vicinal" in caplog.text)
        assert not averaging.done()
        assert node.state["estimate"] == 5
        averaging.cancel()


async def test_a_node_at_work_objects_to_the_stored_claim_in_the_same_form(plant):
    heard = asyncio.Queue()
    topic, claim = CLAIM_OF_BOILER
    async with plant.join(BOILER, user="a"), plant.open_client(lambda _, x: heard.put_nowait(x)) as client:
        await client.subscribe([topic])
        client.publish(topic, claim)
        _, objection = await heard.get(), await heard.get()
    assert (claim[:3], objection[:3]) == (b"\x93\xc3\xcf", b"\x93\xc2\xcf")  # a newcomer, and one that is not


async def test_a_node_goes_on_from_the_stored_folder(plant, tmp_path):
    store = copy_stored("connect-1/state", tmp_path)
    async with vicinal.connect(
        plant.url("a"), network="plant", id=BOILER, neighbours=[], store=store
    ) as node:
        assert node.store.pop("weights").tolist() == [0.1, 0.2]
        assert dict(node.store) == {"term": 3, (1, 2): [Valve("inlet", 0.25)]}
