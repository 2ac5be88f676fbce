"""The channels of connected nodes."""

import asyncio

import pytest

import vicinal
from tests.deploy.connect.plant import exchange, until
from tests.explore.test_channels import find_peak
from vicinal.agents import live_average
from vicinal.broker import codec
from vicinal.node._user_code.classes import OBJECT_TAG

pytestmark = [pytest.mark.broker, pytest.mark.usefixtures("quick")]


@pytest.mark.extended("waits for an interval")
async def test_a_mean_and_rounds_run_beside_plain_messages(nats):
    rules = {"period": 0.02, "patience": 60}
    async with (
        nats.join("a", private=18, rules=rules) as a,
        nats.join("b", private=22, rules=rules) as b,
        asyncio.TaskGroup() as tasks,
    ):
        running = [tasks.create_task(live_average(node.channel("mean"))) for node in (a, b)]
        running += [tasks.create_task(find_peak(node.channel("peak"), every=0.5)) for node in (a, b)]
        await exchange(a, b, "plain")
        await until(lambda: a.state == b.state == {"mean": {"estimate": 20}, "peak": {"value": 22}})
        a.private = 20
        await until(lambda: b.state["mean"] == {"estimate": 21})
        for task in running:
            task.cancel()


async def test_an_early_call_is_answered_once_the_channel_opens(nats):
    async with nats.join("a") as a, nats.join("b") as b:
        call = asyncio.create_task(a.channel("vote").call("b", "ask"))
        await until(lambda: b.status()["received"]["a"])
        vote = b.channel("vote")
        vote.reply(await vote.receive(), "yes")
        assert (await call, vote.status()["received"]) == ("yes", {"a": 1})


async def test_a_start_without_a_channel_keeps_its_keys(nats, tmp_path):
    async with nats.join("a", store=tmp_path) as node:
        node.store["term"], node.channel("x").store["term"] = 1, 2
        await node.channel("x").saved()
    async with nats.join("a", store=tmp_path) as node:
        assert dict(node.store) == {"term": 1}
        node.store.clear()
    async with nats.join("a", store=tmp_path) as node:
        assert (dict(node.store), dict(node.channel("x").store)) == ({}, {"term": 2})


async def test_a_channel_needs_the_folder_too_and_its_wait_ends_with_the_block(nats):
    async with nats.join("a") as node:
        with pytest.raises(vicinal.UserError, match="store='state'"):
            node.channel("x").store.get("term")
        waiting = asyncio.create_task(node.channel("x").receive())
        await asyncio.sleep(0)
    with pytest.raises(asyncio.CancelledError):
        await waiting


async def test_malformed_messages_are_dropped_and_a_channels_parse_gets_unknown_classes(nats):
    unknown = (OBJECT_TAG, "elsewhere:UnheardOfOffer", {"price": 2.0})
    messages = [
        ("channel", 1, None),
        ("channel", 1, (7, None, True)),
        ("channel", 1, ("", None, True)),
        ("async", 1, ("offers", None, True)),
        ("channel", unknown, ("plain", None, True)),
        ("channel", unknown, ("offers", None, True)),
    ]
    async with nats.join("a") as node, nats.open_client() as client:
        node.channel("plain")
        node.channel("offers").parse = dict
        for number, message in enumerate(messages):
            client.publish("plant/b/say", codec.encode(codec.Prefix("plant", "b", 0), 0, number, *message))
        assert (await node.channel("offers").receive()).body == {"price": 2.0}
        assert node.status()["dropped"] == {"header": 4, "unreadable": 1}
