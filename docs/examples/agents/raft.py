"""A key-value store on Raft (Ongaro and Ousterhout, 2014), and its clients.

Agents whose id starts with "client" are clients, and all others are servers. Each
server is a neighbour of every agent. There are no snapshots and no changes of
membership.

The rules may change each time in ``SECONDS``. Two more rules switch on shortcuts
that look harmless, and that ``explore`` refutes:

- ``local_reads``: the leader answers reads alone, although it may be deposed.
- ``no_sessions``: a request that a client repeats is applied again.
"""

import asyncio
import itertools
from dataclasses import dataclass
from typing import NamedTuple

from vicinal.agents import KeyValue, linearizable

SECONDS = {
    "heartbeat": 0.1,
    "election_timeout": 0.25,  # a follower waits up to twice as long
    "call_timeout": 0.15,
    "client_pause": 0.2,  # the longest between two operations
}
BATCH = 20  # the most entries in one message

consistent = linearizable(KeyValue(initial=""))


class Entry(NamedTuple):
    term: int
    client: str | None = None
    number: int = 0
    command: tuple = ()


@dataclass
class AskVote:
    term: int
    last: tuple[int, int]  # the term of the last entry, and the log's length


@dataclass
class Vote:
    term: int
    granted: bool


@dataclass
class Append:
    term: int
    start: int
    previous_term: int
    commit: int
    entries: list[Entry]


@dataclass
class Appended:
    term: int
    ok: bool


@dataclass
class Request:
    number: int
    command: tuple


@dataclass
class Response:
    ok: bool
    result: str | None = None


async def raft(node):
    await (run_client(node) if is_client(node.id) else Server(node).run())


def is_client(name):
    return str(name).startswith("client")


def seconds(node, name):
    return node.rules.get(name, SECONDS[name])


async def ask(node, peer, body):
    """Return the peer's reply, or None if none arrives in time."""
    try:
        async with asyncio.timeout(seconds(node, "call_timeout")):
            return await node.call(peer, body)
    except TimeoutError:
        return None


async def run_client(node):
    shuffled = node.random.sample(node.neighbours, len(node.neighbours))
    servers = itertools.cycle(shuffled)
    server = next(servers)
    node.state["completed"] = 0
    while True:
        await asyncio.sleep(node.random.uniform(0, seconds(node, "client_pause")))
        number = node.store["number"] = node.store.get("number", 0) + 1
        key = node.random.choice("xy")
        name = node.random.choice(["read", "read", "write", "append"])
        value = f"{node.id[-1]}{number} "
        command = (name, key) if name == "read" else (name, key, value)
        with node.operation(*command) as op:
            while True:
                response = await ask(node, server, Request(number, command))
                if response and response.ok:
                    break
                server = next(servers)
                await asyncio.sleep(seconds(node, "call_timeout") / 10)
            op.result = response.result
        node.state["completed"] += 1


@dataclass
class Follower:
    """What the leader knows about another server's log."""

    next: int
    match: int = 0


class Server:
    """One server. The first entry of its log is a placeholder."""

    def __init__(self, node):
        self.node = node
        self.peers = [name for name in node.neighbours if not is_client(name)]
        self.majority = (len(self.peers) + 1) // 2 + 1
        self.term = node.store.get("term", 0)
        self.vote = node.store.get("vote")
        self.log = list(node.store.get("log", [Entry(0)]))
        self.role = "follower"
        self.votes = set()
        self.followers = {}
        self.commit = 0
        self.data = {}
        self.sessions = {}  # client -> its latest number, and that result
        self.waiting = {}  # (client, number) -> the message to reply to
        self.postpone_election()

    async def run(self):
        async with asyncio.TaskGroup() as self.tasks:
            self.tasks.create_task(self.watch_leader())
            self.save()
            async for message in self.node:
                match body := message.body:
                    case AskVote():
                        self.node.reply(message, self.on_ask(message.sender, body))
                    case Append():
                        self.node.reply(message, self.on_append(body))
                    case Request():
                        self.on_request(message)
                self.save()

    def save(self):
        # A step is atomic, and its messages leave only after these writes.
        self.node.store.update(term=self.term, vote=self.vote)
        self.node.state.update(
            role=self.role,
            term=self.term,
            last_8_terms=[entry.term for entry in self.log[1:][-8:]],
            entries=len(self.log) - 1,
            commit=self.commit,
        )

    def write_log(self, start, entries):
        self.log[start:] = entries
        self.node.store["log"] = self.log

    def observe(self, term):
        """Become a follower on hearing of a later term."""
        if term > self.term:
            if self.role == "leader":
                self.postpone_election()
            self.term = term
            self.vote = None
            self.role = "follower"

    def start_call(self, peer, body, on_reply):
        """Call a server in a task, and handle a reply that is still current."""

        async def call():
            if reply := await ask(self.node, peer, body):
                self.observe(reply.term)
                if body.term == self.term:
                    on_reply(peer, body, reply)
                self.save()

        self.tasks.create_task(call())

    # Elections

    def postpone_election(self):
        wait = seconds(self.node, "election_timeout")
        self.deadline = self.node.time() + self.node.random.uniform(wait, 2 * wait)

    async def watch_leader(self):
        while True:
            deadline = self.deadline
            await asyncio.sleep(deadline - self.node.time())
            if self.deadline == deadline:
                self.postpone_election()
                if self.role != "leader":
                    self.start_election()

    def start_election(self):
        self.term += 1
        self.role = "candidate"
        self.vote = self.node.id
        self.votes = {self.node.id}
        self.save()
        for peer in self.peers:
            self.start_call(peer, AskVote(self.term, self.last()), self.on_vote)

    def last(self):
        return self.log[-1].term, len(self.log)

    def on_ask(self, candidate, asked):
        self.observe(asked.term)
        is_free = asked.term == self.term and self.vote in (None, candidate)
        granted = is_free and asked.last >= self.last()
        if granted:
            self.vote = candidate
            self.postpone_election()
        return Vote(self.term, granted)

    def on_vote(self, voter, asked, vote):
        if vote.granted:
            self.votes.add(voter)
        if self.role == "candidate" and len(self.votes) >= self.majority:
            self.role = "leader"
            self.followers = {peer: Follower(len(self.log)) for peer in self.peers}
            # Committing this entry commits all earlier ones.
            self.write_log(len(self.log), [Entry(self.term)])
            self.tasks.create_task(self.lead(self.term))

    # Replication

    async def lead(self, term):
        while self.term == term:
            self.replicate()
            await asyncio.sleep(seconds(self.node, "heartbeat"))

    def replicate(self):
        for peer, follower in self.followers.items():
            start = follower.next
            previous = self.log[start - 1]
            entries = self.log[start : start + BATCH]
            append = Append(self.term, start, previous.term, self.commit, entries)
            self.start_call(peer, append, self.on_appended)

    def has_entry(self, index, term):
        return index < len(self.log) and self.log[index].term == term

    def on_append(self, append):
        self.observe(append.term)
        if append.term < self.term:
            return Appended(self.term, ok=False)
        self.role = "follower"
        self.postpone_election()
        if not self.has_entry(append.start - 1, append.previous_term):
            return Appended(self.term, ok=False)
        for offset, entry in enumerate(append.entries):
            if not self.has_entry(append.start + offset, entry.term):
                self.write_log(append.start + offset, append.entries[offset:])
                break
        self.apply_until(min(append.commit, append.start - 1 + len(append.entries)))
        return Appended(self.term, ok=True)

    def on_appended(self, peer, append, reply):
        follower = self.followers[peer]
        if not reply.ok:
            follower.next = max(follower.match + 1, append.start - BATCH // 2)
            return
        follower.match = max(follower.match, append.start - 1 + len(append.entries))
        follower.next = follower.match + 1
        matches = [each.match for each in self.followers.values()]
        agreed = sorted([*matches, len(self.log) - 1])[-self.majority]
        # A majority does not make an entry of an earlier term safe.
        if self.log[agreed].term == self.term:
            self.apply_until(agreed)

    # The store

    def on_request(self, message):
        client, request = message
        if self.role != "leader":
            self.node.reply(message, Response(ok=False))
        elif request.command[0] == "read" and self.node.rules.get("local_reads"):
            self.node.reply(message, Response(True, self.execute(*request.command)))
        else:
            self.waiting[client, request.number] = message
            entry = Entry(self.term, client, request.number, request.command)
            self.write_log(len(self.log), [entry])
            self.replicate()

    def apply_until(self, index):
        for _, client, number, command in self.log[self.commit + 1 : index + 1]:
            self.commit += 1
            if client is None:
                continue
            latest, result = self.sessions.get(client, (0, None))
            if number > latest or self.node.rules.get("no_sessions"):
                result = self.execute(*command)
                self.sessions[client] = number, result
            message = self.waiting.pop((client, number), None)
            if message and number >= latest:
                self.node.reply(message, Response(True, result))

    def execute(self, name, key, value=None):
        old = self.data.get(key, "")
        if name == "read":
            return old
        self.data[key] = value if name == "write" else old + value
        return None


def clients_are_served(net):
    clients = filter(is_client, net.states)
    return all(net.states[client]["completed"] for client in clients)
