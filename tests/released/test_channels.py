"""The first formats of what channels send and store."""

import asyncio
import datetime
import json

import pytest

from tests.deploy.connect.conftest import nats, quick  # noqa: F401 (fixtures)
from tests.released.stored import HERE, copy_stored
from vicinal._deploy.connect.watching import describe_message
from vicinal._results.record.run_files.history_file import read_history

PUBLISHED = [
    (topic, bytes.fromhex(payload))
    for topic, payload in json.loads((HERE / "channels-1/messages.json").read_text("utf-8"))
]


def test_watch_names_the_channels_of_the_stored_messages():
    assert [describe_message(*message) for message in PUBLISHED] == [
        "a -> *  [vote] [1, 2]",
        "a -> b  [vote/süd] 'inner'",
        "a -> b  [vote] call 'ping'",
        "b -> a  [vote] reply 'pong'",
    ]


@pytest.mark.broker
@pytest.mark.usefixtures("quick")
async def test_a_node_reads_the_stored_messages_and_replies_alike(nats):  # noqa: F811
    *sent_by_a, (topic_of_reply, stored_reply) = PUBLISHED
    heard = asyncio.Queue()
    async with nats.join("b") as node, nats.open_client(lambda _, x: heard.put_nowait(x)) as client:
        await client.subscribe([topic_of_reply])
        for message in sent_by_a:
            client.publish(*message)
        vote = node.channel("vote")
        assert await vote.receive() == ("a", [1, 2])
        vote.reply(await vote.receive(), "pong")
        assert await vote.channel("süd").receive() == ("a", "inner")
        reply = await heard.get()
    assert reply.endswith(stored_reply[stored_reply.index(b"channel") :])  # after the random incarnation


@pytest.mark.broker
@pytest.mark.usefixtures("quick")
async def test_each_channel_goes_on_from_the_stored_folder(nats, tmp_path):  # noqa: F811
    async with nats.join("a", store=copy_stored("channels-1/state", tmp_path)) as node:
        stores = [dict(x.store) for x in (node, node.channel("vote"), node.channel("vote").channel("süd"))]
    assert stores == [{"term": 1}, {"term": 2, (1, 2): [3], datetime.date(2027, 1, 9): "day"}, {"term": 3}]


def test_the_stored_history_has_its_channels():
    assert [(op.name, op.channel) for op in read_history(HERE / "channels-1")] == [
        ("write", ""),
        ("read", "vote"),
    ]
