"""A key-value store on Raft (Ongaro and Ousterhout, 2014), with clients that mark their operations.

Agents whose id starts with "client" are clients, and all others are servers. Each server is a neighbour of
every agent. There are no snapshots and no changes of membership.

Two rules switch on shortcuts that look harmless, and that ``explore`` refutes:

- ``local_reads``: the leader answers reads from its own data, although it may have been deposed.
- ``no_sessions``: a request that a client repeats is applied again.
"""

import asyncio
import contextlib
import itertools
from dataclasses import dataclass

from vicinal.agents import KeyValue, linearizable

HEARTBEAT, ELECTION_TIMEOUT, RETRY = 0.1, (0.25, 0.5), 0.15
BATCH = 20  # the most entries in one message

consistent = linearizable(KeyValue(initial=""))


async def raft(node):
    await (run_client(node) if node.id.startswith("client") else Server(node).run())


async def run_client(node):
    servers = itertools.cycle(node.random.sample(node.neighbours, len(node.neighbours)))
    server = next(servers)
    node.state["completed"] = 0
    while True:
        await asyncio.sleep(node.random.uniform(0, 0.2))
        number = node.store["number"] = node.store.get("number", 0) + 1
        key, value = node.random.choice("xy"), f"{node.id[-1]}{number} "
        command = node.random.choice(
            [("read", key), ("read", key), ("write", key, value), ("append", key, value)]
        )
        with node.operation(*command) as op:
            while (reply := await ask(node, server, number, command)) is None or not reply["ok"]:
                server = next(servers)
            op.result = reply["result"]
        node.state["completed"] += 1


async def ask(node, server, number, command):
    """Return the server's reply to a request, or None if none arrives in time."""
    node.send(server, {"type": "request", "number": number, "command": command})
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(RETRY):
            async for sender, reply in node:
                if reply["number"] == number and (reply["ok"] or sender == server):
                    return reply
    return None


@dataclass
class Follower:
    """What the leader knows about another server's log."""

    next: int
    match: int = 0


class Server:
    """One server. An entry of its log is (term, client, number, command), and the first is a placeholder."""

    def __init__(self, node):
        self.node, self.peers = node, [name for name in node.neighbours if not name.startswith("client")]
        self.majority = (len(self.peers) + 1) // 2 + 1
        self.term, self.vote = node.store.get("term", 0), node.store.get("vote")
        self.log = list(node.store.get("log", [(0, None, 0, None)]))
        self.role, self.votes, self.followers = "follower", set(), {}
        self.commit, self.data, self.sessions = 0, {}, {}
        self.postpone_election()

    async def run(self):
        while True:
            # A step is atomic, and its messages leave only after these writes.
            self.node.store.update(term=self.term, vote=self.vote, log=self.log)
            self.node.state.update(term=self.term, role=self.role, commit=self.commit)
            try:
                async with asyncio.timeout(self.deadline - self.node.time()):
                    sender, message = await self.node.receive()
            except TimeoutError:
                self.replicate() if self.role == "leader" else self.start_election()
                continue
            if message.get("term", 0) > self.term:
                if self.role == "leader":
                    self.postpone_election()
                self.term, self.vote, self.role = message["term"], None, "follower"
            getattr(self, "on_" + message.pop("type"))(sender, **message)

    def send(self, to, kind, **fields):
        self.node.send(to, {"type": kind, "term": self.term, **fields})

    # Elections

    def postpone_election(self):
        self.deadline = self.node.time() + self.node.random.uniform(*ELECTION_TIMEOUT)

    def start_election(self):
        self.term, self.role, self.vote, self.votes = self.term + 1, "candidate", self.node.id, {self.node.id}
        self.postpone_election()
        for peer in self.peers:
            self.send(peer, "ask_vote", last=(self.log[-1][0], len(self.log)))

    def on_ask_vote(self, sender, term, last):
        if term == self.term and self.vote in (None, sender) and last >= (self.log[-1][0], len(self.log)):
            self.vote = sender
            self.postpone_election()
            self.send(sender, "vote")

    def on_vote(self, sender, term):
        if term == self.term and self.role == "candidate":
            self.votes.add(sender)
            if len(self.votes) >= self.majority:
                self.role, self.followers = "leader", {peer: Follower(len(self.log)) for peer in self.peers}
                self.log.append((self.term, None, 0, None))  # committing it commits all earlier entries
                self.replicate()

    # Replication

    def replicate(self):
        self.deadline = self.node.time() + HEARTBEAT
        for peer, follower in self.followers.items():
            start = follower.next
            position = {"start": start, "previous": self.log[start - 1][0], "commit": self.commit}
            self.send(peer, "append", **position, entries=self.log[start : start + BATCH])

    def on_append(self, sender, term, start, previous, commit, entries):
        if term == self.term:
            self.role = "follower"
            self.postpone_election()
        if term < self.term or start > len(self.log) or self.log[start - 1][0] != previous:
            self.send(sender, "appended", ok=False, index=max(0, min(start - BATCH // 2, len(self.log)) - 1))
            return
        for index, entry in enumerate(entries, start):
            if index >= len(self.log) or self.log[index][0] != entry[0]:
                self.log[index:] = [entry]
        match = start - 1 + len(entries)
        self.apply_until(min(commit, match))
        self.send(sender, "appended", ok=True, index=match)

    def on_appended(self, sender, term, ok, index):
        if term != self.term or self.role != "leader":
            return
        follower = self.followers[sender]
        if ok:
            follower.match = max(follower.match, index)
        follower.next = min(max(follower.match, index) + 1, len(self.log))
        agreed = sorted([len(self.log) - 1, *(each.match for each in self.followers.values())])[
            -self.majority
        ]
        if self.log[agreed][0] == self.term:  # a majority does not make an entry of an earlier term safe
            self.apply_until(agreed)

    # The store

    def on_request(self, client, number, command):
        if self.role != "leader":
            self.node.send(client, {"number": number, "ok": False})
        elif command[0] == "read" and self.node.rules.get("local_reads"):
            self.node.send(client, {"number": number, "ok": True, "result": self.data.get(command[1], "")})
        else:
            self.log.append((self.term, client, number, command))
            self.replicate()

    def apply_until(self, index):
        for _, client, number, command in self.log[self.commit + 1 : index + 1]:
            self.commit += 1
            if client is None:
                continue
            if number > self.sessions.get(client, (0,))[0] or self.node.rules.get("no_sessions"):
                self.sessions[client] = number, self.execute(*command)
            if self.role == "leader" and self.sessions[client][0] == number:
                self.node.send(client, {"number": number, "ok": True, "result": self.sessions[client][1]})

    def execute(self, name, key, value=None):
        if name == "read":
            return self.data.get(key, "")
        self.data[key] = value if name == "write" else self.data.get(key, "") + value
        return None


def clients_are_served(net):
    return all(state["completed"] for name, state in net.states.items() if name.startswith("client"))
