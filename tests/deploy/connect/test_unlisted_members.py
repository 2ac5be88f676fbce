"""With ``neighbours="any"``, a node talks to whomever the broker admits."""

import asyncio
import contextlib

import pytest

import vicinal
from tests.deploy.connect.plant import exchange, until
from tests.deploy.connect.test_messages import NOWHERE, encode
from vicinal.agents import live_average, run_rounds, with_any_neighbours
from vicinal.node._process.async_agents.connected import open_network

pytestmark = [pytest.mark.broker, pytest.mark.usefixtures("quick")]


def join(plant, name, **options):
    return vicinal.connect(plant.url(name), network="plant", id=name, neighbours="any", **options)


@pytest.mark.extended(but=["nats-builtin"])
async def test_strangers_broadcast_send_and_call(plant, library):
    async with join(plant, "a", client=library) as a, join(plant, "b", client=library) as b:
        a.send("absent", "lost")
        a.broadcast("hello")
        assert await b.receive() == ("a", "hello")
        call = asyncio.create_task(b.call("a", "ping"))
        a.reply(await a.receive(), "pong")  # and not its own broadcast
        assert await call == "pong"
        assert a.status()["received"] == {"b": 1}
        with pytest.raises(ValueError, match="no list of neighbours"):
            a.neighbours  # noqa: B018


@pytest.mark.parametrize("name", [2, "Kessel süd", "a/b", "", "a\n"])
def test_an_id_that_no_topic_spells_is_refused(name):
    with pytest.raises(ValueError, match="expected a text of up to 64 ASCII letters"):
        vicinal.connect(NOWHERE, network="plant", id=name, neighbours="any")


async def test_malformed_payloads_and_stray_topics_are_dropped_and_counted(nats):
    async with join(nats, "a") as a, nats.open_client() as client:
        client.publish("plant/x/say", b"\xc1 no message")
        client.publish("plant/x/to/a", encode("forged", sender="y"))
        client.publish("plant/süd/say", encode("stray", sender="süd"))
        client.publish(f"plant/{'x' * 65}/to/a", encode("stray"))
        client.publish("plant/x/say", encode("sound", sender="x"))
        assert await a.receive() == ("x", "sound")
        dropped = a.status()["dropped"]
        assert (dropped["topic"], dropped["forged-sender"], sum(dropped.values())) == (2, 1, 4)


async def test_a_node_forgets_ids_that_have_come_and_gone(nats, monkeypatch):
    monkeypatch.setattr(open_network, "MAX_IDLE_SENDERS", 10)
    async with join(nats, "a") as a, nats.open_client() as client:
        for name in map("device{}".format, range(35)):
            client.publish(f"plant/{name}/say", encode("hello", sender=name))
            assert await a.receive() == (name, "hello")
        assert len(a.status()["received"]) == 5


async def test_an_inbox_that_nobody_reads_is_bounded_and_keeps_nobody_off_a_channel(nats, monkeypatch):
    monkeypatch.setattr(open_network, "MAX_UNREAD_SENDERS", 10)
    async with join(nats, "a") as a, join(nats, "b") as b, nats.open_client() as client:
        news = a.channel("news")
        for name in map("device{}".format, range(35)):
            client.publish(f"plant/{name}/say", encode("unread", sender=name))
        await until(lambda: a.status()["dropped"] == {"inbox-full": 25})
        await exchange(b.channel("news"), news, "heard")
        await a.receive()
        await exchange(b, a, "heard once there is room")


def count_members(config):
    return 1 + len((yield vicinal.Say(True)).broadcasts)


@with_any_neighbours
async def sensor(node):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(live_average(node.channel("mean")))
        while True:
            with contextlib.suppress(TimeoutError):
                node.state["count"] = await run_rounds(
                    node, count_members, quantity="n", every=0.5, patience=0.2
                )


@pytest.mark.extended("intervals of real time")
async def test_a_mean_and_rounds_follow_the_members_and_outlast_the_broker(nats):
    @contextlib.asynccontextmanager
    async def serve(name, reading):
        options = {"private": reading, "rules": {"period": 0.05}}
        async with join(nats, name, **options) as node, asyncio.TaskGroup() as tasks:
            task = tasks.create_task(sensor(node))
            yield node
            task.cancel()

    def await_state(count, mean):
        return until(lambda: a.state == b.state == {"count": count, "mean": {"estimate": mean}})

    async with serve("a", 18) as a, serve("b", 21) as b:
        await await_state(2, 19.5)
        async with serve("c", 27):
            await await_state(3, 22)
        await nats.kill_broker()
        await nats.broker.restart()
        await await_state(2, 19.5)
