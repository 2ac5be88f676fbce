"""Six protocols, each correct unless `rules["bug"]` names one of the mistakes in BUGS.

A model wrote them without seeing ``explore``, after its search was final. Do not tune the search on them.
Every run lasts 8 s. The `eventually` conditions assume that faults cease by 4.8 s, and that stores survive.
"""

# The protocols stay exactly as they were measured.
# ruff: noqa: B905, E501, SIM102, SIM105

import asyncio

import networkx as nx

LAST_WORK = 5.0  # no new work begins after this time


def clique(n):
    return nx.complete_graph([f"n{k}" for k in range(n)])


async def every(seconds, action):
    while True:
        await asyncio.sleep(seconds)
        action()


# Primary-backup with a view service. Two clients append to a log and read it.

SERVERS = ("s0", "s1")


async def view_service(node):
    bug, store = node.rules.get("bug"), node.store
    store.setdefault("view", (1, *SERVERS))
    heard = dict.fromkeys(SERVERS, node.time())
    node.state["view"] = list(store["view"])
    async for sender, (kind, synced) in node:
        number, primary, backup = store["view"]
        if kind == "ping":
            heard[sender] = node.time()
            if sender == primary and synced == number:
                store["synced"] = number
            alive = [name for name in SERVERS if node.time() - heard[name] < 0.35]
            ready = store.get("synced") == number or bug == "promote-unsynced"
            if primary not in alive:
                if backup in alive and ready:
                    store["view"] = (number + 1, backup, None)
            elif backup is not None and backup not in alive:
                store["view"] = (number + 1, primary, None)
            elif backup is None and len(alive) == 2:
                store["view"] = (number + 1, primary, next(name for name in alive if name != primary))
        node.state["view"] = list(store["view"])
        node.send(sender, ("view", *store["view"]))


async def replica(node):
    bug, store = node.rules.get("bug"), node.store
    view, log = tuple(store.get("view", (0, None, None))), list(store.get("log", ()))
    waiting, synced = {}, 0  # client -> request, time of arrival, length of the log
    node.state.update(view=list(view), length=len(log))

    def answer(stamp, length):
        for client, (request, arrived, needs) in list(waiting.items()):
            if arrived <= stamp and needs <= length:
                node.send(client, ("reply", request, log[:needs]))
                del waiting[client]

    def forward():
        if view[2] is None:
            answer(node.time(), len(log))
        else:
            node.send(view[2], ("sync", view[0], node.time(), list(log)))

    def tick():
        node.send("vs", ("ping", synced))
        if view[1] == node.id and (waiting or synced != view[0]):
            forward()

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(every(0.1, tick))
        async for sender, (kind, *m) in node:
            if kind == "view" and m[0] > view[0]:
                store["view"] = view = tuple(m)
                waiting.clear()
            elif kind == "read" and view[1] == node.id and bug == "local-read":
                node.send(sender, ("reply", m[0], list(log)))
            elif kind in ("read", "append") and view[1] == node.id:
                repeated = m[0] in log
                if bug == "dedup-not-replicated":
                    repeated = m[0] in store.get("handled", ())
                    store["handled"] = sorted({m[0], *store.get("handled", ())})
                if kind == "append" and not repeated:
                    store["log"] = log = [*log, m[0]]
                waiting[sender] = (m[0], node.time(), len(log))
                forward()
            elif kind == "sync":
                number, stamp, entries = m
                if number == view[0] or (bug == "old-primary-accepted" and number < view[0]):
                    newer = (number, len(entries)) > (store.get("copied", 0), len(log))
                    if newer or bug == "older-snapshot-installed":
                        store["log"] = log = list(entries)
                        store["copied"] = number
                    node.send(sender, ("synced", number, stamp, len(entries)))
            elif kind == "synced" and m[0] == view[0]:
                synced = view[0]
                answer(m[1], m[2])
            node.state.update(view=list(view), length=len(log))


async def log_client(node):
    store, view = node.store, (1, *SERVERS)
    node.state["busy"] = False
    while True:
        await asyncio.sleep(node.random.uniform(0.1, 0.3))
        if node.time() > LAST_WORK:
            return await asyncio.Event().wait()
        store["count"] = store.get("count", 0) + 1
        request, began = f"{node.id}.{store['count']}", node.time()
        kind = node.random.choice(("append", "read"))
        node.state["busy"] = True
        while node.state["busy"]:
            node.send(view[1], (kind, request))
            try:
                async with asyncio.timeout(0.25):
                    while node.state["busy"]:
                        what, *m = (await node.receive()).body
                        if what == "view" and m[0] > view[0]:
                            view = tuple(m)
                            node.send(view[1], (kind, request))
                        elif what == "reply" and m[0] == request:
                            node.state.update(
                                busy=False, last=[request, kind, began, node.time(), list(m[1])]
                            )
            except TimeoutError:
                node.send("vs", ("get", None))


async def primary_backup(node):
    await (view_service if node.id == "vs" else replica if node.id in SERVERS else log_client)(node)


def log_is_linearizable(net):
    replies = net.memory.setdefault("replies", {})
    for name, s in net.states.items():
        if "last" in s and s["last"][0] not in replies:
            request, kind, began, ended, log = s["last"]
            log = list(log)
            assert len(set(log)) == len(log), f"{name} saw an append applied twice"
            assert kind == "read" or request in log, f"{request} is not in its own reply"
            for other, (finished, earlier) in replies.items():
                assert log[: len(earlier)] == earlier[: len(log)], f"{request} and {other} saw different logs"
                assert finished >= began or len(log) >= len(earlier), (
                    f"{request} saw less than {other} before it"
                )
            replies[request] = (ended, log)


def clients_are_served(net):
    assert not any(s.get("busy") for s in net.states.values()), "a client still waits"


# Mutual exclusion after Suzuki and Kasami. The token is resent until its arrival is acknowledged.


async def token_mutex(node):
    bug, store = node.rules.get("bug"), node.store
    names = sorted((node.id, *node.neighbours))
    me = names.index(node.id)
    if "token" not in store:
        store["token"] = (0, [0] * len(names)) if me == 0 else None  # hops, and the requests served
    hops = {} if bug == "hop-count-not-stored" else store
    outbox = {} if bug == "handover-not-stored" else store
    tickets = {} if bug == "request-number-not-stored" else store
    asked, arrived = [0] * len(names), asyncio.Event()
    node.state.update(inside=False, waiting=False, holds=store["token"] is not None, sending=None)

    def pass_on():
        if store["token"] is None or node.state["inside"] or node.state["waiting"]:
            return
        count, served = store["token"]
        for k in [*range(me + 1, len(names)), *range(me)]:
            if asked[k] > served[k]:
                store["token"], outbox["out"] = None, (names[k], count + 1, served)
                node.state.update(holds=False, sending=names[k])
                node.send(names[k], ("token", count + 1, served))
                return

    def repeat():
        if outbox.get("out"):
            to, count, served = outbox["out"]
            node.send(to, ("token", count, served))
        if node.state["waiting"]:
            node.broadcast(("request", tickets["number"], None))

    async def work():
        while True:
            await asyncio.sleep(node.random.uniform(0.1, 0.5))
            if node.time() > LAST_WORK:
                return
            tickets["number"] = tickets.get("number", 0) + 1
            node.state["waiting"] = True
            if store["token"] is None:
                arrived.clear()
                node.broadcast(("request", tickets["number"], None))
                await arrived.wait()
            node.state.update(waiting=False, inside=True)
            await asyncio.sleep(0.08)
            node.state["inside"] = False
            finish()

    def finish():
        count, served = store["token"]
        store["token"] = (
            count,
            [max(n, tickets.get("number", 0)) if k == me else n for k, n in enumerate(served)],
        )
        pass_on()

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(work())
        tasks.create_task(every(0.15, repeat))
        async for sender, (kind, number, served) in node:
            if kind == "request":
                asked[names.index(sender)] = max(asked[names.index(sender)], number)
            elif kind == "token":
                node.send(sender, ("ack", number, None))
                if number > hops.get("hops", 0):
                    hops["hops"], store["token"] = number, (number, served)
                    node.state["holds"] = True
                    arrived.set()
            elif outbox.get("out") and outbox["out"][0] == sender:
                if outbox["out"][1] == number or bug == "any-ack-ends-handover":
                    outbox["out"] = node.state["sending"] = None
            if store["token"] is not None and not (node.state["inside"] or node.state["waiting"]):
                finish()  # which also drops a request from before a crash


def one_inside(net):
    inside = [name for name, s in net.states.items() if s.get("inside")]
    assert len(inside) <= 1, f"{inside} are in the critical section"


def nobody_starves(net):
    waiting = [name for name, s in net.states.items() if s.get("waiting")]
    assert not waiting, f"{waiting} still wait for the token"


# Termination detection by Mattern's four counters. A main job wanders among the workers and spawns side jobs.

WORKERS = ("w0", "w1", "w2")


async def detector(node):
    bug, store = node.rules.get("bug"), node.store
    previous, reports = None, {}
    while "over" not in store:
        node.state["over"] = False
        await asyncio.sleep(0.1)
        store["wave"] = wave = store.get("wave", 0) + 1
        missing = list(WORKERS)
        for _ in range(4):
            for name in missing:
                node.send(name, ("poll", wave, None))
            try:
                async with asyncio.timeout(0.1):
                    while missing:
                        sender, (its_wave, *report) = await node.receive()
                        if its_wave == wave and sender in missing:
                            reports[sender] = report
                            missing.remove(sender)
            except TimeoutError:
                pass
        if missing and not (bug == "silent-worker-unchanged" and len(reports) == len(WORKERS)):
            continue
        idle, sent, received = zip(*(reports[name] for name in WORKERS))
        counts = (sum(sent), sum(received))
        balanced = counts[0] == counts[1] or bug == "channels-ignored"
        if all(idle) and balanced and (counts == previous or bug == "single-wave"):
            store["over"] = True
        previous = counts if all(idle) else None
    node.state["over"] = True
    async for _ in node:
        pass


async def worker(node):
    store, wake = node.store, asyncio.Event()
    queue = list(store.get("queue", ["main"] if node.id == "w0" else []))
    seen, unacked = list(store.get("seen", ())), dict(store.get("unacked", {}))
    sent, others = store.get("sent", 0), [name for name in WORKERS if name != node.id]

    def save():
        store["queue"], store["seen"], store["unacked"], store["sent"] = queue, seen, unacked, sent
        node.state.update(queue=list(queue), sent=sent, received=len(seen))

    def repeat():
        for name, (to, job) in sorted(unacked.items()):
            node.send(to, ("job", name, job))

    async def work():
        nonlocal sent
        while True:
            while not queue:
                wake.clear()
                await wake.wait()
            await asyncio.sleep(node.random.uniform(0.06, 0.16))
            if queue.pop(0) == "main" and node.time() < LAST_WORK:
                jobs = ["main", "side"] if node.random.random() < 0.5 else ["main"]
                for to, job in zip(node.random.sample(others, 2), jobs):
                    sent += 1
                    unacked[f"{node.id}.{sent}"] = (to, job)
                    node.send(to, ("job", f"{node.id}.{sent}", job))
            save()

    save()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(work())
        tasks.create_task(every(0.2, repeat))
        async for sender, (kind, name, job) in node:
            if kind == "poll":
                node.send(sender, (name, not queue, sent, len(seen)))
                continue
            if kind == "ack":
                unacked.pop(name, None)
            else:
                node.send(sender, ("ack", name, None))
                if name not in seen:
                    seen.append(name)
                    queue.append(job)
                    wake.set()
            save()


async def termination(node):
    await (worker if node.id in WORKERS else detector)(node)


def not_announced_early(net):
    last = net.memory.setdefault("last", {})  # also of the workers that are down
    last.update(
        {name: (len(s["queue"]), s["sent"] - s["received"]) for name, s in net.states.items() if "queue" in s}
    )
    if net.states.get("detector", {}).get("over"):
        assert not any(jobs for jobs, _ in last.values()), "termination announced while a worker has a job"
        assert sum(flying for _, flying in last.values()) == 0, (
            "termination announced while a job is under way"
        )


def end_is_announced(net):
    assert net.states["detector"]["over"], "termination was not announced"


# Sagas. An order takes a unit from "stock" and one from "pay", or is compensated. Every fourth payment is declined.

STEPS = ("stock", "pay")


async def orchestrator(node):
    bug, store = node.rules.get("bug"), node.store
    orders, answers = list(store.get("orders", ())), {}
    node.state["orders"] = list(orders)

    def mark(order, status):
        orders[order : order + 1] = [status]
        store["orders"] = node.state["orders"] = list(orders)

    async def call(service, verb, order, tries):
        answer = answers[service, verb, order] = asyncio.get_running_loop().create_future()
        while tries and not answer.done():
            node.send(service, (verb, order))
            await asyncio.wait([answer], timeout=0.12)
            tries -= 1
        return answer.done() and answer.result()

    async def compensate(order, services):
        mark(order, "undoing")
        for service in reversed(services):
            await call(service, "undo", order, tries=10**6)
        mark(order, "undone")

    async def run(order):
        for k, service in enumerate(STEPS):
            if not await call(service, "do", order, tries=3):
                return await compensate(order, STEPS[:k] if bug == "timeout-means-not-done" else STEPS)
        mark(order, "done")

    async def take_orders():
        while True:
            await asyncio.sleep(node.random.uniform(0.15, 0.45))
            if node.time() > LAST_WORK:
                return
            mark(len(orders), "running")
            tasks.create_task(run(len(orders) - 1))

    async with asyncio.TaskGroup() as tasks:
        for order, status in enumerate(orders):
            if status == "undoing" and bug != "recovery-goes-forward":
                tasks.create_task(compensate(order, STEPS))
            elif status in ("running", "undoing"):
                tasks.create_task(run(order))
        tasks.create_task(take_orders())
        async for sender, (verb, order, ok) in node:
            answer = answers.get((sender, verb, order))
            if answer is not None and not answer.done():
                answer.set_result(ok)


async def service(node):
    bug, store = node.rules.get("bug"), node.store
    node.state["taken"] = store.setdefault("taken", 0)
    async for sender, (verb, order) in node:
        key = f"order {order}"
        record = store.get(key)  # the first answer to "do", and whether the order was undone
        if verb == "do":
            if record is None:
                ok = not (node.id == "pay" and order % 4 == 3)
                node.state["taken"] = store["taken"] = store["taken"] + ok
                if bug == "key-saved-after-effect":
                    await asyncio.sleep(0.002)  # a second transaction
                store[key] = record = (ok, False)
            node.send(sender, (verb, order, record[0]))  # a repeated request gets the first answer
            continue
        if record is None:
            if bug != "no-tombstone":
                store[key] = (False, True)
        elif not record[1]:
            node.state["taken"] = store["taken"] = store["taken"] - record[0]
            store[key] = (record[0], True)
        node.send(sender, (verb, order, True))


async def saga(node):
    await (service if node.id in STEPS else orchestrator)(node)


def books_balance(net):
    orders = list(net.states["shop"]["orders"])
    assert all(status in ("done", "undone") for status in orders), "an order is still open"
    for name in STEPS:
        taken = net.states[name]["taken"]
        assert taken == orders.count("done"), f"{name} took {taken} for {orders.count('done')} orders"


# Cache invalidation with callbacks. A write takes effect when every cache that holds the key has dropped it.

KEYS = ("x", "y")


async def origin(node):
    bug, store = node.rules.get("bug"), node.store
    book, changed = {} if bug == "holders-not-stored" else store, asyncio.Event()
    versions = dict(store.get("versions", dict.fromkeys(KEYS, 0)))
    node.state.update(versions=dict(versions), writing=store.get("writing"))

    async def write():
        while True:
            if store.get("writing") is None:
                await asyncio.sleep(node.random.uniform(0.1, 0.4))
                if node.time() > LAST_WORK:
                    return
                store["writing"] = node.state["writing"] = node.random.choice(KEYS)
            key, tries = store["writing"], 0
            await asyncio.sleep(0.03)  # the new value goes to disk
            while book.get(key) and not (bug == "gives-up-on-holder" and tries == 6):
                tries += 1
                for holder in book[key]:
                    node.send(holder, ("drop", key, versions[key] + 1, None))
                changed.clear()
                try:
                    await asyncio.wait_for(changed.wait(), 0.1)
                except TimeoutError:
                    pass
            versions[key] += 1
            book[key], store["versions"], store["writing"] = [], versions, None
            node.state.update(versions=dict(versions), writing=None)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(write())
        async for sender, (kind, key, number) in node:
            if kind == "fetch" and store.get("writing") != key:
                book[key] = sorted({sender, *book.get(key, ())})
                node.send(sender, ("fill", key, versions[key], number))
            elif kind == "dropped" and store.get("writing") == key and number == versions[key] + 1:
                book[key] = [holder for holder in book.get(key, ()) if holder != sender]
                if not book[key]:
                    changed.set()


async def cache(node):
    bug = node.rules.get("bug")
    held, floor, fetching = {}, dict.fromkeys(KEYS, 0), {}
    node.state["held"] = held

    async def read():
        while True:
            await asyncio.sleep(node.random.uniform(0.05, 0.2))
            key = node.random.choice(KEYS)
            if key not in held:
                if key not in fetching:
                    node.store["fetches"] = fetching[key] = node.store.get("fetches", 0) + 1
                node.send("db", ("fetch", key, fetching[key]))

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(read())
        async for sender, (kind, key, version, number) in node:
            if kind == "drop":
                if key in held or bug != "drop-of-absent-key-ignored":
                    floor[key] = max(floor[key], version)
                if held.get(key, version) < version:
                    del held[key]
                node.send(sender, ("dropped", key, version))
            elif key in fetching and version >= floor[key]:
                if number == fetching[key] or bug == "fill-from-before-restart":
                    held[key] = version
                    del fetching[key]


async def caching(node):
    await (origin if node.id == "db" else cache)(node)


def caches_are_fresh(net):
    versions = net.memory.setdefault("versions", {})
    versions.update(net.states.get("db", {}).get("versions", {}))
    for name, s in net.states.items():
        for key, version in s.get("held", {}).items():
            assert version >= versions.get(key, 0), (
                f"{name} holds {key} at version {version}, not {versions[key]}"
            )


def writes_finish(net):
    assert net.states["db"]["writing"] is None, "a write is still blocked"


# Causal delivery with vector clocks. The agents post in turn, 0.15 s apart.


async def causal(node):
    bug, store = node.rules.get("bug"), node.store
    names = sorted((node.id, *node.neighbours))
    me, size = names.index(node.id), len(names)
    log = list(store.get("log", ()))  # "author.number", in the order of delivery
    clock = [sum(post.startswith(f"{k}.") for post in log) for k in range(size)]
    context = [0] * size if bug == "context-not-restored" else list(clock)  # what the next post depends on
    early = {post: tuple(stamp) for post, stamp in store.get("early", {}).items()}
    unacked = [tuple(entry) for entry in store.get("unacked", ())]

    def save():
        store["log"], store["unacked"] = log, unacked
        if bug != "held-back-not-stored":
            store["early"] = early
        node.state.update(log=list(log), early=len(early))

    def deliver(author):
        clock[author] += 1
        context[author] = clock[author]
        log.append(f"{author}.{clock[author]}")

    def drain():
        for post, stamp in sorted(early.items()):
            author = int(post.split(".")[0])
            if stamp[author] == clock[author] + 1 and all(
                stamp[k] <= clock[k] for k in range(size) if k != author
            ):
                del early[post]
                deliver(author)
                return drain()

    def repeat():
        for peer, stamp, posted in unacked:
            if node.time() - posted > 0.1:
                if bug == "restamped-on-resend":
                    stamp = [stamp[k] if k == me else clock[k] for k in range(size)]
                node.send(peer, ("post", stamp))

    async def post():
        for turn in range(me + 1, int(LAST_WORK / 0.15), size):
            if turn * 0.15 > node.time():
                await asyncio.sleep(turn * 0.15 - node.time())
                deliver(me)
                unacked.extend((peer, tuple(context), node.time()) for peer in node.neighbours)
                node.broadcast(("post", tuple(context)))
                save()

    save()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(post())
        tasks.create_task(every(0.25, repeat))
        async for sender, (kind, body) in node:
            if kind == "post":
                author = names.index(sender)
                node.send(sender, ("ack", body[author]))
                if body[author] > clock[author]:
                    early.setdefault(f"{author}.{body[author]}", tuple(body))
                    drain()
            else:
                lowest = 0 if bug == "ack-taken-as-cumulative" else body
                unacked[:] = [e for e in unacked if not (e[0] == sender and lowest <= e[1][me] <= body)]
            save()


def causes_come_first(net):
    causes, checked = net.memory.setdefault("causes", {}), net.memory.setdefault("checked", {})
    for name, s in net.states.items():
        log = s.get("log", ())
        for k in range(checked.get(name, 0), len(log)):
            if log[k].startswith(name[1:] + "."):
                causes.setdefault(log[k], list(log[:k]))
            missing = sorted(set(causes.get(log[k], ())) - set(log[:k]))
            assert not missing, f"{name} delivered {log[k]} before {missing}"
            checked[name] = k + 1


def all_is_delivered(net):
    logs = {name: sorted(s["log"]) for name, s in net.states.items()}
    assert all(log == logs["n0"] for log in logs.values()), {name: len(log) for name, log in logs.items()}


VIEWS = nx.Graph({"vs": ["s0", "s1", "c0", "c1"], "s0": ["s1", "c0", "c1"], "s1": ["c0", "c1"]})
POLLED = nx.complete_graph(["detector", *WORKERS])


def checks(always, eventually):
    return {"duration": 8, **({"always": [always]} if always else {}), "eventually": [eventually]}


# name -> graph, agent, the other arguments of `search`
PROTOCOLS = {
    "primary-backup": (VIEWS, primary_backup, checks(log_is_linearizable, clients_are_served)),
    "token": (clique(3), token_mutex, checks(one_inside, nobody_starves)),
    "termination": (POLLED, termination, checks(not_announced_early, end_is_announced)),
    "saga": ({"shop": list(STEPS)}, saga, checks(None, books_balance)),
    "cache": ({"db": ["c0", "c1"]}, caching, checks(caches_are_fresh, writes_finish)),
    "causal": (clique(3), causal, checks(causes_come_first, all_is_delivered)),
}
BUGS = [
    ("primary-backup", "promote-unsynced"),
    ("primary-backup", "local-read"),
    ("primary-backup", "dedup-not-replicated"),
    ("primary-backup", "old-primary-accepted"),
    ("primary-backup", "older-snapshot-installed"),
    ("token", "hop-count-not-stored"),
    ("token", "handover-not-stored"),
    ("token", "request-number-not-stored"),
    ("token", "any-ack-ends-handover"),
    ("termination", "channels-ignored"),
    ("termination", "single-wave"),
    ("termination", "silent-worker-unchanged"),
    ("saga", "timeout-means-not-done"),
    ("saga", "no-tombstone"),
    ("saga", "recovery-goes-forward"),
    ("saga", "key-saved-after-effect"),
    ("cache", "holders-not-stored"),
    ("cache", "gives-up-on-holder"),
    ("cache", "drop-of-absent-key-ignored"),
    ("cache", "fill-from-before-restart"),
    ("causal", "ack-taken-as-cumulative"),
    ("causal", "restamped-on-resend"),
    ("causal", "held-back-not-stored"),
    ("causal", "context-not-restored"),
]
