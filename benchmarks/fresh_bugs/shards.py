"""A controller moves a shard between servers: it freezes the source, installs a copy, and drops the original.

Each move has a number, its epoch, by which servers recognise old commands.

- ``freeze-not-stored``: the source freezes the shard only in memory, since it is about to drop it.
- ``epoch-dropped-with-shard``: dropping the shard deletes its whole record, with the epoch.
"""

import asyncio

from ._common import ask, crash, duplicate

SERVERS = ("s0", "s1", "s2")
LAST_MOVE = 45  # no move begins after this time


async def controller(node):
    store = node.store
    while True:
        if not store.get("moving"):
            await asyncio.sleep(4)
            if node.time() > LAST_MOVE:
                return
            store["epoch"] = store.get("epoch", 0) + 1
            store["moving"] = True
        epoch = store["epoch"]
        source = SERVERS[(epoch - 1) % len(SERVERS)]
        target = SERVERS[epoch % len(SERVERS)]
        await ask(node, source, "freeze", epoch)
        await asyncio.sleep(0.2)  # the data is copied
        await ask(node, target, "install", epoch)
        await ask(node, source, "drop", epoch)
        store["moving"] = False


async def server(node):
    bug = node.rules.get("bug")
    shard = node.state
    shard.update(node.store.get("shard", {"epoch": 0, "role": "serving" if node.id == "s0" else "absent"}))
    async for message in node:
        command, epoch = message.body
        if command == "freeze" and epoch > shard["epoch"]:
            shard.update(epoch=epoch, role="frozen")
            if bug != "freeze-not-stored":
                node.store["shard"] = dict(shard)
        elif command == "install" and epoch > shard["epoch"]:
            shard.update(epoch=epoch, role="serving")
            node.store["shard"] = dict(shard)
        elif command == "drop" and epoch >= shard["epoch"]:
            shard.update(epoch=0 if bug == "epoch-dropped-with-shard" else epoch, role="absent")
            node.store["shard"] = dict(shard)
        node.reply(message, True)


async def agent(node):
    await (server if node.id in SERVERS else controller)(node)


def list_serving(net):
    return [name for name, state in net.states.items() if state.get("role") == "serving"]


def at_most_one_serves(net):
    assert len(list_serving(net)) <= 1, list_serving(net)


def shard_is_served(net):
    assert list_serving(net), "nobody serves the shard"


GRAPH = {"controller": list(SERVERS)}
CHECKS = {"always": [at_most_one_serves], "eventually": [shard_is_served]}
FAULTS = {
    "freeze-not-stored": [crash("s0", at=4.1, down=0.5)],
    "epoch-dropped-with-shard": [duplicate("controller", "s1", "install", at=4.1, lasts=5)],
}
