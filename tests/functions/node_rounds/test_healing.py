"""Once faults end, agents that call in every interval soon have the result of all."""

import asyncio
import contextlib
import math
import random

import networkx as nx
import pytest

import vicinal
from tests.explore.random_faults import draw_faults, draw_graph
from vicinal.agents import run_rounds

EVERY = 5
TRIANGLE = nx.complete_graph("abc")


def census(config):
    known = {config.agent}
    for _ in range(config.rules["hops"]):
        heard = yield vicinal.Say((known, bytes(config.rules.get("padding", 0))))
        known = known.union(*(theirs for theirs, _ in heard.broadcasts.values()))
    return len(known)


async def meter(node):
    """Keep the time and the outcome of each call, and sleep after it as the rules say."""
    rules, calls = node.rules, node.state.setdefault("calls", [])
    while True:
        try:
            outcome = await run_rounds(node, census, quantity="all", every=EVERY, patience=rules["patience"])
            wait = rules["after_result"]
        except TimeoutError as error:
            outcome = str(error)
            wait = rules["after_timeout"]
        calls.append((node.time(), outcome))
        await asyncio.sleep(wait)


def list_calls(graph, faults, duration, seed=0, **rules):
    rules = {"hops": len(graph) - 1, "patience": None, "after_result": 0, "after_timeout": 0} | rules
    run = vicinal.Simulation(graph, meter, rules=rules, faults=faults, duration=duration, seed=seed).run()
    return {node: state["calls"] for node, state in run.states.items()}


def restart(agent, at, down):
    return {"event": [{"kind": "crash", "agents": [agent], "at": at, "down": down}]}


@pytest.mark.parametrize("seed", range(40))
@pytest.mark.extended("a seeded property", but=["0", "1"])
def test_all_have_the_result_of_all_within_six_intervals_after_the_faults(seed):
    draw = random.Random(seed)
    graph = draw_graph(draw)
    rules = {
        "patience": draw.choice([None, 1]),
        "padding": draw.choice([0, 0, 20_000]),
        "after_result": draw.choice([0, 0.2, 1]),
        "after_timeout": draw.choice([0, 0.2, 1]),
    }
    events, quiet = draw_faults(draw, graph, 8 * EVERY)
    bandwidth = draw.choice([None, 100_000 if rules["padding"] else 10_000])
    healed = (math.ceil(quiet / EVERY) + 6) * EVERY
    calls = list_calls(graph, {"event": events, "bandwidth": bandwidth}, healed + 3 * EVERY, seed, **rules)
    for own in calls.values():
        assert [outcome for time, outcome in own if time > healed] == [len(graph)] * 3


def test_a_restart_in_mid_round_ends_the_calls_along_a_whole_path_at_once():
    faults = {"latency": 0.02, **restart(0, at=5.1, down=0.1)}
    calls = list_calls(nx.path_graph(8), faults, duration=14, hops=20, after_timeout=1)
    for node in range(1, 8):
        (failed_at, error), (_, result) = calls[node]
        assert failed_at < 5.6
        assert f"for {node - 1}, which waits for a later interval" in error
        assert result == 8


def test_agents_that_skip_different_intervals_are_told_once_and_the_advice_works(caplog):
    faults = restart("c", at=12.5, down=4)
    calls = list_calls(TRIANGLE, faults, duration=70, patience=1, after_result=6, after_timeout=6)
    advice = "pass the period of the calls as every=, and do not sleep"
    assert advice in calls["c"][-1][1]
    assert calls["a"][-1][1] == 2
    assert sum(advice in line and "of agent a" in line for line in caplog.messages) == 1
    calls = list_calls(TRIANGLE, faults, duration=30, patience=1)
    assert [own[-1][1] for own in calls.values()] == [3] * 3


def test_a_pause_within_a_call_is_not_taken_for_a_sleep(caplog):
    faults = restart("c", at=17, down="forever")
    faults["event"].append({"kind": "pause", "agents": ["a"], "at": 9, "lasts": 9})
    calls = list_calls(TRIANGLE, faults, duration=24, patience=1)
    assert calls["a"][-1][1] == 2
    assert not caplog.messages


def test_large_steps_do_not_flood_a_slow_link():
    calls = list_calls(TRIANGLE, {"bandwidth": 1_000_000}, duration=10, hops=4, padding=400_000)
    assert [outcome for own in calls.values() for _, outcome in own] == [3] * 3


def tell_seed(config):
    yield vicinal.Say()
    return config.seed


def test_a_call_never_takes_the_interval_of_the_previous_one():
    async def agent(node):
        first = await run_rounds(node, tell_seed, quantity="x", every=EVERY)
        node.time = lambda time=node.time: time() - 2
        return first, await run_rounds(node, tell_seed, quantity="x", every=EVERY)

    assert vicinal.Simulation([("a", "b")], agent).run().results == {"a": (1, 2), "b": (1, 2)}


def test_a_call_that_is_cancelled_before_its_interval_has_not_taken_it():
    async def agent(node):
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(run_rounds(node, tell_seed, quantity="x", every=EVERY), 1)
        return await run_rounds(node, tell_seed, quantity="x", every=EVERY)

    assert vicinal.Simulation([("a", "b")], agent).run().results == {"a": 1, "b": 1}
