"""A reader must be able to name a textbook protocol's bug from its printed failure alone."""

import asyncio
import contextlib
import re

import pytest

import vicinal
from vicinal.agents import Register, linearizable

SERVERS = ["s1", "s2", "s3"]


async def ask_majority(node, request):
    calls = [asyncio.create_task(node.call(server, request)) for server in SERVERS]
    try:
        async with asyncio.timeout(0.2):
            answers = asyncio.as_completed(calls)
            return [await next(answers), await next(answers)]
    finally:
        for call in calls:
            call.cancel()


async def abd_without_write_back(node):
    """Attiya, Bar-Noy and Dolev's register, whose readers forget to write back what they have read."""
    if node.id in SERVERS:
        async for message in node:
            stored = node.store.get("register", (0, None))
            if message.body != "get" and message.body[0] > stored[0]:
                node.store["register"] = message.body
            node.reply(message, stored if message.body == "get" else "ok")
    for tag in range(1, 5):
        await asyncio.sleep(node.random.uniform(0, 0.1))
        with contextlib.suppress(TimeoutError):
            if node.id == "w":
                with node.operation("write", 10 * tag):
                    await ask_majority(node, (tag, 10 * tag))
            else:
                with node.operation("read") as op:
                    _, op.result = max(await ask_majority(node, "get"), key=lambda answer: answer[0])


def test_a_stale_read_shows_every_reply_and_no_write_back():
    # While s1 and s3 are down, the write reaches only s2. The reader returns before s2's last reply arrives.
    crashes = [
        {"kind": "crash", "at": 0.006, "agents": ["s3"], "down": 0.107},
        {"kind": "crash", "at": 0.042, "agents": ["s1"], "down": 0.085},
    ]
    graph = dict.fromkeys(["w", "r1", "r2"], SERVERS)
    options = {"seed": 8855, "faults": {"event": crashes}, "duration": 1.5}
    with pytest.raises(vicinal.Failure) as failure:
        vicinal.Simulation(
            graph, abd_without_write_back, eventually=[linearizable(Register())], **options
        ).run()
    _, first_read, second_read = failure.value.diagram.split("begins read()")
    assert "ends read() with 10" in first_read
    assert set(re.findall(r"r1->>s\d: [\d.]+ call (.*)", first_read + second_read)) == {"'get'"}
    assert re.findall(r"(s\d)(->>|--\))r1: [\d.]+ reply (\(.*?\))", second_read) == [
        ("s1", "->>", "(0, None)"),
        ("s3", "->>", "(0, None)"),
        ("s2", "--)", "(1, 10)"),
    ]


class Counter:
    initial = 0

    def increment(self, state):
        return state + 1, state + 1


async def counter_without_deduplication(node):
    if node.id == "server":
        count = 0
        async for message in node:
            count += 1
            node.reply(message, count)
    for request in range(2):
        with node.operation("increment") as op:
            while op.result is None:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(0.2):
                        op.result = await node.call("server", request)


def test_a_retry_that_counts_twice_shows_the_lost_reply_between_equal_calls():
    options = {
        "duration": 2,
        "eventually": [linearizable(Counter())],
        "without": ["duplicate", "delay", "crash", "pause"],
    }
    with pytest.raises(vicinal.Failure) as failure:
        vicinal.explore([("client", "server")], counter_without_deduplication, **options)
    operation = failure.value.diagram.rpartition("begins increment()")[2]
    first, lost, second, last = re.findall(r"\w+(->>|-x)\w+: [\d.]+ (\w+) (\d+)", operation)
    assert first == second
    assert (first[:2], lost[:2]) == (("->>", "call"), ("-x", "reply"))
    assert last == ("->>", "reply", str(int(lost[2]) + 1))
