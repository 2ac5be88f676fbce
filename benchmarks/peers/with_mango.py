"""The neighbour averaging benchmark in the mango-agents framework, with one TCP container per process.

Arguments: ``ROUNDS``, then one free port per process. Agents are assigned round-robin, and messages within a
process bypass the network.
"""

from __future__ import annotations

import asyncio
import json
import sys
from typing import Any

from mango import Agent, AgentAddress, activate, create_tcp_container

from benchmarks.peers.work import AGENTS, Node, figures, launch, ready


class Averaging(Agent):
    """A mango agent that averages with its neighbours."""

    def __init__(self, node: Node, ports: list[int]) -> None:
        super().__init__()
        self.node, self._ports = node, ports
        self._inbox: asyncio.Queue[Any] = asyncio.Queue()

    def handle_message(self, content: Any, meta: dict[str, Any]) -> None:
        """Queue a message delivered by mango."""
        self._inbox.put_nowait(content)

    async def play(self) -> None:
        """Exchange messages until all rounds are complete."""
        node, words = self.node, self.node.start()
        while True:
            for round_, x in words:
                for j in node.neighbours:
                    address = AgentAddress(("127.0.0.1", self._ports[j % len(self._ports)]), f"n{j}")
                    await self.send_message([node.me, round_, x.tolist()], address)
            if node.done:
                return
            words = node.hear(*await self._inbox.get())


async def play(process: int, rounds: int, ports: list[int]) -> None:
    """Run all agents of one process and print their results."""
    container = create_tcp_container(addr=("127.0.0.1", ports[process]))
    agents = [
        container.register(Averaging(Node(i, rounds), ports), suggested_aid=f"n{i}")
        for i in range(process, AGENTS, len(ports))
    ]
    async with activate(container):
        await asyncio.to_thread(ready)
        await asyncio.gather(*(agent.play() for agent in agents))
        print(*(json.dumps(agent.node.result()) for agent in agents), sep="\n", end="\n\n", flush=True)
        await asyncio.Event().wait()  # keep the container up for other processes until the launcher kills it


if __name__ == "__main__":
    rounds, *ports = map(int, sys.argv[1:])
    figures(rounds, launch(lambda k: asyncio.run(play(k, rounds, ports)), range(len(ports))))
