"""The neighbour averaging benchmark, implemented with one plain aiomqtt client per agent.

The job's option ``broker`` holds the host, the port, the user and the password. In each round, an agent
publishes one binary message on a topic to which its neighbours subscribe.
"""

import asyncio
import socket

import aiomqtt

from benchmarks.peers.work import (
    Job,
    Node,
    launch,
    pack,
    print_figures,
    print_results,
    read_job,
    ready,
    unpack,
)


async def play(me: int, job: Job) -> None:
    """Run one agent and print its result."""
    node = Node(me, job)
    host, port, user, password = job["broker"]
    no_delay = (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    async with aiomqtt.Client(
        host, port, username=user, password=password, identifier=f"peer-{me}", socket_options=[no_delay]
    ) as client:
        await client.subscribe([(f"peers/{j}", 0) for j in node.neighbours])
        await asyncio.to_thread(ready)
        outgoing = node.start()
        messages = aiter(client.messages)
        while True:
            for round_, x in outgoing:
                await client.publish(f"peers/{me}", pack(me, round_, x))
            if node.done:
                break
            outgoing = node.hear(*unpack((await anext(messages)).payload))
        print_results([node])
        await asyncio.Event().wait()  # stay connected for the neighbours until the launcher kills the process


if __name__ == "__main__":
    job = read_job()
    print_figures(job, launch(lambda me: asyncio.run(play(me, job)), range(job["agents"])))
