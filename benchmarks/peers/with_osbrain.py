"""osBrain, a process an agent, PUB and SUB over ZeroMQ: ``ROUNDS``."""

from __future__ import annotations

import sys
import time
from typing import Any

from osbrain import Agent, run_agent, run_nameserver

from benchmarks.peers.work import AGENTS, Node, Words, figures


class Averaging(Agent):
    """One agent; its methods are called from afar."""

    def prepare(self, me: int, rounds: int) -> Any:
        """The address that its neighbours are to connect to."""
        self.work = Node(me, rounds)
        return self.bind("PUB", alias="out")

    def tell(self, words: Words) -> None:
        """Say them to all neighbours."""
        for round_, x in words:
            self.send("out", (self.work.me, round_, x))

    def heard(self, message: Any) -> None:
        """Called by osBrain."""
        self.tell(self.work.hear(*message))

    def begin(self) -> None:
        """Say the first word."""
        self.tell(self.work.start())

    def finished(self) -> bool:
        """Whether it has its result."""
        return self.work.done

    def outcome(self) -> Any:
        """See ``BeliefNode.result``."""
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
        time.sleep(
            1.0
        )  # nothing tells when a subscription of ZeroMQ is there, and what is said before is lost
        for agent in agents:
            agent.begin()
        while not all(agent.finished() for agent in agents):
            time.sleep(0.25)
        figures(rounds, [agent.outcome() for agent in agents])
    finally:
        names.shutdown()
