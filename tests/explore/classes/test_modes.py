"""Declared classes give the same result wherever the agents run."""

import subprocess
import sys
from dataclasses import dataclass
from typing import NamedTuple

import networkx as nx
import pytest

import vicinal
from tests.explore.classes.samples import PAIR, Bid, Box, Vote, echo, fill_box, send_local_class, spell, swap
from vicinal import Simulation

PROCESSES = [pytest.mark.processes, pytest.mark.extended("starts real processes")]


def give_to_all(box):
    return {"private": {0: box, 1: box}, "rules": {"box": box}}


def keeps_the_box(net):
    (operation,) = net.history
    assert operation.args == (Vote(1),)
    for copy in (*net.results[0], net.states[1]["box"], *operation.result):
        assert spell(copy) == spell(fill_box())


@pytest.mark.parametrize("in_processes", [False, pytest.param(True, marks=PROCESSES)])
def test_async_agents_keep_an_instance_in_every_place(in_processes, caplog):
    arguments = {"eventually": [keeps_the_box], **give_to_all(fill_box())}
    if in_processes:
        result = vicinal.run(PAIR, echo, duration=40, overrides={"mechanism.history": True}, **arguments)
        assert [check.verdict for check in result.checks] == ["pass"]
    else:
        Simulation(PAIR, echo, **arguments).run()
    assert not caplog.records


@pytest.mark.parametrize("mode", [{"lockstep": True}, {"virtual": True}, pytest.param({}, marks=PROCESSES)])
def test_rounds_keep_an_instance_in_every_place(mode, caplog):
    box = fill_box()
    result = vicinal.run(nx.Graph(PAIR), swap, **give_to_all(box), **mode)
    assert spell(result.values[0]) == spell((box, box))
    assert not caplog.records


def test_each_receiver_in_lockstep_has_a_copy_of_its_own():
    def append_own(config):
        mine = Box([])
        heard = yield vicinal.Say(mine)
        box = heard.broadcasts.get(0, mine)
        box.item.append(config.agent)
        yield vicinal.Say(0)
        return box.item

    result = vicinal.run(nx.star_graph(2), append_own, lockstep=True)
    assert result.values == {0: [0], 1: [1], 2: [2]}


@pytest.mark.parametrize(("price", "passes"), [(2, True), (3, False)])
def test_an_instance_may_be_expected(price, passes):
    def bid(config):
        yield vicinal.Say(0)
        return Bid(price=2)

    expected = Bid(price=price, days=[])
    result = vicinal.run(nx.Graph(PAIR), bid, expected=expected, lockstep=True)
    assert result.passed is passes


def test_rounds_name_the_classes_that_an_agent_defines(caplog):
    def protocol(config):
        class Sent(NamedTuple):
            x: int

        @dataclass
        class Returned:
            x: object

        heard = yield vicinal.Say(Sent(1))
        return Returned(heard.broadcasts[1 - config.agent])

    result = vicinal.run(nx.Graph(PAIR), protocol, lockstep=True)
    assert result.values[0] == {"x": (1,)}
    assert [caplog.text.count(f"each {name}") for name in ("Sent", "Returned")] == [1, 1]


@pytest.mark.extended("a sweep")
def test_a_sweep_names_a_class_that_cannot_be_sent(caplog):
    vicinal.sweep(nx.Graph(PAIR), send_local_class, seeds=1, lockstep=True)
    assert caplog.text.count("define Local at the top level") == 1


SCRIPT = """
import enum, logging, sys
from dataclasses import dataclass
import networkx as nx
from pydantic import BaseModel
import vicinal

class Size(enum.Enum):
    SMALL = 1

@dataclass
class Order:
    sizes: list[Size]

@vicinal.message
class Receipt(BaseModel):
    order: Order

async def shop(node):
    if node.id == 0:
        receipt = await node.call(1, node.private)
        assert receipt.order.sizes[0] is Size.SMALL
        return receipt
    message = await node.receive()
    node.reply(message, Receipt(order=message.body))

def swap(config):  # it names no class
    heard = yield vicinal.Say(config.private)
    return heard.broadcasts[1 - config.agent]

order = Order([Size.SMALL])
options = {"private": {0: order, 1: order}}
graph = nx.path_graph(2)

def is_served(net):
    return net.results.get(0) in (None, Receipt(order=order))

if __name__ == "__main__":
    logging.basicConfig(stream=sys.stdout)  # so that any notice shows there
    assert vicinal.run(graph, shop, duration=40, **options).values[0] == Receipt(order=order)
    assert vicinal.run(graph, swap, out="run", **options).values[0] == order
    tried = vicinal.explore(graph, shop, jobs=2, steps=2000, duration=1, always=[is_served], **options)
    assert tried.runs > 2
"""


@pytest.mark.processes
@pytest.mark.extended("starts real processes")
def test_the_classes_of_a_script_reach_its_processes_and_its_run_opens_without_them(tmp_path):
    (tmp_path / "script.py").write_text(SCRIPT)
    done = subprocess.run([sys.executable, "script.py"], cwd=tmp_path, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, ""), done.stderr
    assert vicinal.open_run(tmp_path / "run").values[0] == {"sizes": [1]}
