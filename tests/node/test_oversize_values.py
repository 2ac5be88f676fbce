"""A value far beyond a limit is refused without being expanded. None of the huge ones would fit in memory."""

from collections import deque
from dataclasses import dataclass
from types import SimpleNamespace

import numpy as np
import pytest

import vicinal

PAIR = [(0, 1)]
ROWS = [[0.5] * 50_000] * 50_000
ADVICE = r"exceeds the limit of 1048576 bytes; split it, or raise mechanism\.max_message_mib"


@vicinal.message
@dataclass
class Table:
    rows: list


HUGE = {
    "lists": ROWS,
    "tuples": ((0.5,) * 50_000,) * 50_000,
    "dicts": dict.fromkeys(range(50_000), dict.fromkeys(range(50_000), 1)),
    "texts": ["x" * 1_000_000] * 100_000,
    "arrays": [np.zeros(1_000_000)] * 20_000,
    "one array": np.broadcast_to(0.5, (100_000, 100_000)),
    "deque": deque(ROWS),
    "instance": Table(ROWS),
}


def run(agent, **arguments):
    return vicinal.run(PAIR, agent, out=False, **arguments)


@pytest.mark.parametrize("kind", HUGE)
@pytest.mark.parametrize("is_direct", [False, True])
def test_a_huge_message_of_a_round_is_refused_with_its_line(kind, is_direct):
    def agent(config):
        yield vicinal.Say(0.5)
        yield vicinal.Say(to={1 - config.agent: HUGE[kind]}) if is_direct else vicinal.Say(HUGE[kind])

    with pytest.raises(vicinal.RunFailed, match=rf"^agent 0, .*{ADVICE}.*test_oversize_values\.py, line"):
        run(agent, lockstep=True)


@pytest.mark.parametrize("kind", HUGE)
def test_an_async_agent_can_neither_send_nor_store_nor_record_a_huge_value(kind):
    async def agent(node):
        with pytest.raises(ValueError, match=ADVICE):
            node.send(1 - node.id, HUGE[kind])
        with pytest.raises(ValueError, match=r"^store\['rows'\]: .* exceeds the limit of 1048576 bytes$"):
            node.store["rows"] = HUGE[kind]
        with pytest.raises((TypeError, ValueError), match=r"^record: rows .* expected .*a number"):
            node.record(rows=ROWS if kind == "instance" else HUGE[kind])
        return len(node.store)

    assert run(agent, virtual=True).values == {0: 0, 1: 0}


@pytest.mark.parametrize("kind", ["lists", "tuples", "arrays", "one array", "deque"])
@pytest.mark.parametrize("name", ["rows", "estimate"])
def test_a_huge_measurement_is_refused_with_its_line(name, kind):
    def agent(config):
        yield vicinal.Say(0)
        yield vicinal.Say(0, record={name: HUGE[kind]})

    refusal = rf"record\['{name}'\] has [\d,]+ entries, whose size exceeds.*test_oversize_values\.py, line"
    with pytest.raises(vicinal.RunFailed, match=refusal):
        run(agent, lockstep=True)


@pytest.mark.parametrize("value", [[0.5, *HUGE["texts"]], [[0.5], *ROWS]], ids=["texts", "ragged"])
def test_a_huge_measurement_with_a_small_first_item_is_refused(value):
    def agent(config):
        yield vicinal.Say(0, record={"x": value})

    with pytest.raises(vicinal.RunFailed, match=r"record\['x'\] exceeds the limit"):
        run(agent, lockstep=True)


@pytest.mark.parametrize("value", [np.ndarray, SimpleNamespace(shape="ring"), np.ones(1001)], ids=range(3))
def test_a_small_measurement_that_has_no_rows_is_only_left_out(value):
    def agent(config):
        yield vicinal.Say(0, record={"x": value})

    assert any("record['x'] was left out" in notice for notice in run(agent, lockstep=True).notices)


@pytest.mark.parametrize("is_async", [False, True])
def test_an_estimate_beyond_the_limit_is_judged_after_the_advice(is_async):
    estimate = np.ones(140_000)

    def in_rounds(config):
        yield vicinal.Say(0, record={"estimate": estimate})
        return estimate

    async def in_time(node):
        node.record(estimate=estimate)
        return estimate

    mode = {"agent": in_time, "virtual": True} if is_async else {"agent": in_rounds, "lockstep": True}
    with pytest.raises(vicinal.RunFailed, match=r"140,000 entries.*raise mechanism\.max_message_mib"):
        vicinal.run(PAIR, expected=estimate, **mode)
    result = vicinal.run(PAIR, expected=estimate, overrides={"mechanism.max_message_mib": 2}, **mode)
    assert result.passed
    assert not [notice for notice in result.notices if "left out" in notice]


@pytest.mark.parametrize("rows", [ROWS, [[0.5] * 10_000] * 200_000], ids=["long rows", "many rows"])
@pytest.mark.parametrize("is_action", [False, True])
def test_a_huge_action_or_reading_is_refused(is_action, rows):
    def world(config):
        while True:
            yield dict.fromkeys(config.agents, 0 if is_action else rows)

    def agent(config):
        yield from config.world.act(rows if is_action else 0)

    with pytest.raises(vicinal.RunFailed, match=ADVICE):
        run(agent, world=world, lockstep=True)


def test_a_huge_utility_is_refused():
    utilities = dict.fromkeys((0, 1), {"theta": ROWS, "sigma": 1})  # noqa: RUF024
    with pytest.raises(vicinal.ScenarioError, match="utilities: has more than 500,000,000 entries"):
        run("private-goods", utilities=utilities, capacities=[1], lockstep=True)


def test_a_message_just_within_the_limit_arrives_and_a_longer_one_does_after_the_advice():
    def agent(config):
        heard = yield vicinal.Say([[0] * 1000] * config.rules["rows"])  # a byte for each entry
        return sum(map(len, heard.messages[1 - config.agent]))

    assert run(agent, rules={"rows": 1030}, lockstep=True).values[0] == 1_030_000
    with pytest.raises(vicinal.RunFailed, match=ADVICE):
        run(agent, rules={"rows": 1100}, lockstep=True)
    raised = {"mechanism.max_message_mib": 2}
    assert run(agent, rules={"rows": 1100}, lockstep=True, overrides=raised).values[0] == 1_100_000


def test_an_async_agent_sends_as_much_as_a_raised_limit_allows():
    async def agent(node):
        if node.id == 0:
            return node.send(1, [(0,) * 1_100_000, "x" * 900_000])
        return [len(part) for part in (await node.receive()).body]

    result = run(agent, virtual=True, overrides={"mechanism.max_message_mib": 2})
    assert result.values[1] == [1_100_000, 900_000]


def test_small_messages_arrive_as_they_were_sent_beside_a_long_part_or_without_one():
    bodies = [(), [], {}, ("a", [(1, "x"), [2.5]], {"k": [1]}), {1: [2], 3: (4,)}, {(0, 1): 2}, [[[[[1]]]]]]
    bodies += [(body, [0] * 100) for body in bodies]

    async def agent(node):
        for body in bodies:
            node.send(node.id, body)
            node.store["body"] = body
            assert (await node.receive()).body == node.store["body"] == body
        return len(bodies)

    assert run(agent, virtual=True).values == {0: 14, 1: 14}
