"""A sliding window with flow control and selective acknowledgements.

The receiver stores the segments that are in order, and keeps those that come early in memory.

- ``closed-window-not-probed``: a sender with nothing to repeat just waits to hear that the window has opened.
- ``early-segments-freed``: the sender frees a segment as soon as it is acknowledged selectively.
"""

import asyncio

from ._common import crash, cut, delay

SEGMENTS = 32
WINDOW = 4


async def sender(node):
    bug = node.rules.get("bug")
    unacknowledged = set()
    skipped = set()  # what the receiver last reported as early
    next_segment = 0

    async def repeat():
        while True:
            await asyncio.sleep(0.15)
            for segment in sorted(unacknowledged):
                if segment not in skipped or segment == min(unacknowledged):
                    node.send("receiver", ("data", segment))
            if not unacknowledged and next_segment < SEGMENTS and bug != "closed-window-not-probed":
                node.send("receiver", ("probe", None))

    def send_up_to(limit):
        nonlocal next_segment
        while next_segment < min(limit, SEGMENTS):
            unacknowledged.add(next_segment)
            node.send("receiver", ("data", next_segment))
            next_segment += 1

    send_up_to(WINDOW)
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(repeat())
        async for _, (_, received, limit, early) in node:
            unacknowledged.difference_update(range(received))
            skipped = set(early)
            if bug == "early-segments-freed":
                unacknowledged.difference_update(early)
            next_segment = max(next_segment, received)
            send_up_to(limit)


async def receiver(node):
    store = node.store
    store.setdefault("received", 0)
    node.state["read"] = store.setdefault("read", 0)
    early = set()

    def acknowledge():
        node.send("sender", ("ack", store["received"], store["read"] + WINDOW, sorted(early)))

    async def read():
        while True:
            await asyncio.sleep(0.22)
            if store["read"] < store["received"]:
                store["read"] = node.state["read"] = store["received"]
                acknowledge()

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(read())
        async for _, (kind, segment) in node:
            if kind == "data" and segment >= store["received"]:
                early.add(segment)
                while store["received"] in early:
                    early.remove(store["received"])
                    store["received"] += 1
            acknowledge()


async def agent(node):
    await (sender if node.id == "sender" else receiver)(node)


def all_is_read(net):
    read = net.states["receiver"]["read"]
    assert read == SEGMENTS, f"{read} of {SEGMENTS} segments were read"


GRAPH = {"sender": ["receiver"]}
CHECKS = {"duration": 5, "eventually": [all_is_read]}
FAULTS = {
    "closed-window-not-probed": [cut("receiver", "sender", at=0.21, lasts=0.02)],
    "early-segments-freed": [
        delay("sender", "receiver", "data", at=0.225, lasts=0.3),
        crash("receiver", at=0.27, down=0.1),
    ],
}
