"""Twelve bugs that need several faults in order, in four protocols, for ``benchmarks.explore --module``.

A language model wrote them. Each protocol is correct unless ``rules["bug"]`` names one of ``BUGS``. No run is
known that shows ``late-change-accepted``, which follows from reading the protocol.
"""

import asyncio

import networkx as nx

from vicinal.agents import KeyValue, linearizable


async def serve(node, period, tick, handle):
    async def ticks():
        while True:
            tick()
            await asyncio.sleep(period)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(ticks())
        async for message in node:
            handle(message, *message.body)


# A register. A master keeps it on disk, and the server that holds the master's lease
# answers reads from its cache.
TERM, CACHES = 1.0, ["s1", "s2"]


async def register(node):
    await (master if node.id == "master" else server if node.id in CACHES else client)(
        node, node.rules["bug"]
    )


async def master(node, bug):
    store = node.store
    until = node.time() + TERM if "holder" in store and bug != "master-forgets-lease" else 0
    async for sender, (kind, *rest) in node:
        version, value = store.get("value", (0, None))
        if kind == "lease" and (store.get("holder") == sender or node.time() >= until):
            store["holder"], until = sender, node.time() + TERM
            node.send(sender, ("grant", rest[0], version, value))
        elif kind == "write" and store.get("holder") == sender:
            (writer, called), new = rest
            if called > store.get(writer, -1):
                store[writer], store["value"] = called, (version + 1, new)
                node.send(sender, ("written", rest[0], version + 1, new))


async def server(node, bug):
    state, started, waiting = node.state, node.time(), {}
    state.update(leader=False, until=0, version=-1, value=None)

    def tick():
        state["leader"] = node.time() + 0.35 < state["until"]
        node.send("master", ("lease", node.time()))

    def handle(message, kind, *rest):
        if kind == "grant":
            if rest[0] < started and bug != "grant-from-before-restart":
                return
            state["until"] = max(
                state["until"], (node.time() if bug == "lease-from-reply" else rest[0]) + TERM
            )
            if bug == "cache-kept-between-terms" and state["version"] >= 0:
                return
        if kind in ("grant", "written"):
            if rest[1] > state["version"]:
                state["version"], state["value"] = rest[1:]
            if kind == "written" and rest[0] in waiting:
                node.reply(waiting.pop(rest[0]), None)
        elif state["leader"] if bug == "lease-checked-by-timer" else node.time() < state["until"]:
            if kind == "read":
                node.reply(message, state["value"])
            else:
                waiting[message.sender, rest[0]] = message
                node.send("master", ("write", (message.sender, rest[0]), rest[2]))

    await serve(node, 0.3, tick, handle)


async def client(node, bug):
    target = 0
    while True:
        await asyncio.sleep(0.2)
        kind, *rest = node.random.choice([("read", "x"), ("write", "x", node.random.randrange(10**6))])
        try:
            with node.operation(kind, *rest) as operation:
                async with asyncio.timeout(0.4):
                    operation.result = await node.call(CACHES[target], (kind, node.time(), *rest))
        except TimeoutError:
            target = 1 - target


# Two-phase commit, one transaction after another. A participant in doubt asks the coordinator and its peer.
async def commit(node):
    bug, store, state = node.rules["bug"], node.store, node.state
    answered, refused, since = set(), set(), node.time()

    def coordinator_tick():
        number, phase = store.get("now", (0, "prepare"))
        for peer in node.neighbours:
            if peer not in answered:
                node.send(peer, (phase, number))

    def coordinator_handle(message, kind, about):
        number, phase = store.get("now", (0, "prepare"))
        if about == number and (kind in ("yes", "no") if phase == "prepare" else kind == "ack"):
            answered.add(message.sender)
            if kind == "no" or len(answered) == 2:
                answered.clear()
                store["now"] = (
                    (number + 1, "prepare")
                    if kind == "ack"
                    else (number, "abort" if kind == "no" else "commit")
                )
                if kind != "ack":
                    state["decided"] = store["now"]
                    coordinator_tick()

    def tick():
        if "doubt" in store and node.time() > since + 0.6:
            node.send("p2" if node.id == "p1" else "p1", ("ask", store["doubt"]))

    def handle(message, kind, number):
        nonlocal since
        known = store.get(f"t{number}", "abort" if number in refused else None)
        if kind == "prepare":
            if known is None:
                store[f"t{number}"], store["doubt"], since = "prepared", number, node.time()
            node.send("tm", ("no" if known == "abort" else "yes", number))
        elif kind == "ask":
            if known is None and bug == "refusal-not-stored":
                refused.add(number)
            elif known is None:
                store[f"t{number}"] = "abort"
            if known != "prepared":
                node.send(message.sender, (known or "abort", number))
            elif bug == "restart-in-doubt-aborts" and node.time() < since + 0.3 and since == started:
                store[f"t{number}"] = "abort"
        else:
            if known in (None, "prepared"):
                store[f"t{number}"] = kind
            state["decided"] = (number, store.get(f"t{number}", kind))
            if store.get("doubt") == number:
                del store["doubt"]
            if message.sender == "tm":
                node.send("tm", ("ack", number))

    started = since
    await serve(node, 0.25, *((coordinator_tick, coordinator_handle) if node.id == "tm" else (tick, handle)))


def outcomes_agree(net):
    for state in net.states.values():
        if "decided" in state:
            number, outcome = state["decided"]
            assert net.memory.setdefault(number, outcome) == outcome, number


# A follower copies a counter. If it is more than five entries behind, it gets a snapshot in two parts.
async def snapshots(node):
    bug, store, state, parts = node.rules["bug"], node.store, node.state, {}
    if node.id == "leader":
        store.setdefault("index", 0)

        def tick():
            store["index"] += 1

        def handle(message, kind, index):
            if store["index"] - index > 5:
                for part in (0, 1):
                    node.send(message.sender, ("part", store["index"], part))
            else:
                node.send(message.sender, ("entries", index, store["index"]))

        await serve(node, 0.2, tick, handle)

    def tick():
        state["copy"] = store.get("copy", (0, 0, 0))
        node.send("leader", ("have", state["copy"][0]))

    def handle(message, kind, index, rest):
        have, first, second = store.get("copy", (0, 0, 0))
        if kind == "entries" and index == have < rest:
            store["copy"] = (rest, first + rest - have, second + rest - have)
            parts["floor"] = rest
        elif kind == "part" and index > (
            parts.get("floor", 0) if bug == "old-snapshot-after-restart" else have
        ):
            if rest == 0:
                parts["first"] = index
            elif "first" in parts and parts["first"] == index:
                store["copy"], parts["floor"] = (index, parts.pop("first"), index), index

    await serve(node, 0.3, tick, handle)


def copies_are_whole_and_grow(net):
    for name, state in net.states.items():
        if "copy" in state:
            assert len(set(state["copy"])) == 1, name
            assert state["copy"][0] >= net.memory.get(name, 0), name
            net.memory[name] = state["copy"][0]


# Two replicas and a witness, which names the leader and the replicas that are in step.
# Only those may take over.
async def mirror(node):
    bug, store, state = node.rules["bug"], node.store, node.state
    peer, heard, acked, memory = {"a": "b", "b": "a"}.get(node.id), dict.fromkeys("ab", node.time()), 0, {}
    # A view has the epoch, the leader, and whether the other replica is in step.
    store.setdefault("view", (0, "a", True))
    marks = memory if bug == "joining-not-stored" else store
    if node.id == "witness":
        if bug == "witness-forgets-lag":
            store["view"] = (*store["view"][:2], True)
        async for sender, (kind, about, both) in node:
            (epoch, leader, in_step), heard[sender] = store["view"], node.time()
            if sender != leader and in_step and node.time() > heard[leader] + 0.6:
                store["view"] = (epoch + 1, sender, False)
            elif kind == "change" and sender == leader and (about == epoch or bug == "late-change-accepted"):
                store["view"] = (epoch + 1, leader, both)
            node.send(sender, ("view", store["view"], None))

    def tick():
        epoch, leader, in_step = store["view"]
        joining, request = marks.get("joining") == epoch, ("ping", epoch, None)
        if leader == node.id:
            log = store.get("log", (0, ()))[1]
            if in_step or joining or acked < len(log) or not log:
                if not in_step and (not joining or bug == "commits-alone-while-joining"):
                    state["committed"] = log
                log += (node.random.getrandbits(16),)
            else:
                marks["joining"], joining = epoch, True
            store["log"] = (epoch, log)
            node.send(peer, ("log", store["view"], log))
            if joining or (in_step and node.time() > heard[peer] + 0.6):
                request = ("change", epoch, joining)
        node.send("witness", request)

    def handle(message, kind, view, rest):
        nonlocal acked
        if view[0] > store["view"][0]:
            store["view"], acked, heard[peer] = view, 0, node.time()
        epoch, log = store.get("log", (0, ()))
        if kind == "log" and view[0] == store["view"][0]:
            store["log"] = max((view[0], rest), (epoch, log), key=lambda pair: (pair[0], len(pair[1])))
            node.send(peer, ("ack", view, len(rest)))
        elif kind == "ack" and view[0] == store["view"][0]:
            acked, heard[peer] = max(acked, rest), node.time()
            if view[2]:
                state["committed"] = log[:acked]

    await serve(node, 0.2, tick, handle)


def commits_agree(net):
    for name, state in net.states.items():
        mine, longest = state.get("committed", ()), net.memory.get("longest", ())
        assert mine[: len(longest)] == longest[: len(mine)], name
        net.memory["longest"] = max(longest, mine, key=len)


# name -> graph, agent, the other arguments of `search`
PROTOCOLS = {
    "register": (
        dict.fromkeys(["master", "c1", "c2"], CACHES),
        register,
        {"duration": 8, "eventually": [linearizable(KeyValue())]},
    ),
    "commit": (nx.complete_graph(["tm", "p1", "p2"]), commit, {"duration": 8, "always": [outcomes_agree]}),
    "snapshots": (
        {"leader": ["f1", "f2"]},
        snapshots,
        {"duration": 8, "always": [copies_are_whole_and_grow]},
    ),
    "mirror": (nx.complete_graph(["witness", "a", "b"]), mirror, {"duration": 8, "always": [commits_agree]}),
}
BUGS = [
    ("register", "lease-checked-by-timer"),
    ("register", "lease-from-reply"),
    ("register", "master-forgets-lease"),
    ("register", "grant-from-before-restart"),
    ("register", "cache-kept-between-terms"),
    ("commit", "refusal-not-stored"),
    ("commit", "restart-in-doubt-aborts"),
    ("snapshots", "old-snapshot-after-restart"),
    ("mirror", "witness-forgets-lag"),
    ("mirror", "late-change-accepted"),
    ("mirror", "commits-alone-while-joining"),
    ("mirror", "joining-not-stored"),
]
