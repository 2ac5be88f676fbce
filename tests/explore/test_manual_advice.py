"""Test that a search which follows the manual's advice finds two bugs after public reports."""

import asyncio
import contextlib
import itertools

import networkx as nx
import pytest

import vicinal
from vicinal.agents import Register, linearizable

pytestmark = pytest.mark.extended("searches of many thousand steps")

STEPS = 60_000  # each of the first four seeds finds each bug within these
SERVERS = ["s1", "s2", "s3"]


async def every(period, action):
    while True:
        await asyncio.sleep(period)
        action()


async def raft_register(node):
    """Raft for one register. With the bug, a leader answers reads without asking a majority."""
    if node.id not in SERVERS:
        return await register_client(node)
    peers, store = [s for s in SERVERS if s != node.id], node.store
    term, vote, log = store.get("hard", (0, None, ()))
    role, commit, waiting, deadline = "follower", 0, {}, node.time() + node.random.uniform(0.15, 0.3)

    def last():
        return (log[-1][0] if log else 0, len(log))

    def append(value):
        nonlocal log
        log += ((term, value),)
        replicate()

    def replicate():
        for peer in peers:
            node.send(peer, ("append", term, log))

    def value_at(index):
        return next((value for _, value in reversed(log[:index]) if value is not None), None)

    def tick():
        nonlocal term, vote, role, deadline
        if role == "leader":
            replicate()
        elif node.time() > deadline:
            term, vote, role, deadline = (
                term + 1,
                node.id,
                "candidate",
                node.time() + node.random.uniform(0.15, 0.3),
            )
            for peer in peers:
                node.send(peer, ("ask", term, last()))
        save()

    def save():
        store["hard"] = (term, vote, log)
        node.state.update(role=role, term=term, value=value_at(commit))

    ticks = asyncio.create_task(every(0.05, tick))  # noqa: F841, RUF006
    async for message in node:
        sender, (kind, *rest) = message
        if kind in ("read", "write"):
            if role != "leader":
                node.reply(message, ("not leader",))
            elif kind == "read" and node.rules["bug"] and commit and log[commit - 1][0] == term:
                node.reply(message, ("ok", value_at(commit)))
            else:
                append(rest[0] if rest else None)
                waiting[len(log)] = message
        else:
            if rest[0] > term:
                term, vote, role, commit, waiting = rest[0], None, "follower", 0, {}
            if rest[0] < term:
                node.send(sender, ("newer", term))
            elif kind == "ask" and vote in (None, sender) and rest[1] >= last():
                vote, deadline = sender, node.time() + node.random.uniform(0.15, 0.3)
                node.send(sender, ("vote", term))
            elif kind == "vote" and role == "candidate":
                role = "leader"
                append(None)
            elif kind == "append":
                role, deadline = "follower", node.time() + node.random.uniform(0.15, 0.3)
                if (rest[1][-1][0], len(rest[1])) > last():
                    log = rest[1]
                node.send(sender, ("ack", term, len(rest[1])))
            elif kind == "ack" and role == "leader":
                commit = max(commit, rest[1])
                for index in [index for index in waiting if index <= commit]:
                    node.reply(waiting.pop(index), ("ok", value_at(index)))
        save()


async def register_client(node):
    servers = itertools.cycle(SERVERS)
    server = next(servers)
    for k in itertools.count(1):
        await asyncio.sleep(node.random.uniform(0.2, 0.4))
        request = ("write", k) if node.id == "writer" else ("read",)
        with contextlib.suppress(TimeoutError), node.operation(*request) as op:
            async with asyncio.timeout(0.25):
                try:
                    while (answer := await node.call(server, request))[0] != "ok":
                        server = next(servers)
                        await asyncio.sleep(0.02)
                except asyncio.CancelledError:
                    server = next(servers)
                    raise
            if request[0] == "read":
                op.result = answer[1]


def explore_register(*, bug, **options):
    clients = ["writer", "reader"]
    graph = nx.compose(nx.complete_graph(SERVERS), nx.complete_bipartite_graph(SERVERS, clients))
    options |= {"duration": 4, "eventually": [linearizable(Register())], "rules": {"bug": bug}}
    # The protocol does not tolerate duplicates.
    return vicinal.explore(graph, raft_register, spare=clients, without=["duplicate"], **options)


def test_spared_clients_see_the_stale_read_of_a_deposed_leader():
    with pytest.raises(vicinal.Failure, match=r"^linearizable") as caught:
        explore_register(bug=True, shrink=False, steps=STEPS)
    assert any(event["kind"] == "cut" for event in caught.value.faults["event"])


def test_the_right_register_passes_with_spared_clients():
    assert explore_register(bug=False, steps=STEPS).operations


async def membership(node):
    """Gossip counts of heartbeats. With the bug, a restarted member seems dead until its count catches up."""
    node.store["starts"] = starts = node.store.get("starts", 0) + 1
    beats, seen = (
        {node.id: 0 if node.rules["bug"] else 1000 * starts},
        dict.fromkeys(node.neighbours, node.time()),
    )

    def tick():
        beats[node.id] += 1
        node.send(node.neighbours[beats[node.id] % len(node.neighbours)], beats)
        node.state["dead"] = [name for name, time in seen.items() if node.time() - time > 1]

    ticks = asyncio.create_task(every(0.1, tick))  # noqa: F841, RUF006
    async for _, digest in node:
        for name, beat in digest.items():
            if name != node.id and beat > beats.get(name, 0):
                beats[name], seen[name] = beat, node.time()


def nobody_is_dead(net):
    for name, state in net.states.items():
        assert not state["dead"], f"{name} takes {state['dead']} for dead"


def explore_membership(*, bug, **options):
    options |= {"duration": 20, "eventually": [nobody_is_dead], "rules": {"bug": bug}}
    return vicinal.explore(nx.complete_graph("abcd"), membership, **options)


def test_a_short_quiet_time_shows_a_bug_that_heals():
    with pytest.raises(vicinal.Failure, match=r"^nobody_is_dead"):
        explore_membership(bug=True, quiet=3, shrink=False, steps=STEPS)


def test_the_right_membership_passes_with_a_short_quiet_time():
    assert explore_membership(bug=False, quiet=3, steps=STEPS).complete_runs
