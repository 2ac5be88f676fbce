"""Test faults, conditions, the diagram and the arguments of a simulation."""

import asyncio
import math
import pickle
import re

import networkx as nx
import pytest

from vicinal import Failure, Simulation
from vicinal._explore.arguments import build_setup
from vicinal._explore.setup import parse_faults
from vicinal._explore.simulating.seeded_run import SeededRun

PAIR = [("a", "b")]


async def beacon(node):
    """Count its starts, broadcast ten times a second, and note when each neighbour was last heard."""

    async def talk():
        while True:
            node.record(now=node.time())
            node.broadcast(node.time())
            await asyncio.sleep(0.1)

    node.store["starts"] = node.store.get("starts", 0) + 1
    state = node.state
    state.update(starts=node.store["starts"], began=node.time(), draw=node.random.random(), heard={}, age=0)
    try:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(talk())
            async for sender, sent in node:
                state["heard"][sender] = node.time()
                state["age"] = max(state["age"], node.time() - sent)
    finally:
        node.store["starts"] = state["starts"] = -100
        node.broadcast(-100)


def working_links(sim):
    sim.advance(0.5)
    return {
        f"{j}{i}" for i, state in sim.states.items() for j, at in state["heard"].items() if at > sim.now - 0.2
    }


def test_a_crash_keeps_the_store_and_discards_what_finally_does():
    with Simulation(PAIR, beacon) as sim:
        sim.advance(1)
        draw = sim.states["a"]["draw"]
        sim.kill("a", down=2)
        assert list(sim.states) == ["b"]
        sim.advance(2.5)
        assert (sim.states["a"]["starts"], sim.states["a"]["began"]) == (2, 3.0)
        assert sim.states["a"]["draw"] != draw
        assert max(state["age"] for state in sim.states.values()) <= 0.02  # nothing was held for it
        assert sim.states["b"]["starts"] == 1
        sim.kill("a", forget=True)
        sim.advance(1)
    assert sim.states["a"]["starts"] == 1


def test_a_pause_holds_timers_and_messages():
    with Simulation(PAIR, beacon) as sim:
        sim.advance(1)
        sim.pause("a", 2)
        assert working_links(sim) == set()
        sim.advance(1.5)
        assert working_links(sim) == {"ab", "ba"}
        assert 1.9 < sim.states["a"]["age"] < 2.02


def test_partitions_and_cuts_last_until_they_are_healed():
    with Simulation(nx.complete_graph(4), beacon) as sim:
        sim.partition([0, 1])
        assert working_links(sim) == {"01", "10", "23", "32"}
        sim.cut(2, 3)
        assert working_links(sim) == {"01", "10"}
        sim.heal()
        assert len(working_links(sim)) == 12


@pytest.mark.parametrize(
    ("event", "during", "after"),
    [
        ({"kind": "cut", "links": [["a", "b"]], "lasts": 1}, {"ba"}, 2),
        ({"kind": "partition", "groups": [["a"]], "lasts": 1}, set(), 2),
        ({"kind": "broker-kill", "down": 1}, set(), 2),
        ({"kind": "pause", "agents": ["a"], "lasts": 1}, set(), 2),
        ({"kind": "crash", "agents": ["a"]}, set(), 2),
        ({"kind": "amnesia", "agents": ["a"]}, set(), 2),
        ({"kind": "crash", "agents": ["a"], "down": "forever"}, set(), 0),
        ({"kind": "leave", "agents": ["a"]}, set(), 0),
        ({"kind": "join", "agents": ["a"], "at": 1}, set(), 2),
    ],
)
def test_every_kind_of_event_takes_effect_and_is_drawn(event, during, after):
    with Simulation(PAIR, beacon, faults={"event": [{"at": 0.1, **event}]}) as sim:
        assert working_links(sim) == during
        sim.advance(1)
        assert len(working_links(sim)) == after
        assert re.search(rf"Note over [ab,]+: [\d.]+ {event['kind']}", sim.diagram(1000))


def test_overlapping_crashes_last_until_the_later_end():
    with Simulation(PAIR, beacon) as sim:
        sim.kill("a", down=1)
        sim.kill("a", down=3)
        sim.kill("a", down=2)
        assert sim.run_until(lambda net: "a" in net.states) == 3


@pytest.mark.parametrize(("faults", "share"), [({}, 1), ({"loss": 0.3}, 0.7), ({"duplicate": 0.5}, 1.5)])
def test_rates_determine_how_many_messages_arrive(faults, share):
    assert Simulation(PAIR, beacon, faults=faults, duration=50).run().delivered == pytest.approx(
        1000 * share, abs=50
    )


def test_a_fault_on_one_link_leaves_the_other_links_as_they_were():
    def heard(faults):
        return Simulation(nx.path_graph(3), beacon, faults=faults, duration=2).run().states[2]

    assert heard({"loss": 0.3}) == heard({"loss": 0.3, "link": [{"links": [[1, 0]], "duplicate": 0.5}]})


def test_always_sees_every_step_and_a_failure_survives_pickling():
    async def agent(node):
        await asyncio.sleep(1)
        node.state["busy"] = True
        await asyncio.sleep(0)
        node.state["busy"] = False

    def never_busy(net):
        return not any(state.get("busy") for state in net.states.values())

    with pytest.raises(Failure, match=r"^never_busy at 1.0.*'busy': True") as caught:
        Simulation(PAIR, agent, always=[never_busy]).run()
    copy = pickle.loads(pickle.dumps(caught.value))
    assert (str(copy), vars(copy)) == (str(caught.value), vars(caught.value))


def test_conditions_do_not_change_the_run():
    async def agent(node):
        asyncio.get_running_loop().call_soon(node.broadcast, "after the return")

    assert len({Simulation(PAIR, agent, always=always).run().digest for always in ([], [bool])}) == 1


def test_eventually_sees_the_end_once():
    async def agent(node):
        node.state["peers"] = {*node.neighbours}
        return (node.id,)

    seen = []
    end = Simulation(PAIR, agent, eventually=[lambda net: seen.append(net) or True]).run()
    assert seen == [end]
    assert (end.states["a"], end.results["a"]) == ({"peers": {"b"}}, ("a",))


def test_run_until_waits_for_the_first_states_and_fails_at_its_limit():
    def all_have_heard(net):
        return all(state["heard"] for state in net.states.values())

    with Simulation(PAIR, beacon, faults={"loss": 1, "until": 2}) as sim:
        assert 2 < sim.run_until(all_have_heard) < 2.2
    with pytest.raises(Failure, match=r"(?s)all_have_heard at 1.000 s.*repeat the same calls"):
        Simulation(PAIR, beacon, faults={"loss": 1, "until": 2}).run_until(all_have_heard, limit=1)


def test_a_bug_in_a_condition_is_no_failure_of_the_agents():
    with pytest.raises(KeyError, match=r"(?s)The condition <lambda> raised this.*seed=5"):
        Simulation(PAIR, beacon, seed=5, always=[lambda net: net.states["z"]]).run()


@pytest.mark.parametrize("collect", [list, tuple, set, iter])
def test_a_condition_that_forgets_all_does_not_pass(collect):
    def all_lead(net):
        return collect("leader" in state for state in net.states.values())

    with pytest.raises(TypeError, match=r"all_lead returned .*all\(\)"):
        Simulation(PAIR, beacon, duration=1, eventually=[all_lead]).run()
    Simulation(PAIR, beacon, duration=1, eventually=[lambda net: list(net.states)]).run()


def test_sampling_measurements_does_not_change_the_run():
    setup, _ = build_setup(PAIR, beacon, duration=1)
    world, rows = SeededRun(setup, 0, parse_faults(None, setup, {})), []
    world.clock.call_every(0.25, lambda tick: rows.append(round(world.members["a"].measurements["now"], 1)))
    assert world.run().digest == Simulation(PAIR, beacon, duration=1).run().digest
    assert rows == [0.2, 0.4, 0.7]


def test_the_diagram_shows_deliveries_and_losses_and_keeps_text_as_text():
    async def agent(node):
        node.broadcast("<b>;#1\n%%`$")
        await asyncio.sleep(1)

    faults = {"event": [{"kind": "cut", "at": 0, "links": [["end", "a-x"]], "lasts": 1}]}
    sim = Simulation([("end", "a-x")], agent, faults=faults)
    sim.run()
    text = r"'#60;b#62;#59;#35;1\n#37;#37;#96;#36;'"
    assert re.sub(r"\d\.\d{3} ", "", sim.diagram()).splitlines()[:6] == [
        "sequenceDiagram",
        "  participant agent0 as end",
        "  participant agent1 as a-x",
        "  Note over agent0,agent1: cut end to a-x for 1 s",
        f"  agent0-xagent1: {text}",
        f"  agent1->>agent0: {text}",
    ]
    assert sim.diagram(last=1).count("\n") == 2


def test_a_failure_shows_early_faults_folds_repeats_and_dates_late_messages():
    async def agent(node):
        async def read():
            async for _ in node:
                pass

        node.state["reads"] = bool(asyncio.create_task(read()))
        for number in range(1500):
            node.broadcast(number if number < 1400 else "beat " * 20 + "end")
            await asyncio.sleep(0.01)
        raise KeyError

    pause = {"kind": "pause", "at": 0.5, "agents": ["b"], "lasts": 0.125}
    cut = {"kind": "cut", "at": 13, "links": [["b", "a"]], "lasts": 9}
    with pytest.raises(Failure) as caught:
        Simulation(PAIR, agent, faults={"delay": [0.1, 0.1], "until": 1, "event": [pause, cut]}).run()
    diagram = caught.value.diagram
    assert "0.000 rates delay [0.1, 0.1], until 1.0" in diagram
    assert re.search(r"0\.4\d\d \d+ \(sent at 0\.3\d\d\)\n  Note over b: 0.500 pause for 0.125 s", diagram)
    assert "13.000 cut b to a for 9 s" in diagram
    assert re.search(r"omitted 2,\d{3} earlier events", diagram)
    assert re.search(r"a->>b: 14\.0\d\d '(beat ){20}end' \(9\d times until 1[45]\.\d+\)", diagram)
    assert diagram.count("\n") < 100  # up to 40 latest rows, and 40 around the earlier ones


@pytest.mark.parametrize("fifo", [False, True])
def test_fifo_links_keep_the_order_under_delays(fifo):
    async def agent(node):
        for number in range(30):
            node.broadcast(number)
        return [(await node.receive()).body for _ in range(30)]

    got = Simulation(PAIR, agent, faults={"reorder": 0.3}, fifo=fifo).run().results["a"]
    assert (got == list(range(30))) == fifo


def test_a_private_input_is_found_by_the_node_or_its_id():
    async def agent(node):
        return node.private["x"]

    private = {0: {"x": 5}, "1": {"x": 6}}
    assert Simulation([(0, 1)], agent, private=private).run().results == {0: 5, 1: 6}


@pytest.mark.parametrize("option", [{"max_message_mib": 2}, {"fifo": True}])
def test_the_line_that_repeats_a_failure_has_the_options_that_were_set(option):
    ((name, value),) = option.items()
    with pytest.raises(Failure, match=f"duration=0.1, {name}={value}, eventually="):
        Simulation(PAIR, beacon, duration=0.1, eventually=[lambda net: False], **option).run()


def generator(node):
    yield


async def two_arguments(node, other):
    pass


@pytest.mark.parametrize(
    ("arguments", "error", "text"),
    [
        ({"agent": lambda node: None}, TypeError, "plain function <lambda>; expected .*`async def"),
        ({"agent": generator}, TypeError, "generator is a generator; expected .*`async def"),
        ({"agent": two_arguments}, TypeError, r"got two_arguments\(node, other\)"),
        ({"duration": 0}, ValueError, "duration: got 0"),
        ({"duration": math.nan}, ValueError, "duration: got nan"),
        ({"seed": 0.5}, ValueError, "seed: got 0.5"),
        ({"graph": 3}, ValueError, "got 3.*; expected a networkx graph"),
        ({"graph": nx.Graph()}, ValueError, "no nodes"),
        ({"private": {"c": {}}}, ValueError, "private: agent 'c' is not in the graph"),
        ({"private": ["a"]}, TypeError, "private: .* expected a dict"),
        ({"step_timeout": 0}, ValueError, "step_timeout: got 0"),
        ({"keep_arrays": True}, TypeError, "keep_arrays"),
        ({"intercept": "no"}, ValueError, "intercept: got 'no'"),
        ({"intercept": True, "datagram_kind": "vote"}, TypeError, "datagram_kind: got 'vote'"),
        ({"always": bool}, TypeError, "always: .* expected a list"),
        ({"eventually": [beacon]}, TypeError, "eventually: beacon uses `async`"),
        ({"faults": {"los": 0.1}}, ValueError, "faults.los: .*loss"),
        ({"faults": {"loss": 2}}, ValueError, "faults.loss: got 2"),
        ({"faults": {"event": [{"kind": "leave", "at": 1, "agents": ["c"]}]}}, ValueError, 'got "c"'),
    ],
)
def test_invalid_arguments_are_refused(arguments, error, text):
    with pytest.raises(error, match=text):
        Simulation(**{"graph": PAIR, "agent": beacon, **arguments})


@pytest.mark.parametrize(
    ("call", "text"),
    [
        (lambda sim: sim.kill(7), "agent 7 is not in the graph"),
        (lambda sim: sim.kill(0, down=-1), "down: got -1"),
        (lambda sim: sim.pause(0, math.nan), "seconds: got nan"),
        (lambda sim: sim.advance(-1), "seconds: got -1"),
        (lambda sim: sim.run_until(bool, limit=-1), "limit: got -1"),
        (lambda sim: sim.partition(0, 1), "expected a list of agents"),
        (lambda sim: sim.cut(0, 2), "not neighbours"),
        (lambda sim: sim.partition("01"), "expected a list of agents"),
        (lambda sim: sim.partition([0], [0]), "in two groups"),
        (lambda sim: sim.partition([0, 1, 2]), "one group"),
        (lambda sim: sim.diagram(-1), "last: got -1"),
    ],
)
def test_invalid_calls_are_refused_and_change_nothing(call, text):
    with Simulation(nx.path_graph(3), beacon) as sim:
        with pytest.raises(ValueError, match=text):
            call(sim)
        assert len(working_links(sim)) == 4
    with pytest.raises(RuntimeError, match="has ended"):
        sim.advance(1)
