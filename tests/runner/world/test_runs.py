"""Test that a world gives a plain loop's bits, and counts for nothing in the network."""

import math
import threading
from pathlib import Path

import networkx as nx
import numpy as np
import pandas as pd
import pytest

import vicinal
from tests.runner.world.plants import LINE, STEPS, arena, gather, gather_in_a_loop, gather_without_world
from vicinal._caller.threads.stacks import find_running_step
from vicinal._studies.simulate.cases import generate_case
from vicinal._studies.simulate.run_cases import simulate_case
from vicinal.errors import RunFailed
from vicinal.mechanisms import Say
from vicinal.node.consensus.spanning_tree import tree_sum
from vicinal.node.protocol import together
from vicinal.node.protocol._rules.world import name_world
from vicinal.topologies import ScenarioError, load_scenario

GROUPS = {"hosts": 2, "overrides": {"broker.connections": "group"}}
MODES = [
    pytest.param({"lockstep": True}, id="lockstep"),
    pytest.param({"virtual": True}, id="virtual"),
    pytest.param(GROUPS, id="groups", marks=[pytest.mark.processes, pytest.mark.extended("real processes")]),
]
SIMULATED = MODES[:2]


@pytest.fixture(autouse=True)
def _importable_plants(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[3]))


def run(protocol=gather, world=arena, graph=LINE, **options):
    return vicinal.run(graph, protocol, world=world, **options)


def echo(actions):
    return actions


@pytest.mark.parametrize("mode", MODES)
def test_a_run_equals_a_plain_loop_and_counts_only_the_agents(mode):
    watched = set()
    result = run(**mode, watch=lambda agent, progress: watched.add(agent))
    assert result.values == gather_in_a_loop()
    assert result.world == {"steps": STEPS, "top": max(gather_in_a_loop().values())}
    assert (result.rounds, result.acting_rounds, result.notices) == (3 * STEPS + 2, 2 * STEPS + 2, [])
    assert "world" not in watched
    without = run(gather_without_world, None, **mode)
    for name in ("agents", "diameter", "rounds", "messages"):
        assert getattr(result, name) == getattr(without, name)
    # With the world's host, the groups need a few more rounds to agree that all have finished.
    assert result.bytes == pytest.approx(without.bytes, rel=0.1 if mode is GROUPS else 0)


def test_a_sum_does_not_travel_through_the_world():
    def count(config):
        return (yield from tree_sum(config.agent, [1.0])).total[0]

    result, without = (run(count, world, nx.path_graph(8), lockstep=True) for world in (echo, None))
    assert set(result.values.values()) == {8.0}
    assert result.rounds - result.acting_rounds == without.rounds


@pytest.mark.parametrize("durable", ["snapshot", "none"])
def test_the_bits_survive_losses_and_crashes_of_an_agent_and_of_the_world(durable):
    crashes = [
        {"kind": "crash", "at": at, "agents": [i], "down": 0.1} for at, i in ((0.1, "b"), (0.5, "world"))
    ]
    faults = {"loss": 0.2, "delay": [0.02, 0.03], "event": crashes}
    result = run(
        virtual=True, overrides={"faults": faults, "recovery": {"restart": True, "durable": durable}}
    )
    assert result.values == gather_in_a_loop()
    assert (result.restarts, result.world_restarts) == (1, 1)


def test_faults_spare_the_links_to_the_world():
    def act_thrice(config):
        for _ in range(3):
            yield from config.world.act(config.agent)
        return config.world.reading

    result = run(act_thrice, echo, nx.empty_graph("ab"), virtual=True, overrides={"faults.delay": [5.0, 5.0]})
    assert result.values == {"a": "a", "b": "b"}
    assert result.seconds < 2 * 5  # only the echo of an agent's own status is late
    assert (result.messages, result.bytes, result.published, result.retransmissions) == (0, 0, 0, 0)


@pytest.mark.parametrize("mode", SIMULATED)
def test_islands_may_use_different_kinds(mode):
    def chat(config):
        yield Say(kind="left" if config.agent in "ab" else "right")
        return (yield from config.world.act(config.agent))

    assert run(chat, echo, [("a", "b"), ("c", "d")], **mode).values == {i: i for i in "abcd"}


def test_an_agent_can_act_inside_together_and_a_plain_world_gets_the_rules():
    def scale(actions, rules):
        return {i: rules["gain"] * u for i, u in actions.items()}

    def chatter(resume):
        while True:
            yield Say(1)

    def act_once(config):
        first = config.world.reading
        return first, (yield from together(lambda resume: config.world.act(2), chatter))

    assert run(act_once, scale, rules={"gain": 3}, lockstep=True).values["a"] == (None, 6)


def forgets_yield_from(config):
    config.world.act(1.0)
    yield Say()


def acts_alone(config):
    if config.agent == "a":
        yield from config.world.act(1.0)
    else:
        yield Say()
        yield Say()


def acts_with_an_object(config):
    yield from config.world.act(object())


def returns_early(config):
    for _ in range(1 if config.agent == "a" else 2):
        yield Say()


@pytest.mark.parametrize("mode", SIMULATED)
@pytest.mark.parametrize(
    ("protocol", "graph", "text"),
    [
        (forgets_yield_from, LINE, "an action was never sent"),
        (acts_with_an_object, LINE, r"agent a, round 1.*of type object.*test_runs.py, line \d+"),
        (acts_alone, LINE, "'<act>'.*all agents must act in the same round"),
        (acts_alone, nx.empty_graph("ab"), "after step 0 of the world, a acted, and b did not"),
        (returns_early, nx.empty_graph("ab"), "after step 0 of the world, a returned, and b did not"),
    ],
)
def test_agents_that_act_wrongly_are_named(protocol, graph, text, mode):
    with pytest.raises(RunFailed, match=text):
        run(protocol, echo, graph, **mode)


def divides_by_zero(config):
    yield dict.fromkeys(config.agents, 0.0)
    yield 1 / 0


def ends_early(config):
    yield dict.fromkeys(config.agents, 0.0)


def omits_an_agent(config):
    yield {"a": 0.0}


def records_steps(config):
    yield Say(to=dict.fromkeys(config.agents), record={"steps": 1})


def gives_nan(config):
    yield dict.fromkeys(config.agents, 0.0)
    yield dict.fromkeys(config.agents, 0.0) | {"b": math.nan}


def has_other_ids(config):
    yield {"agent_0": 0.0}


def broadcasts(config):
    yield Say(dict.fromkeys(config.agents, 0.0))


def gives_an_object(config):
    yield dict.fromkeys(config.agents, object())


@pytest.mark.parametrize("mode", SIMULATED)
@pytest.mark.parametrize(
    ("world", "text"),
    [
        (divides_by_zero, r"the world, step 1: ZeroDivisionError.*test_runs.py, line \d+"),
        (ends_early, r"the world, step 1: it returned before the agents.*test_runs.py, line \d+"),
        (omits_an_agent, "the world, step 0: .*no reading for agent b"),
        (records_steps, 'it recorded "steps"'),
        (gives_an_object, r"the world, step 0: .*the reading of agent a is <object.*test_runs.py, line \d+"),
        (has_other_ids, "no reading for agent a, b.*, and a reading for agent_0, which the graph lacks"),
        (broadcasts, r"a world cannot broadcast; expected Say\(to="),
    ],
)
def test_a_failing_world_is_named(world, text, mode):
    with pytest.raises(RunFailed, match=text):
        run(world=world, **mode)


@pytest.mark.parametrize("mode", SIMULATED)
def test_a_reading_that_is_nan_is_refused(mode):
    text = r"the world, step 1: .*the reading of agent b is nan: .*test_runs.py, line \d+"
    with pytest.raises(RunFailed, match=text):
        vicinal.run(LINE, agent=gather, world=gives_nan, **mode)


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"graph": [("a", "world")]}, "an agent named world"),
        ({"overrides": {"synchrony.mode": "free"}}, "synchrony.mode.*waits for every agent"),
        ({"overrides": {"recovery.on_down": "continue"}}, "recovery.on_down"),
        ({"overrides": {"faults.event": [{"kind": "leave", "at": 1, "agents": ["a"]}]}}, "leaves"),
        ({"overrides": {"mechanism.name": "async"}}, "world"),
        ({"protocol": None}, "world: given without a protocol function"),
    ],
)
def test_what_a_world_cannot_be_combined_with_is_refused(arguments, text):
    with pytest.raises(ScenarioError, match=text):
        run(virtual=True, **arguments)


def test_without_a_world_the_word_is_the_users():
    def greet(config):
        heard = yield Say(
            to=dict.fromkeys(config.out_neighbours, config.rules["world"]), record={"world.x": 1}
        )
        return dict(heard.direct)

    result = run(greet, None, [("a", "world")], rules={"world": "hello"}, virtual=True)
    assert result.values == {"a": {"world": "hello"}, "world": {"a": "hello"}}
    assert (result.agents, result.messages, "world" in result.numbers) == (2, 2, False)


def test_a_reading_may_be_as_large_as_a_message():
    def camera(config):
        while True:
            yield {"a": np.zeros(150_000, np.float64), "b": None}  # 1.2 MB

    def look(config):
        yield Say()
        return np.size(config.world.reading)

    result = run(look, camera, [("a", "b")], lockstep=True, overrides={"mechanism.max_message_mib": 2})
    assert result.values["a"] == 150_000


def test_the_random_faults_of_simulate_spare_the_world(tmp_path):
    path = tmp_path / "arena.toml"
    path.write_text(
        'topology.edges = [["a", "b"]]\n[mechanism]\nname = "protocol"\nrules.steps = 2\n'
        'agent = "tests.runner.world.plants:gather"\nworld = "tests.runner.world.plants:arena"\n'
    )
    cases = [generate_case(seed, [load_scenario(path)]) for seed in range(30)]
    descriptions = [case.describe() for case in cases]
    assert not any("world" in repr(description) for description in descriptions)
    assert {description["agents"] for description in descriptions} == {2}
    lossy = next(case for case in cases if case.faults.loss == 0.3 and case.events)
    assert simulate_case(lossy).violations == []


def test_a_stall_names_the_world_as_such():
    rules = {"mechanism": "protocol", "world": "plants:arena"}
    cause = "agent a (playing, round 3) waits for world, and agent world is silent"
    named = "agent a (playing, round 3) waits for the world, and the world is silent"
    assert (name_world(cause, rules), name_world(cause, {})) == (named, cause)
    assert name_world("agent world-2 is silent", rules) == "agent world-2 is silent"


def test_the_step_of_a_world_is_named_as_such():
    steps = []

    def look(actions):
        steps.append(str(find_running_step(threading.get_ident())))
        return actions

    def act(config):
        steps.append(str(find_running_step(threading.get_ident())))
        yield from config.world.act()

    run(act, look, [("a", "b")], lockstep=True)
    assert [step.partition(" in ")[0] for step in steps] == ["agent a", "agent b", "the world"]


def report_reading(config):
    reading = yield from config.world.act()
    return [reading.dtype.name, reading.tolist()] if isinstance(reading, np.ndarray) else reading


def typed_sensors(config):
    while True:
        types = {"a": "float32", "b": "int64", "c": "bool", "d": "uint8"}
        yield {agent: np.array([0, 1], dtype) for agent, dtype in types.items()}


@pytest.mark.parametrize("mode", MODES)
def test_a_reading_keeps_the_type_of_its_array(mode):
    values = run(report_reading, typed_sensors, **mode).values
    assert list(values.values()) == [[name, [0, 1]] for name in ("float32", "int64", "bool", "uint8")]


@pytest.mark.parametrize("mode", SIMULATED)
def test_a_series_gives_all_readings_or_is_one(mode):
    buses = pd.DataFrame({"v": [1.0, 1.5], "p": [2.0, 3.0]})

    def give(readings):
        return run(report_reading, lambda actions: readings, [(0, 1)], **mode).values

    assert give(buses["v"]) == give(Say(to=buses["v"])) == {0: 1.0, 1: 1.5}
    assert give(dict(buses.iterrows())) == {0: {"v": 1.0, "p": 2.0}, 1: {"v": 1.5, "p": 3.0}}
    with pytest.raises(RunFailed, match="has the label 1 twice"):
        give(buses["v"].loc[[0, 1, 1]])


@pytest.mark.parametrize("mode", SIMULATED)
def test_the_limit_of_a_message_holds_for_each_reading(mode):
    def look(config):
        yield Say()
        return len(config.world.reading)

    def camera(config):
        while True:
            yield dict.fromkeys(config.agents, np.zeros(config.rules["pixels"]))

    assert run(look, camera, rules={"pixels": 50_000}, **mode).values["d"] == 50_000  # 4 times 0.4 MB
    with pytest.raises(RunFailed, match="max_message_mib = 2"):
        run(look, camera, rules={"pixels": 150_000}, **mode)


def test_a_measurement_keeps_the_value_that_it_had_when_it_was_recorded():
    def count(config):
        state = np.zeros(2)
        yield Say(to=dict.fromkeys(config.agents), record={"start": state})
        while True:
            state += 1
            yield dict.fromkeys(config.agents)

    assert run(report_reading, count, lockstep=True).world == {"steps": 1, "start": [0.0, 0.0]}
