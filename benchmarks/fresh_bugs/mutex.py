"""Mutual exclusion after Ricart and Agrawala: an agent enters when all others have granted its request.

Of two requests, that with the lower Lamport stamp goes first.

- ``grants-counted``: an agent counts its grants, and does not ask whose they are.
- ``clock-stored-only-on-request``: the clock is stored with an agent's own requests, but not when others
  advance it.
"""

import asyncio
import contextlib

from ._common import crash, delay, duplicate

IDLE_SECONDS = {"a": 0.2, "b": 0.27, "c": 0.41}


async def agent(node):
    bug = node.rules.get("bug")
    clock = node.store.get("clock", 0)
    stamp = None  # of this agent's open request
    grants = []
    deferred = []
    granted = asyncio.Event()

    async def acquire():
        nonlocal clock, stamp
        clock += 1
        stamp = node.store["clock"] = clock
        grants.clear()
        granted.clear()
        while not granted.is_set():
            for peer in node.neighbours:
                if peer not in grants:
                    node.send(peer, ("request", stamp))
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(granted.wait(), 0.3)

    async def work():
        nonlocal stamp
        while True:
            await asyncio.sleep(IDLE_SECONDS[node.id])
            await acquire()
            node.state.update(inside=True, entered_at=node.time())
            await asyncio.sleep(0.08)
            node.state["inside"] = False
            stamp = None
            for peer, theirs in deferred:
                node.send(peer, ("grant", theirs))
            deferred.clear()

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(work())
        async for peer, (kind, theirs) in node:
            if kind == "request":
                clock = max(clock, theirs)
                if bug != "clock-stored-only-on-request":
                    node.store["clock"] = clock
                if stamp is None or (not granted.is_set() and (theirs, peer) < (stamp, node.id)):
                    node.send(peer, ("grant", theirs))
                else:
                    deferred.append((peer, theirs))
            elif theirs == stamp and (peer not in grants or bug == "grants-counted"):
                grants.append(peer)
                if len(grants) == len(node.neighbours):
                    granted.set()


def at_most_one_is_inside(net):
    inside = [name for name, state in net.states.items() if state.get("inside")]
    assert len(inside) <= 1, inside


def nobody_starves(net):
    for name, state in net.states.items():
        assert net.time(name) - state.get("entered_at", 0) < 1.5, f"{name} has not entered for 1.5 s"


GRAPH = [("a", "b"), ("a", "c"), ("b", "c")]
CHECKS = {"duration": 4, "always": [at_most_one_is_inside], "eventually": [nobody_starves]}
FAULTS = {
    "grants-counted": [duplicate("c", "b", "grant", at=0.275, lasts=0.01)],
    "clock-stored-only-on-request": [
        delay("b", "c", "grant", at=0.415, lasts=0.26),
        crash("a", at=0.425, down=0.02),
    ],
}
