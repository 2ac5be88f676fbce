"""A call fails if agents change their copies of a monitor in ``rules`` or ``private``."""

import asyncio
import io
from collections import defaultdict
from dataclasses import dataclass, field
from unittest.mock import MagicMock, Mock

import numpy as np
import pandas as pd
import pytest

import vicinal

pytestmark = [pytest.mark.shared_state, pytest.mark.vicinal_unchecked]

PAIR = [(0, 1)]
PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts real processes")]
OWN_RULES = {"rules": "own"}


class Printer:
    def __init__(self):
        self.users = set()


@dataclass
class Replica:
    log: list = field(default_factory=list)


async def use_printer(printer, name):
    for _ in range(100):
        await asyncio.sleep(0.01)
    printer.users.add(name)
    await asyncio.sleep(1)
    printer.users.remove(name)


async def print_by_rules(node):
    await use_printer(node.rules["office"]["printer"], node.id)


@pytest.mark.parametrize(
    ("search", "options"),
    [
        pytest.param(vicinal.search, {"seeds": 2}, id="search"),
        pytest.param(vicinal.explore, {"steps": 1000}, id="explore"),
        pytest.param(vicinal.explore, {"steps": 2000, "jobs": 2}, id="workers", marks=PROCESSES),
    ],
)
def test_a_monitor_that_a_condition_reads_is_asked_about_and_both_answers_work(search, options):
    monitor = Printer()
    options = options | {"duration": 3, "always": [lambda net: len(monitor.users) <= 1]}
    with pytest.raises(vicinal.Failure, match=r"own copy of rules\['office'\]") as asked:
        search(PAIR, print_by_rules, rules={"office": {"printer": monitor}}, **options)
    assert "variables={'monitor': 'shared'}" in asked.value.reason
    assert "variables={'rules': 'own'}" in asked.value.reason
    search(PAIR, print_by_rules, rules={"office": {"printer": monitor}}, variables=OWN_RULES, **options)

    async def print_by_variable(node):
        await use_printer(monitor, node.id)

    with pytest.raises(vicinal.Failure, match="lambda"):
        search(PAIR, print_by_variable, variables={"monitor": "shared"}, **options)


@pytest.mark.parametrize("kind", [Mock, MagicMock])
def test_a_mock_is_asked_about_only_if_an_agent_calls_it(kind):
    async def agent(node):
        if node.rules["is_burning"]:
            node.rules["alarm"].ring(node.id)

    vicinal.Simulation(PAIR, agent, rules={"alarm": kind(), "is_burning": False}).run()
    with pytest.raises(vicinal.Failure, match=r"own copy of rules\['alarm'\]"):
        vicinal.Simulation(PAIR, agent, rules={"alarm": kind(), "is_burning": True}).run()
    vicinal.Simulation(PAIR, agent, rules={"alarm": kind(), "is_burning": True}, variables=OWN_RULES).run()


@pytest.mark.parametrize(
    ("make", "change"),
    [
        (list, lambda x: x.append(1)),
        (lambda: [[1], []], lambda x: x[1].append(x[0].pop())),
        (lambda: {"count": 0}, lambda x: x.update(count=1)),
        (Replica, lambda x: x.log.append(1)),
        (Printer, lambda x: setattr(x, "is_jammed", True)),
        (io.StringIO, lambda x: x.write("error")),
        (asyncio.Event, lambda x: x.set()),
    ],
)
def test_a_change_is_asked_about_only_if_other_code_reads_the_original(make, change):
    async def agent(node):
        change(node.rules["thing"])

    vicinal.Simulation(PAIR, agent, rules={"thing": make()}).run()
    thing = make()
    with pytest.raises(vicinal.Failure, match=r"own copy of rules\['thing'\]"):
        vicinal.Simulation(PAIR, agent, rules={"thing": thing}).run()
    assert thing is not None


def test_a_count_in_rules_that_are_read_is_asked_about():
    async def agent(node):
        node.rules["errors"] += 1

    rules = {"errors": 0}
    with pytest.raises(vicinal.Failure, match="own copy of rules "):
        vicinal.Simulation(PAIR, agent, rules=rules).run()
    assert rules["errors"] == 0


def test_arrays_frames_reading_and_a_change_beside_what_is_read_need_no_declaration():
    start, frame, costs = np.zeros(2), pd.DataFrame({"load": [1.0]}), defaultdict(float)

    async def agent(node):
        plan = node.rules["plan"]
        x = plan["start"]
        x += 1
        plan["frame"]["load"] *= 2
        return plan["jobs"].pop() + plan["costs"]["unknown"]

    simulation = vicinal.Simulation(
        PAIR, agent, rules={"plan": {"start": start, "frame": frame, "costs": costs, "jobs": [1, 2]}}
    )
    assert simulation.run().results == {0: 2, 1: 2}
    assert (start.sum(), frame["load"][0], costs) == (0, 1, {})


def test_a_private_dict_of_numbers_that_is_read_is_asked_about():
    async def agent(node):
        node.private["balance"] -= 1

    accounts = {0: {"balance": 0}, 1: {"balance": 0}}
    with pytest.raises(vicinal.Failure, match="own copy of private"):
        vicinal.Simulation(PAIR, agent, private=accounts).run()
    assert accounts[0]["balance"] >= 0


async def replicate(node):
    node.private.log.append(node.id)


@pytest.mark.parametrize(
    "mode",
    [
        pytest.param({"virtual": True}, id="virtual"),
        pytest.param({"hosts": 1}, id="one host", marks=PROCESSES),
        pytest.param({}, id="processes", marks=PROCESSES),
    ],
)
def test_the_private_input_of_an_async_agent_is_asked_about(mode):
    replicas = {0: Replica(), 1: Replica()}
    result = vicinal.run(PAIR, replicate, private=replicas, out=False, **mode)
    [notice] = result.notices
    assert (result.passed, "pass variables={'private': 'own'}" in notice) == (False, True)
    assert vicinal.run(
        PAIR, replicate, private=replicas, variables={"private": "own"}, out=False, **mode
    ).passed
    assert replicas[0].log == replicas[1].log == []


def report_error(config):
    yield vicinal.Say()
    config.rules["errors"].append(config.agent)
    config.private.append(config.agent)


@pytest.mark.parametrize(
    "mode",
    [
        pytest.param({"lockstep": True}, id="lockstep"),
        pytest.param({"hosts": 1}, id="one host", marks=PROCESSES),
        pytest.param({}, id="processes", marks=pytest.mark.processes),
    ],
)
def test_a_function_in_rounds_is_asked_about_its_rules_but_not_its_input(mode):
    errors, private = [], {0: [], 1: []}
    result = vicinal.run(PAIR, report_error, rules={"errors": errors}, private=private, out=False, **mode)
    [notice] = result.notices
    assert (result.passed, "own copy of rules['errors'] (" in notice, "private" in notice) == (
        False,
        True,
        False,
    )
    assert (errors, private) == ([], {0: [], 1: []})


@pytest.mark.parametrize("jobs", [1, pytest.param(2, marks=PROCESSES)])
def test_the_rows_of_a_sweep_fail_if_a_metric_reads_a_changed_rule(jobs):
    errors = []
    options = {"private": {0: [], 1: []}, "seeds": 2, "jobs": jobs, "lockstep": True, "out": False}
    options["metrics"] = lambda result: {"errors": len(errors)}
    table = vicinal.sweep(PAIR, report_error, rules={"errors": errors}, **options)
    assert ["own copy of rules" in verdict for verdict in table["verdict"]] == [True, True]
    table = vicinal.sweep(PAIR, report_error, rules={"errors": errors}, variables=OWN_RULES, **options)
    assert table["kept"].all()


def test_the_inputs_cannot_be_shared():
    with pytest.raises(ValueError, match="got 'rules' as shared"):
        vicinal.Simulation(PAIR, replicate, variables={"rules": "shared"})


@pytest.mark.parametrize("kind", [Mock, MagicMock])
@pytest.mark.parametrize("argument", ["rules", "private"])
def test_a_run_refuses_a_mock_among_its_inputs_and_takes_it_as_a_variable(kind, argument):
    alarm = kind()

    async def agent(node):
        alarm(node.id)

    inputs = {"rules": {"alarm": alarm}, "private": {0: alarm, 1: alarm}}
    with pytest.raises(vicinal.ScenarioError, match=r"mock does not travel.*global variable.*virtual=True"):
        vicinal.run(PAIR, agent, virtual=True, out=False, **{argument: inputs[argument]})
    assert vicinal.run(PAIR, agent, virtual=True, out=False).passed
    assert alarm.call_count == 2
