"""``live_average`` and ``run_rounds`` work with a neighbour that sends what an earlier version has sent."""

import asyncio
import contextlib
import json
import random
import runpy

import msgpack
import pytest

import vicinal
from tests.deploy.connect.plant import Plant, until
from tests.released.stored import HERE, copy_stored

pytestmark = [pytest.mark.broker, pytest.mark.extended("each start of a node waits for objections")]
PROGRAM = runpy.run_path(str(HERE / "agents-1/inputs/make_samples.py"))
NETWORK = PROGRAM["PLACE"]["network"]
PAIRS = [("a", "b"), ("b", "a")]


def read_body(payload):
    """Return a message's body, with its arrays as bytes."""
    return msgpack.unpackb(payload)[7]


def read_messages(name):
    """Return the sender, topic and payload of each stored message that is no claim."""
    stored = json.loads((HERE / f"agents-1/{name}.json").read_text())
    return [(topic.split("/")[2], topic, bytes.fromhex(x)) for topic, x in stored if "status" not in topic]


@contextlib.asynccontextmanager
async def join(name, **options):
    """Yield a node, a client that publishes for its neighbour, and the bodies that the node has sent."""
    sent = []
    async with (
        Plant("nats") as plant,
        plant.open_client(lambda _, payload: sent.append(read_body(payload))) as client,
        vicinal.connect(
            plant.url(name), id=name, private=PROGRAM["READINGS"][name], **PROGRAM["PLACE"], **options
        ) as node,
    ):
        await client.subscribe([f"{NETWORK}/{name}/say", f"{NETWORK}/{name}/to/+"])
        yield node, client, sent


@pytest.mark.parametrize(("name", "other"), PAIRS, ids=["child", "root"])
async def test_the_average_forms_the_stored_tree_with_the_stored_neighbour(name, other):
    stored = read_messages("live_average")
    own = [read_body(payload) for sender, _, payload in stored if sender == name]
    first, *later = [message for sender, *message in stored if sender == other]

    def has_sent(report):
        return any(body[0] == report[0] and body[2:] == report[2:] for body in sent)  # with any serial

    async with join(name) as (node, client, sent), asyncio.TaskGroup() as tasks:
        node._library_random = random.Random(name)  # it draws the incarnation that the stored messages name
        averaging = tasks.create_task(PROGRAM["average"](node))
        client.publish(*first)
        await until(lambda: has_sent(own[1]))
        for message in later:
            client.publish(*message)
        await until(lambda: has_sent(own[-1]) and node.state["estimate"].tolist() == [21, 1.5])
        averaging.cancel()
    assert has_sent(own[0])


@pytest.mark.parametrize(("name", "other"), PAIRS)
async def test_the_rounds_read_the_stored_steps_and_send_the_same_ones(name, other):
    async with join(name) as (node, client, sent), asyncio.TaskGroup() as tasks:
        rounds = tasks.create_task(PROGRAM["in_rounds"](node))
        for sender, topic, payload in read_messages("run_rounds"):
            body = read_body(payload)
            depends_on_timing = body[0] == "status" or (body[0] == "step" and body[3])  # or is a repeat
            if sender == other:
                client.publish(topic, payload)
            elif not depends_on_timing:
                await until(lambda body=body: body in sent)
    assert rounds.result() == ([21, 1.5], (other, PROGRAM["START"] // 600))


async def test_a_node_of_a_network_with_levels_finds_its_store(tmp_path):
    async with join("a", store=copy_stored("agents-1/state", tmp_path)) as (node, _, _):
        assert dict(node.store) == {"term": 3}
