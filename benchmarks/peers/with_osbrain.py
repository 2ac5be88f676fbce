"""The neighbour averaging benchmark in the osBrain framework, with one process per agent and ZeroMQ PUB/SUB.

The job's option ``serializer`` is "pickle", which is osBrain's default, or "raw".
"""

import time
from typing import Any

from osbrain import Agent, run_agent, run_nameserver

from benchmarks.peers.work import Job, Node, Outgoing, list_neighbours, pack, print_figures, read_job, unpack


class Averaging(Agent):
    """An osBrain agent that averages with its neighbours. Its methods are called remotely."""

    def prepare(self, me: int, job: Job) -> Any:
        """Initialise the agent and return the address to which its neighbours connect."""
        self.work = Node(me, job)
        self.sends_bytes = job["serializer"] == "raw"
        return self.bind("PUB", alias="out", serializer=job["serializer"])

    def tell(self, outgoing: Outgoing) -> None:
        """Publish these messages to all neighbours."""
        me = self.work.me
        for round_, x in outgoing:
            self.send("out", pack(me, round_, x) if self.sends_bytes else (me, round_, x))

    def heard(self, message: Any) -> None:
        """Process a message delivered by osBrain."""
        self.tell(self.work.hear(*(unpack(message) if self.sends_bytes else message)))

    def begin(self) -> None:
        """Send the first message."""
        self.tell(self.work.start())

    def finished(self) -> bool:
        """Return whether all rounds are complete."""
        return self.work.done

    def outcome(self) -> Any:
        """Return the agent's final vector and measurements; see ``Node.result``."""
        return self.work.result()


if __name__ == "__main__":
    job = read_job()
    names = run_nameserver()
    try:
        agents = [run_agent(f"a{i}", base=Averaging) for i in range(job["agents"])]
        addresses = [agent.prepare(i, job) for i, agent in enumerate(agents)]
        for i, agent in enumerate(agents):
            for j in list_neighbours(i, job):
                agent.connect(addresses[j], handler="heard")
        # Wait for the subscriptions to take effect. ZeroMQ does not confirm them, and drops earlier messages.
        time.sleep(1.0)
        for agent in agents:
            agent.begin()
        while not all(agent.finished() for agent in agents):
            time.sleep(0.25)
        print_figures(job, [agent.outcome() for agent in agents])
    finally:
        names.shutdown()
