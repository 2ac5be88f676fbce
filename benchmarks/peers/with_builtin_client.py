"""The floor of the neighbour averaging benchmark: only vicinal's MQTT client, in a process for each agent.

The agents have no timer, check, counter or record. The job's option ``broker`` holds the host, the port, the
user and the password.
"""

import asyncio

from benchmarks.peers import work
from vicinal.broker.mqtt import make_transport
from vicinal.broker.transport import Address


async def play(me: int, job: work.Job) -> None:
    """Run one agent and print its result."""
    node, done = work.Node(me, job), asyncio.Event()

    def send(outgoing: work.Outgoing) -> None:
        for round_, x in outgoing:
            client.publish(f"peers/{me}", work.pack(me, round_, x))
        if node.done:
            done.set()

    def receive(topic: str, payload: bytes) -> None:
        send(node.hear(*work.unpack(payload)))

    client = make_transport("builtin", Address(*job["broker"]), f"peer-{me}", receive)
    await client.open(work.TIMEOUT)
    await client.subscribe([f"peers/{j}" for j in node.neighbours], work.TIMEOUT)
    work.ready()
    send(node.start())
    await done.wait()
    work.print_results([node])
    await asyncio.Event().wait()  # stay connected for the neighbours until the launcher kills the process


if __name__ == "__main__":
    job = work.read_job()
    bytes(1 << 20)  # as a host does, so that reads from the socket cause no page faults
    work.print_figures(job, work.launch(lambda me: asyncio.run(play(me, job)), range(job["agents"])))
