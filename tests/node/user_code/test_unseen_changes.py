"""A change that the agents' code does not show is found by comparing, in every mode."""

import contextlib
import sqlite3
from unittest.mock import Mock

import networkx as nx
import numpy as np
import pytest

import vicinal

pytestmark = [pytest.mark.shared_state, pytest.mark.vicinal_unchecked]

PAIR = [(0, 1)]
PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts real processes")]


@pytest.fixture
def ledger():
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("create table payments (bill)")
        yield database


def test_a_database_in_memory_is_asked_about_if_agents_write_to_it(ledger):
    async def pay(node):
        ledger.execute("insert into payments values (17)")

    def is_paid_at_most_once(net):
        return ledger.execute("select count(*) from payments").fetchone()[0] <= 1

    with pytest.raises(vicinal.Failure, match="its own copy of ledger"):
        vicinal.search(PAIR, pay, seeds=2, always=[is_paid_at_most_once])
    with pytest.raises(vicinal.Failure, match=r"^is_paid_at_most_once"):
        vicinal.search(PAIR, pay, seeds=2, always=[is_paid_at_most_once], variables={"ledger": "shared"})


def test_a_database_that_agents_only_read_needs_no_declaration(ledger):
    async def count(node):
        return ledger.execute("select count(*) from payments").fetchone()[0]

    assert vicinal.Simulation(PAIR, count).run().results == {0: 0, 1: 0}


def test_an_iterator_that_agents_advance_is_asked_about():
    tickets = iter(range(10))

    async def draw(node):
        return next(tickets)

    with pytest.raises(vicinal.Failure, match="its own copy of tickets"):
        vicinal.Simulation(PAIR, draw).run()


def test_a_change_at_the_end_of_a_long_list_is_asked_about():
    flags = [0] * 25_000

    async def mark(node):
        list.__setitem__(flags, -1, 1)

    with pytest.raises(vicinal.Failure, match="its own copy of flags"):
        vicinal.Simulation(PAIR, mark).run()


@pytest.mark.processes
def test_a_mock_that_is_read_after_a_run_in_processes_fails_it():
    alarms = {"fire": Mock()}

    def raise_alarm(config):
        yield vicinal.Say()
        alarms["fire"](config.agent)

    result = vicinal.run(PAIR, raise_alarm, out=False)
    assert (result.passed, "its own copy of alarms" in result.verdict) == (False, True)
    assert vicinal.run(PAIR, raise_alarm, lockstep=True, out=False, variables={"alarms": "shared"}).passed
    assert alarms["fire"].call_count == 2


def test_a_mock_that_is_read_after_a_sweep_needs_one_job():
    alarm = Mock()

    def raise_alarm(config):
        yield vicinal.Say()
        alarm(config.agent)

    with pytest.raises(vicinal.UserError, match=r"a new copy of alarm.*use one job"):
        vicinal.sweep(PAIR, raise_alarm, seeds=3, jobs=2, lockstep=True, out=False)
    vicinal.sweep(PAIR, raise_alarm, seeds=3, jobs=1, lockstep=True, out=False)
    assert alarm.call_count == 6


@pytest.mark.processes
@pytest.mark.extended(but=["own processes"])
@pytest.mark.parametrize(
    ("nodes", "hosts"), [(2, 2), (2, 1), (5000, 2)], ids=["own processes", "one host", "too large to copy"]
)
def test_a_graph_that_agents_change_in_processes_fails_the_run_which_keeps_its_record(tmp_path, nodes, hosts):
    tree = nx.empty_graph(nodes)

    def join(config):
        for _ in range(2):
            yield vicinal.Say(record={"edges": tree.number_of_edges()})
        tree.add_edge(0, 1)

    result = vicinal.run(PAIR, join, hosts=hosts, out=tmp_path / "run")
    [notice] = result.notices
    assert (result.passed, "pass variables={'tree': 'own'}" in notice) == (False, True)
    assert len(vicinal.open_run(tmp_path / "run").to_frame(of="record")) > 0
    assert vicinal.run(PAIR, join, hosts=hosts, out=False, variables={"tree": "own"}).passed
    assert tree.number_of_edges() == 0


@pytest.mark.parametrize("step", [pytest.param(0, marks=PROCESSES), pytest.param(1, marks=PROCESSES)])
def test_a_large_array_in_processes_is_asked_about_only_if_it_changes(step):
    weights = np.zeros(10_000)

    def train(config):
        yield vicinal.Say()
        np.add.at(weights, 7, step)

    assert vicinal.run(PAIR, train, out=False).passed == (step == 0)
    assert not weights.any()
