"""An agent whose answer lies between the values of a field, and one that depends on the order of a set."""

import asyncio

from vicinal import Say


def approach(config):
    clock = config.private["clock"]
    for _ in range(config.rules["rounds"]):
        heard = yield Say(clock, record={"estimate": clock})
        clock += sum(theirs - clock for theirs in heard.broadcasts.values()) / 4
    return clock


async def pick(node):
    """At the first silence, note the order in which a set yields its tasks."""
    while True:
        node.broadcast("tick")
        try:
            await asyncio.wait_for(node.receive(), 0.3)
        except TimeoutError:
            tasks = [asyncio.create_task(asyncio.sleep(0, number)) for number in range(4)]
            done, _ = await asyncio.wait(tasks)
            node.state.setdefault("order", [task.result() for task in done])
        await asyncio.sleep(0.1)


def zero_is_not_last(net):
    return all(state.get("order", [None])[-1] != 0 for state in net.states.values())
