"""A watcher follows the changes of a service registry, and lists it in pages if it has fallen too far behind.

- ``revision-saved-before-list``: the watcher stores the new revision before it has fetched the list.
- ``resumes-from-last-page``: it resumes from the last page's revision, although earlier pages may be older.
"""

import asyncio

from ._common import ask, crash, cut, isolate

FIRST_INSTANCES = (0, 1, 2, 3, 4, 5)
KEPT_CHANGES = 5
PAGE_SIZE = 4
LAST_CHANGE = 40  # the registry stays as it is after this time


def apply_changes(instances, changes):
    instances = set(instances)
    for verb, instance in changes:
        if verb == "add":
            instances.add(instance)
        else:
            instances.discard(instance)
    return sorted(instances)


async def roll_instances(node):
    """Add a new instance and remove the oldest, in turns."""
    store = node.store
    await asyncio.sleep(1)
    while node.time() < LAST_CHANGE:
        instances = store["instances"]
        change = ("remove", instances[0]) if store["revision"] % 2 else ("add", instances[-1] + 1)
        store["instances"] = node.state["instances"] = apply_changes(instances, [change])
        store["changes"] = [*store.get("changes", ()), change][-KEPT_CHANGES:]
        store["revision"] += 1
        await asyncio.sleep(1)


async def registry(node):
    store = node.store
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(roll_instances(node))
        async for message in node:
            revision = store["revision"]
            match message.body:
                case ["watch", since] if revision - since > KEPT_CHANGES:
                    node.reply(message, (revision, None))
                case ["watch", since]:
                    changes = store.get("changes", [])
                    node.reply(message, (revision, changes[len(changes) - (revision - since) :]))
                case ["list", after]:
                    rest = [instance for instance in store["instances"] if instance > after]
                    node.reply(message, (revision, rest[:PAGE_SIZE]))


async def list_instances(node):
    """Return the revision of the last page, and the instances of all pages."""
    instances = []
    while True:
        revision, page = await ask(node, "registry", "list", max(instances, default=-1))
        instances += page
        if len(page) < PAGE_SIZE:
            return revision, instances


async def watcher(node):
    bug, store = node.rules.get("bug"), node.store
    while True:
        await asyncio.sleep(0.7)
        revision, changes = await ask(node, "registry", "watch", store["revision"])
        if changes is None:
            if bug == "revision-saved-before-list":
                store["revision"] = revision
            last_revision, instances = await list_instances(node)
            if bug == "resumes-from-last-page":
                revision = last_revision
        else:
            instances = apply_changes(store["instances"], changes)
        store["revision"] = revision
        store["instances"] = node.state["instances"] = instances


async def agent(node):
    node.store.setdefault("revision", 0)
    node.state["instances"] = list(node.store.setdefault("instances", FIRST_INSTANCES))
    await (registry if node.id == "registry" else watcher)(node)


def watcher_is_up_to_date(net):
    seen = net.states["watcher"]["instances"]
    registered = net.states["registry"]["instances"]
    assert seen == registered, f"the watcher has {seen}, and the registry {registered}"


GRAPH = {"registry": ["watcher"]}
CHECKS = {"eventually": [watcher_is_up_to_date]}
# The watcher gets through at 7.7 s, and asks for the two pages at 7.72 s and 7.74 s.
FAULTS = {
    "revision-saved-before-list": [isolate("watcher", at=0.5, lasts=7), crash("watcher", at=7.735, down=1)],
    "resumes-from-last-page": [
        isolate("watcher", at=0.5, lasts=7),
        cut("watcher", "registry", at=7.735, lasts=0.1),
    ],
}
