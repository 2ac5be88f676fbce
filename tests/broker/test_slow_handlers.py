"""Test that a message does not wait for the end of a slow handler."""

import asyncio
import select

import pytest

from tests.broker.limited import LimitedBroker
from vicinal.broker import builtin_client
from vicinal.broker.mqtt import make_transport

LIMITS = ("_MAX_BATCH_SECONDS", "_SLOW_REPLY_SECONDS")


@pytest.mark.parametrize("exceeded", [*LIMITS, None])
async def test_only_the_replies_of_a_quick_handler_are_batched(exceeded, monkeypatch):
    for limit in LIMITS:
        monkeypatch.setattr(builtin_client, limit, -1.0 if limit == exceeded else 3600.0)
    is_sent_at_once = exceeded is not None
    has_arrived = asyncio.get_running_loop().create_future()

    def reply(topic, payload):
        transport.publish("reply", b"1")
        # The broker shares this event loop, so it cannot have read its socket yet.
        sockets = [writer.get_extra_info("socket") for writer in broker.clients]
        readable, _, _ = select.select(sockets, [], [], 10.0 if is_sent_at_once else 0.0)
        has_arrived.set_result(bool(readable))

    async with LimitedBroker() as broker:
        transport = make_transport("builtin", broker.address, "x", reply)
        await transport.open()
        await transport.subscribe(["request"])
        transport.publish("request", b"1")
        was_sent = await has_arrived
        await transport.close()
    assert was_sent == is_sent_at_once
