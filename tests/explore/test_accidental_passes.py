"""Test the notices of tests that may have passed by accident, and that right ones get none."""

import asyncio
import contextlib
import enum
import io
import logging
import random
import shelve
import sqlite3
import tempfile
import time

import pytest

from vicinal import Simulation, explore, run, search
from vicinal.agents import Nondeterministic

PAIR = [(0, 1)]
CHECKS = {"duration": 1, "always": [lambda net: True]}


def list_notices(caplog):
    return [record.args[0] for record in caplog.records if record.name == "vicinal"]


def write_once(path):
    if not path.exists():
        path.write_text("owner")


def use_sqlite(path):
    with contextlib.closing(sqlite3.connect(path)) as database:
        database.execute("create table if not exists votes (term)")


def use_shelf(path):
    with shelve.open(str(path)) as shelf:
        shelf["term"] = 1


@pytest.mark.parametrize(
    ("save", "is_seen_to_read"),
    [(write_once, True), (use_sqlite, False), (use_shelf, True), (lambda path: path.touch(), False)],
)
def test_a_file_as_the_disk_gets_one_notice_and_a_fault_if_it_is_read(
    save, is_seen_to_read, tmp_path, caplog
):
    async def agent(node):
        save(tmp_path / "disk")

    search(PAIR, agent, seeds=range(3), **CHECKS)
    notice, *faults = list_notices(caplog)
    assert notice.name == "unsimulated"
    assert "node.store" in notice
    assert __file__ in notice
    assert [fault.name for fault in faults] == (["shared-state"] if is_seen_to_read else [])


def test_reading_printing_logging_and_temporary_data_get_no_notice(tmp_path, caplog):
    (tmp_path / "settings").write_text("1")
    logger = logging.Logger("agents")

    async def agent(node):
        print((tmp_path / "settings").read_text())
        logger.warning("started")
        io.StringIO().write("text")
        use_sqlite(":memory:")
        node.store["delay"] = node.random.random() + node.time()
        with tempfile.TemporaryFile() as file:
            file.write(b"gone at once")

    with contextlib.closing(logging.FileHandler(tmp_path / "log")) as handler:
        logger.addHandler(handler)
        search(PAIR, agent, seeds=range(3), **CHECKS)
    assert list_notices(caplog) == []


def read_after_timeout(read):
    async def agent(node):
        while node.id == 0:
            node.broadcast("beat")
            await asyncio.sleep(0.05)
        while True:
            try:
                await asyncio.wait_for(node.receive(), 0.1)
            except TimeoutError:
                read()

    return agent


@pytest.mark.parametrize(("read", "word"), [(time.monotonic, "time.monotonic"), (random.random, "`random`")])
def test_what_is_read_only_after_a_fault_gets_one_notice(read, word, caplog):
    explore(PAIR, read_after_timeout(read), steps=1200, **CHECKS)
    (notice,) = list_notices(caplog)
    assert word in notice


@pytest.mark.extended("replaces the clocks of all modules")
def test_an_intercepted_clock_gets_no_notice(caplog):
    agent = read_after_timeout(lambda: time.monotonic() + random.random())
    explore(PAIR, agent, steps=1200, intercept=True, **CHECKS)
    assert list_notices(caplog) == []


def test_the_advice_to_intercept_says_which_clock_the_test_has():
    async def agent(node):
        time.perf_counter()

    with pytest.raises(Nondeterministic, match=r"intercept=True.*net\.now"):
        explore(PAIR, agent, **CHECKS)


class Role(enum.Enum):
    LEADER = 1


async def parse_numbers(node):
    node.parse = int
    for body in ("granted", "denied", "7"):
        node.broadcast(body)
    await node.receive()


def test_dropped_messages_are_counted_and_the_first_is_shown(caplog):
    Simulation(PAIR, parse_numbers, fifo=True).run()
    (notice,) = list_notices(caplog)
    assert notice.name == "dropped-messages"
    assert all(part in notice for part in (" 2 ", "'granted'", "invalid literal"))


async def parse_and_lead(node):
    await parse_numbers(node)
    node.state["role"] = Role.LEADER


@pytest.mark.processes
@pytest.mark.extended("starts processes")
def test_a_run_in_processes_names_dropped_messages_and_keeps_an_enum(caplog):
    result = run(PAIR, parse_and_lead)
    assert [notice.name for notice in list_notices(caplog)] == ["dropped-messages"]
    assert all(state["role"] is Role.LEADER for state in result.states.values())


def test_an_agent_that_traces_its_database_sees_only_its_own_queries():
    async def agent(node):
        queries = []
        with contextlib.closing(sqlite3.connect(":memory:")) as database:
            database.set_trace_callback(queries.append)
            database.execute("select 1")
        assert queries == ["select 1"]

    assert search(PAIR, agent, seeds=range(2), **CHECKS) == 2
