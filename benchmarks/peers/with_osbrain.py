"""The neighbour averaging benchmark in the osBrain framework, with one process per agent and ZeroMQ PUB/SUB.
The only command-line argument is the number of rounds.
"""

from __future__ import annotations

import sys
import time
from typing import Any

from osbrain import Agent, run_agent, run_nameserver

from benchmarks.peers.work import AGENTS, Node, Words, figures


class Averaging(Agent):
    """An osBrain agent that averages with its neighbours. Its methods are called remotely."""

    def prepare(self, me: int, rounds: int) -> Any:
        """Initialise the agent and return the address to which its neighbours connect."""
        self.work = Node(me, rounds)
        return self.bind("PUB", alias="out")

    def tell(self, words: Words) -> None:
        """Publish these messages to all neighbours."""
        for round_, x in words:
            self.send("out", (self.work.me, round_, x))

    def heard(self, message: Any) -> None:
        """Process a message delivered by osBrain."""
        self.tell(self.work.hear(*message))

    def begin(self) -> None:
        """Send the first message."""
        self.tell(self.work.start())

    def finished(self) -> bool:
        """Return whether all rounds are complete."""
        return self.work.done

    def outcome(self) -> Any:
        """Return the agent's timings and final vector; see ``Node.result``."""
        return self.work.result()


if __name__ == "__main__":
    rounds = int(sys.argv[1])
    names = run_nameserver()
    try:
        agents = [run_agent(f"a{i}", base=Averaging) for i in range(AGENTS)]
        addresses = [agent.prepare(i, rounds) for i, agent in enumerate(agents)]
        for i, agent in enumerate(agents):
            for j in Node(i, rounds).neighbours:
                agent.connect(addresses[j], handler="heard")
        # Wait for the subscriptions to take effect. ZeroMQ does not confirm them, and drops earlier messages.
        time.sleep(1.0)
        for agent in agents:
            agent.begin()
        while not all(agent.finished() for agent in agents):
            time.sleep(0.25)
        figures(rounds, [agent.outcome() for agent in agents])
    finally:
        names.shutdown()
