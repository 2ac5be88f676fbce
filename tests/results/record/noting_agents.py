"""Agents that note what they send and receive, so that a trace can be held against their own account."""

import asyncio
import contextlib
from dataclasses import dataclass

import networkx as nx

import vicinal

# A triangle with a tail. As texts, 10 would come before 2.
GRAPH = nx.Graph([(0, 1), (1, 2), (2, 0), (2, 10)])
ASYNC_MECHANISM = {
    "agent": f"{__name__}:note_messages",
    "duration": 30,
    "rules": {"seconds": 0.3},
}


@vicinal.message
@dataclass
class Vote:
    term: int
    by: int


def note_rounds(config, resume=None):
    """Broadcast, whisper and keep silent in turn. Return a row for each message that was heard."""
    first, notes = resume or (0, ())
    for round_ in range(first, config.rules["rounds"]):
        body = (("hello", config.agent, round_), Vote(round_, config.agent), None)[
            (round_ + config.agent) % 3
        ]
        to = {min(config.out_neighbours): {config.agent: "<b>é"}} if round_ % 2 else {}
        heard = yield vicinal.Say(body, to=to, snapshot=(round_, notes))
        for sender, body in (*heard.broadcasts.items(), *heard.direct.items()):
            if body is not None:
                notes += ((round_, sender, config.agent, repr(body)),)
    return notes


def note_until_settled(config):
    """Flood the largest node, with the rule that travels inside the messages."""
    best, notes, round_ = config.agent, [], 0
    while True:
        heard = yield vicinal.Say(best)
        notes += [(round_, sender, config.agent, repr(body)) for sender, body in heard.broadcasts.items()]
        round_ += 1
        before, best = best, max(best, *heard.broadcasts.values())
        if config.all_settled(best == before):
            return notes


async def note_messages(node):
    """Send distinct messages in every way. The store keeps the notes across crashes."""

    def note(key, sender, receiver, text):
        node.store[key] = (*node.store.get(key, ()), (sender, receiver, text))

    async def listen():
        async for message in node:
            is_call = isinstance(message.body, Vote)
            note("got", message.sender, node.id, "call " * is_call + repr(message.body))
            if is_call:
                answer = ("yes", len(node.store.get("sent", ())))
                node.reply(message, answer)
                note("sent", node.id, message.sender, f"reply {answer}")

    listener = asyncio.create_task(listen())
    while node.time() < node.rules["seconds"]:
        count = len(node.store.get("sent", ()))
        peer = node.random.choice(node.neighbours)
        node.broadcast(("all", count))
        for neighbour in node.neighbours:
            note("sent", node.id, neighbour, repr(("all", count)))
        for receiver in (node.id, peer):
            node.send(receiver, {count: "<b>é"})
            note("sent", node.id, receiver, repr({count: "<b>é"}))
        note("sent", node.id, peer, f"call {Vote(count, node.id)}")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.03):  # so short that some replies come late
                note("got", peer, node.id, f"reply {await node.call(peer, Vote(count, node.id))}")
        await asyncio.sleep(0.05)
    await asyncio.sleep(0.3)
    listener.cancel()
    return {key: node.store.get(key, ()) for key in ("sent", "got")}


def list_rows(owner, *columns):
    rows = owner.to_frame("pyarrow", of="messages").to_pylist()
    return [tuple(row[name] for name in columns) for row in rows]


def check_rounds(result):
    """The frame's last epoch is exactly what the receivers have heard."""
    rows = list_rows(result, "epoch", "round", "sender", "receiver", "body")
    last_epoch = rows[-1][0]
    noted = [tuple(row) for notes in result.values.values() for row in notes]
    assert sorted(row[1:] for row in rows if row[0] == last_epoch) == sorted(noted)


def check_messages(owner, notes, *, is_simulated):
    """The frame is exactly what the senders have noted, and its arrivals are what the receivers have."""
    rows = list_rows(owner, "sender", "receiver", "body", "time", "arrived")
    assert sorted(row[:3] for row in rows) == sorted(row for own in notes.values() for row in own["sent"])
    assert all(arrived is None or arrived >= time for *_, time, arrived in rows)
    arrived = {row[:3] for row in rows if row[4] is not None}
    got = {row for own in notes.values() for row in own["got"]}
    assert got
    assert got <= arrived
    # On a real clock, a reply and the timeout of its call may fall into one turn of the event loop.
    assert [row for row in arrived - got if is_simulated or not row[2].startswith("reply")] == []
