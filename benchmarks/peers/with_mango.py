"""The neighbour averaging benchmark in the mango-agents framework.

With the option ``ports``, two processes have a TCP container each. With ``by_reference``, arrays stay arrays
within a process, and an agent's task wakes once per round. With ``broker``, each agent has a process and an
MQTT container.
"""

import asyncio
import socket
from typing import Any

import paho.mqtt.client as paho
from mango import Agent, AgentAddress, activate, create_mqtt_container, create_tcp_container

from benchmarks.peers.work import Job, Node, launch, print_figures, print_results, read_job, ready


def find_half(agent: int, job: Job) -> int:
    """Return an agent's process, 0 or 1. One edge joins the two halves of a tree."""
    if job.get("complete"):
        return int(2 * agent >= job["agents"])
    while agent > 2:
        agent = (agent - 1) // 2
    return 1 if agent == 2 else 0


class Averaging(Agent):
    """A mango agent that averages with its neighbours, and sends its vectors as lists.

    Args:
        targets: the addresses to which it sends, each with whether an array can get there by reference.
    """

    def __init__(self, node: Node, targets: list[tuple[AgentAddress, bool]]) -> None:
        super().__init__()
        self.node = node
        self._targets = targets
        self._queue: asyncio.Queue[Any] = asyncio.Queue()

    def handle_message(self, content: Any, meta: dict[str, Any]) -> None:
        """Queue a message delivered by mango."""
        self._queue.put_nowait(content)

    async def play(self) -> None:
        """Exchange messages until all rounds are complete."""
        node = self.node
        outgoing = node.start()
        while True:
            for round_, x in outgoing:
                for address, _ in self._targets:
                    await self.send_message([node.me, round_, x.tolist()], address)
            if node.done:
                return
            outgoing = node.hear(*await self._queue.get())


class TunedAveraging(Averaging):
    """The same agent in its fastest ordinary form."""

    def handle_message(self, content: Any, meta: dict[str, Any]) -> None:
        """Process a message delivered by mango, and wake the task only if a round is complete."""
        was_done = self.node.done
        if (outgoing := self.node.hear(*content)) or self.node.done != was_done:
            self._queue.put_nowait(outgoing)

    async def play(self) -> None:
        """Exchange messages until all rounds are complete."""
        node = self.node
        outgoing = node.start()
        while True:
            for round_, x in outgoing:
                for address, is_local in self._targets:
                    await self.send_message([node.me, round_, x if is_local else x.tolist()], address)
            if node.done and self._queue.empty():
                return
            outgoing = await self._queue.get()


async def play_all(agents: list[Averaging]) -> None:
    """Run the agents of an active container, and print their results."""
    await asyncio.to_thread(ready)
    await asyncio.gather(*(agent.play() for agent in agents))
    print_results(agent.node for agent in agents)
    await asyncio.Event().wait()  # keep the container up for other processes until the launcher kills it


async def play_over_tcp(half: int, job: Job) -> None:
    """Run one half of the graph."""
    addresses = [("127.0.0.1", port) for port in job["ports"]]
    container = create_tcp_container(addr=addresses[half])
    create_agent = TunedAveraging if job.get("by_reference") else Averaging
    agents = []
    for node in (Node(i, job) for i in range(job["agents"]) if find_half(i, job) == half):
        homes = {j: find_half(j, job) for j in node.neighbours}
        targets = [(AgentAddress(addresses[home], f"n{j}"), home == half) for j, home in homes.items()]
        agents.append(container.register(create_agent(node, targets), suggested_aid=f"n{node.me}"))
    async with activate(container):
        await play_all(agents)


async def play_over_mqtt(me: int, job: Job) -> None:
    """Run one agent, which publishes once per round on a topic to which its neighbours subscribe."""
    host, port, user, password = job["broker"]

    class ClientWithLogin(paho.Client):
        def connect(self, *arguments: Any, **options: Any) -> Any:
            self.username_pw_set(user, password)
            code = super().connect(*arguments, **options)
            self.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return code

    paho.Client = ClientWithLogin  # mango has no argument for a login, or for the socket
    container = create_mqtt_container((host, port), f"peer-{me}", inbox_topic=f"peers/inbox-{me}")
    agent = container.register(TunedAveraging(Node(me, job), [(AgentAddress(f"peers/{me}", ""), False)]))
    async with activate(container):
        for j in agent.node.neighbours:
            await container.subscribe_for_agent(aid=agent.aid, topic=f"peers/{j}", qos=0)
        await play_all([agent])


if __name__ == "__main__":
    job = read_job()
    play, processes = (play_over_mqtt, job["agents"]) if "broker" in job else (play_over_tcp, 2)
    print_figures(job, launch(lambda k: asyncio.run(play(k, job)), range(processes)))
