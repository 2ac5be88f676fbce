"""The Raft of raft.py with snapshots, so that it can be left running.

A server replaces the entries that it has applied by their result. A follower that
lacks such entries gets the leader's snapshot instead. ``rules["snapshot_every"]``
is the number of entries between two snapshots. The data must fit into the store,
and into one message.
"""

from dataclasses import dataclass

from raft import BATCH, Append, Entry, Server, is_client, run_client

SNAPSHOT_EVERY = 20


@dataclass
class Snapshot:
    """The result of all entries up to and including the one at ``index``."""

    index: int
    data: dict
    sessions: dict


@dataclass
class Install(Append):
    """Entries that follow a snapshot."""

    snapshot: Snapshot


class Log:
    """A list that has forgotten all entries before the index ``first``."""

    def __init__(self, first, entries):
        self.first = first
        self.entries = entries

    def __len__(self):
        return self.first + len(self.entries)

    def __getitem__(self, index):
        if isinstance(index, slice):
            indices = range(len(self))[index]
            return [self[k] for k in range(max(indices.start, self.first), indices.stop)]
        position = range(len(self))[index] - self.first
        # A forgotten entry is committed, so no leader needs its term any more.
        return self.entries[position] if position >= 0 else Entry(0)


async def raft_with_snapshots(node):
    await (run_client(node) if is_client(node.id) else SnapshotServer(node).run())


class SnapshotServer(Server):
    """A server whose log begins with the last entry that its snapshot covers."""

    def __init__(self, node):
        super().__init__(node)
        self.restore(node.store.get("snapshot", Snapshot(0, {}, {})), self.log)

    def restore(self, snapshot, entries):
        """Continue from a snapshot, and from the entries that begin at its index."""
        self.snapshot = snapshot
        self.log = Log(snapshot.index, entries)
        self.commit = snapshot.index
        self.data = dict(snapshot.data)
        self.sessions = dict(snapshot.sessions)

    def keep(self, snapshot, entries):
        self.restore(snapshot, entries)
        # Both are written in one step, so no crash can come between them.
        self.node.store.update(snapshot=snapshot, log=entries)
        logged = {(entry.client, entry.number) for entry in entries}
        self.waiting = {key: x for key, x in self.waiting.items() if key in logged}

    def write_log(self, start, entries):
        self.log.entries[start - self.log.first :] = entries
        self.node.store["log"] = self.log.entries

    def has_entry(self, index, term):
        return index < self.log.first or super().has_entry(index, term)

    def apply_until(self, index):
        super().apply_until(index)
        every = self.node.rules.get("snapshot_every", SNAPSHOT_EVERY)
        if self.commit >= self.snapshot.index + every:
            snapshot = Snapshot(self.commit, self.data, self.sessions)
            self.keep(snapshot, self.log[self.commit :])

    def replicate(self):
        for peer, follower in self.followers.items():
            start = max(follower.next, self.log.first + 1)
            entries = self.log[start : start + BATCH]
            fields = self.term, start, self.log[start - 1].term, self.commit, entries
            is_behind = follower.next < start
            body = Install(*fields, self.snapshot) if is_behind else Append(*fields)
            self.start_call(peer, body, self.on_appended)

    def on_append(self, append):
        if isinstance(append, Install) and append.term >= self.term:
            index = append.snapshot.index
            # A log that has this entry must stay, since later ones may have counted
            # towards a majority.
            if not self.has_entry(index, append.previous_term):
                self.keep(append.snapshot, [Entry(append.previous_term)])
        return super().on_append(append)

    def on_request(self, message):
        # Without a majority, the clients' repetitions would fill the leader's store.
        client, request = message
        pending = [(x.client, x.number) for x in self.log[self.commit + 1 :]]
        if self.role == "leader" and (client, request.number) in pending:
            self.waiting[client, request.number] = message
        else:
            super().on_request(message)
