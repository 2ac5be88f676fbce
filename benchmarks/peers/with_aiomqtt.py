"""The neighbour averaging benchmark, implemented with one plain aiomqtt client per agent.

Arguments: ``ROUNDS``, then the broker's ``HOST PORT USER PASSWORD PID``. In each round, an agent publishes
one binary message on a topic to which its neighbours subscribe.
"""

from __future__ import annotations

import asyncio
import json
import sys

import aiomqtt
import numpy as np

from benchmarks.peers.work import AGENTS, Node, cpu_of, figures, launch, ready


async def play(me: int, rounds: int, host: str, port: int, user: str, password: str) -> None:
    """Run one agent and print its result."""
    node = Node(me, rounds)
    async with aiomqtt.Client(
        host, port, username=user, password=password, identifier=f"peer-{me}"
    ) as client:
        await client.subscribe([(f"peers/{j}", 0) for j in node.neighbours])
        await asyncio.to_thread(ready)
        words = node.start()
        messages = aiter(client.messages)
        while True:
            for round_, x in words:
                await client.publish(f"peers/{me}", np.array([me, round_, *x]).tobytes())
            if node.done:
                break
            src, round_, *vector = np.frombuffer((await anext(messages)).payload)
            words = node.hear(int(src), int(round_), vector)
        print(json.dumps(node.result()), end="\n\n", flush=True)
        await asyncio.sleep(TIMELESS)


# The seconds for which an agent stays connected after finishing, because its neighbours may not have finished
# yet. The launcher kills the process before this time is up.
TIMELESS = 600.0

if __name__ == "__main__":
    rounds, host, port, user, password, pid = sys.argv[1:]
    before = []
    results = launch(
        lambda me: asyncio.run(play(me, int(rounds), host, int(port), user, password)),
        range(AGENTS),
        lambda: before.append(cpu_of(int(pid))),
    )
    figures(int(rounds), results, cpu_of(int(pid)) - before[0])
