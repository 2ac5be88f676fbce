"""Three sites share a quota, and pass units of it round a ring.

A site that gets no answer cancels its transfer. It takes the units back only if the receiver refuses them.

- ``refusal-not-stored``: the receiver stores the transfers that it took, but refuses only in memory.
- ``refund-repeated``: the sender takes the units back on every refusal, even if the transfer is closed.
"""

import asyncio

from ._common import crash, cut, delay, duplicate

NEXT_SITE = {"a": "b", "b": "c", "c": "a"}
SHARE = 10
QUOTA = SHARE * len(NEXT_SITE)
LAST_TRANSFER = 3  # no transfer begins after this time


async def agent(node):
    bug, store = node.rules.get("bug"), node.store
    node.state["units"] = store.setdefault("units", SHARE)
    pending = dict(store.get("pending", {}))  # number -> units, the time at which to cancel
    answers = dict(store.get("answers", {}))  # number -> "taken" or "refused"

    def add(units):
        store["units"] = node.state["units"] = store["units"] + units

    async def give():
        await asyncio.sleep(0.35)
        while node.time() < LAST_TRANSFER:
            if store["units"] > 0:
                units = node.random.randint(1, min(3, store["units"]))
                number = store["number"] = store.get("number", 0) + 1
                add(-units)
                pending[number] = (units, node.time() + 0.2)
                store["pending"] = pending
                node.send(NEXT_SITE[node.id], ("give", number, units))
            await asyncio.sleep(0.35)

    async def repeat():
        while True:
            await asyncio.sleep(0.1)
            for number, (units, deadline) in pending.items():
                kind = "give" if node.time() < deadline else "cancel"
                node.send(NEXT_SITE[node.id], (kind, number, units))

    def answer(kind, number, units):
        if number not in answers:
            answers[number] = "taken" if kind == "give" else "refused"
            if kind == "give":
                add(units)
            if kind == "give" or bug != "refusal-not-stored":
                store["answers"] = {**store.get("answers", {}), number: answers[number]}
        return answers[number]

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(give())
        tasks.create_task(repeat())
        async for peer, (kind, number, units) in node:
            if kind in ("give", "cancel"):
                node.send(peer, (answer(kind, number, units), number, units))
            elif number in pending or bug == "refund-repeated":
                if kind == "refused":
                    add(units)
                pending.pop(number, None)
                store["pending"] = pending


def count_units(net):
    return sum(state.get("units", 0) for state in net.states.values())


def quota_is_not_exceeded(net):
    assert count_units(net) <= QUOTA, f"the sites hold {count_units(net)} of {QUOTA} units"


def no_unit_is_lost(net):
    assert count_units(net) >= QUOTA, f"the sites hold {count_units(net)} of {QUOTA} units"


GRAPH = list(NEXT_SITE.items())
CHECKS = {"duration": 5, "always": [quota_is_not_exceeded], "eventually": [no_unit_is_lost]}
FAULTS = {
    "refusal-not-stored": [
        delay("a", "b", "give", at=0.34, lasts=0.9),
        cut("a", "b", at=0.38, lasts=0.17),
        crash("b", at=0.85, down=0.1),
    ],
    "refund-repeated": [
        cut("a", "b", at=0.34, lasts=0.21),
        duplicate("b", "a", "refused", at=0.6, lasts=0.05),
    ],
}
