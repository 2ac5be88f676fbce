"""Test in real processes that short steps never make an agent silent, however many follow each other."""

import asyncio
import time
from pathlib import Path

import networkx as nx
import pytest

import vicinal
from vicinal._results.record.journal.events import read_events

pytestmark = [pytest.mark.processes, pytest.mark.extended("its steps take seconds")]


def block_in_rounds(config):
    yield vicinal.Say(1)
    for seconds in config.private:
        time.sleep(seconds)
        yield vicinal.Say(1, kind=config.rules["kind"])


async def block_at_once(node):
    await asyncio.sleep(0.1)
    time.sleep(1)  # noqa: ASYNC251 (the step is meant to block)


def list_kinds_of_events(result):
    return [event["kind"] for event in read_events(Path(result.run_dir))]


@pytest.mark.parametrize("kind", ["", "named"])  # a group steps these two by different code
def test_the_steps_of_a_group_do_not_add_up_to_a_silence(kind):
    steps = {i: [0, 1] for i in range(5)}
    result = vicinal.run(nx.path_graph(5), block_in_rounds, private=steps, rules={"kind": kind}, hosts=1)
    assert list_kinds_of_events(result) == []


def test_the_steps_of_async_agents_do_not_add_up_to_a_silence():
    assert list_kinds_of_events(vicinal.run(nx.path_graph(5), block_at_once, hosts=1)) == []


@pytest.mark.parametrize(("steps", "kinds"), [([1.2, 2.8], []), ([6, 0.1], ["silent", "back"])])
def test_only_a_step_of_over_three_seconds_is_a_silence(steps, kinds):
    inputs = {0: steps, 1: [0, 0]}
    result = vicinal.run([(0, 1)], block_in_rounds, private=inputs, rules={"kind": ""}, hosts=2)
    assert list_kinds_of_events(result) == kinds
