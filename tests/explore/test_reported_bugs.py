"""Small models of bugs from public reports, as classes. A search finds each bug, and passes its fix."""

import asyncio
import functools

import pytest

import vicinal

pytestmark = pytest.mark.extended("searches of some thousand steps")


class Member:
    """edwardcapriolo/gossip#15: a restarted member counts its heartbeats from 0, so its peer ignores them."""

    def __init__(self, is_fixed):
        self.is_fixed = is_fixed
        self.newest = (0, 0)
        self.heard_at = 0.0

    async def listen(self, node):
        async for message in node:
            if message.body > self.newest:
                self.newest, self.heard_at = message.body, node.time()

    async def run(self, node):
        node.store["starts"] = node.store.get("starts", 0) + 1
        self.listener = asyncio.create_task(self.listen(node))
        for count in range(1, 100):
            node.broadcast((node.store["starts"] if self.is_fixed else 1, count))
            node.state["sees_peer"] = node.time() - self.heard_at < 0.25
            await asyncio.sleep(0.1)


def all_see_their_peer(net):
    return all(state["sees_peer"] for state in net.states.values())


def explore_heartbeats(is_fixed):
    agent = functools.partial(Member, is_fixed=is_fixed)
    options = {"duration": 2, "quiet": 0.5, "steps": 4000, "shrink": False}
    vicinal.explore([(0, 1)], agent, eventually=[all_see_their_peer], **options)


class Redis:
    """Holds a lock that expires after 0.3 s."""

    def __init__(self, node):
        self.node = node
        self.owner, self.expiry = None, 0.0

    async def run(self):
        async for message in self.node:
            if self.node.time() >= self.expiry:
                self.owner = None
            if message.body == "take" and self.owner is None:
                self.owner, self.expiry = message.sender, self.node.time() + 0.3
            elif message.body == "delete" or (message.body == "delete_own" and self.owner == message.sender):
                self.node.state["was_stolen"] = self.owner not in (None, message.sender)
                self.owner = None
            self.node.reply(message, self.owner)


class Pod:
    """BerriAI/litellm#21225: the lock can change hands between reading its owner and deleting it."""

    def __init__(self, node):
        self.node = node

    async def run(self):
        while True:
            if await self.node.call("redis", "take") == self.node.id:
                await asyncio.sleep(0.1)
                if self.node.rules["is_fixed"]:
                    await self.node.call("redis", "delete_own")
                elif await self.node.call("redis", "get") == self.node.id:
                    await self.node.call("redis", "delete")
            await asyncio.sleep(0.05)


async def redis_or_pod(node):
    await (Redis if node.id == "redis" else Pod)(node).run()


def no_lock_is_stolen(net):
    return not net.states["redis"].get("was_stolen")


def explore_locks(is_fixed):
    options = {"duration": 1, "steps": 6000, "shrink": False, "without": ["crash", "duplicate", "loss"]}
    rules = {"is_fixed": is_fixed}
    vicinal.explore({"redis": ["a", "b"]}, redis_or_pod, rules=rules, always=[no_lock_is_stolen], **options)


class Server:
    """Changes its value once, and then invalidates the cache if that has read the former one."""

    def __init__(self):
        self.readers = []

    async def change(self, node):
        await asyncio.sleep(0.2)
        node.state["value"] = "new"
        for reader in self.readers:
            node.send(reader, "invalidate")

    async def run(self, node):
        node.state["value"] = "old"
        self.writer = asyncio.create_task(self.change(node))
        async for message in node:
            self.readers.append(message.sender)
            node.reply(message, node.state["value"])


class Cache:
    """redis/lettuce#3481: an invalidation overtakes a reply, whose stale value is then cached for ever."""

    async def listen(self, node):
        async for _ in node:
            self.is_reply_stale = True
            node.state.clear()

    async def run(self, node):
        self.listener = asyncio.create_task(self.listen(node))
        while True:
            if not node.state:
                self.is_reply_stale = False
                value = await node.call("server", "get")
                if not (node.rules["is_fixed"] and self.is_reply_stale):
                    node.state["value"] = value
            await asyncio.sleep(0.1)


async def server_or_cache(node):
    await {"server": Server, "cache": Cache}[node.id]().run(node)


def cache_is_fresh(net):
    return net.states["cache"] == net.states["server"]


def explore_caches(is_fixed):
    options = {"duration": 1, "steps": 4000, "shrink": False, "without": ["crash", "duplicate", "loss"]}
    rules = {"is_fixed": is_fixed}
    vicinal.explore(
        [("server", "cache")], server_or_cache, rules=rules, eventually=[cache_is_fresh], **options
    )


@pytest.mark.parametrize(
    ("explore", "check"),
    [
        (explore_heartbeats, "all_see_their_peer"),
        (explore_locks, "no_lock_is_stolen"),
        (explore_caches, "cache_is_fresh"),
    ],
)
def test_the_bug_is_found_and_its_fix_passes(explore, check, caplog):
    with pytest.raises(vicinal.Failure, match=f"^{check} at"):
        explore(is_fixed=False)
    explore(is_fixed=True)
    assert not caplog.records
