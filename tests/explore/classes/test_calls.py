"""``node.call``, ``node.reply`` and messages to oneself."""

import asyncio

import networkx as nx
import pytest

from tests.explore.classes.samples import PAIR, Box
from vicinal import Failure, Simulation, explore


async def serve(node):
    node.state["requests"] = 0
    async for message in node:
        node.state["requests"] += 1
        node.reply(message, message.body)


def pair(client, server=serve):
    return lambda node: (server if node.id else client)(node)


async def call_once(node):
    node.state["reply"] = await node.call(1, "ping")
    await asyncio.sleep(100)


@pytest.mark.extended("a search")
def test_under_any_faults_a_call_gets_only_its_own_reply():
    async def ask(node):
        token = node.random.random()
        node.state[token] = await node.call(1, token)

    async def client(node):
        await asyncio.gather(ask(node), ask(node))
        await node.receive()
        pytest.fail("a reply has reached the inbox")

    def replies_match(net):
        return all(token == reply for token, reply in net.states.get(0, {}).items())

    options = {"duration": 1, "steps": 3000}
    assert explore(PAIR, pair(client), always=[replies_match], **options).runs > 50


def test_a_reply_from_before_a_crash_is_dropped(caplog):
    async def client(node):
        node.state["reply"] = await node.call(1, node.time() > 1)
        await asyncio.sleep(100)

    with Simulation(PAIR, pair(client), duration=5) as sim:
        first = sim.hold(1, 0)
        sim.advance(1)
        sim.kill(0)
        sim.hold(1, 0)
        sim.advance(2)
        first.release()
        net = sim.run()
    assert net.states == {0: {}, 1: {"requests": 2}}
    assert not caplog.records  # although no call has got its reply
    assert net.dropped == {"late-reply": 1}


def test_a_duplicated_request_arrives_twice_and_its_second_reply_is_dropped():
    with Simulation(PAIR, pair(call_once), duration=2) as sim:
        copy = sim.hold(0, 1, duplicate=True)
        sim.advance(1)
        copy.release()
        net = sim.run()
    assert net.states == {0: {"reply": "ping"}, 1: {"requests": 2}}
    assert net.dropped == {"late-reply": 1}


def test_a_reply_passes_a_full_inbox_and_parse(monkeypatch):
    monkeypatch.setattr("vicinal.node._async.port.MAX_INBOX_MESSAGES", 8)

    async def client(node):
        node.parse = int
        return await node.call(1, "ping")

    async def server(node):
        for number in range(8):
            node.send(0, number)
        await serve(node)

    net = Simulation(PAIR, pair(client, server), fifo=True).run()
    assert net.results == {0: "ping"}


def test_a_reply_to_an_ordinary_message_is_sent():
    async def client(node):
        node.send(*node.neighbors, "ping")
        return tuple(await node.receive())

    assert Simulation(PAIR, pair(client)).run().results == {0: (1, "ping")}


@pytest.mark.vicinal_unchecked
def test_answering_with_send_is_not_checked(caplog):
    async def server(node):
        async for sender, body in node:
            node.send(sender, body)

    explore(PAIR, pair(call_once, server), duration=1, steps=50)
    assert "node.reply" in caplog.text


@pytest.mark.vicinal_unchecked
def test_messages_and_calls_to_oneself_are_copies_that_skip_the_network():
    async def agent(node):
        box = Box([1])
        node.send(node.id, box)
        box.item.append(2)
        assert await node.receive() == (node.id, Box([1]))
        node.server = asyncio.create_task(serve(node))
        return await node.call(node.id, box)

    net = Simulation(PAIR, agent, faults={"loss": 0.9}).run()
    assert net.results == {0: Box([1, 2]), 1: Box([1, 2])}
    assert net.delivered == 0


def test_a_call_needs_a_way_back():
    with pytest.raises(Failure, match="cannot call 1; expected a neighbour in both directions"):
        Simulation(nx.DiGraph(PAIR), pair(call_once)).run()


@pytest.mark.parametrize(
    ("slip", "advice"),
    [
        (lambda node: node.reply(1, 0), "the whole `message`"),
        (lambda node: node.call(1, 0, timeout=1), r"asyncio\.timeout"),
    ],
)
def test_a_slip_gets_its_remedy(slip, advice):
    async def agent(node):
        await slip(node)

    with pytest.raises(Failure, match=advice):
        Simulation(PAIR, agent).run()


def test_an_agent_may_wrap_its_send():
    async def agent(node):
        send = node.send
        node.send = lambda to, body: send(to, body + 1)
        node.send(node.neighbours[0], 1)
        return (await node.receive()).body

    assert Simulation([("a", "b")], agent).run().results == {"a": 2, "b": 2}
