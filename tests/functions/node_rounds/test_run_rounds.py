"""``run_rounds`` returns what ``vicinal.run`` gives on the agents and links that took part, or times out."""

import asyncio
import contextlib
import math
import random
from dataclasses import dataclass
from functools import partial

import networkx as nx
import numpy as np
import pytest

import vicinal
from vicinal import Say, averages
from vicinal.agents import live_average, run_rounds
from vicinal.mechanisms import survey, until_all_return
from vicinal.node.consensus.extremes import maximum
from vicinal.node.consensus.flooding import set_flooding
from vicinal.node.consensus.spanning_tree import tree_sum
from vicinal.node.consensus.trimmed import verify_minimum_degree

RING = nx.cycle_graph(4)
NUMBERS = {0: 12.0, 1: 3.0, 2: 8.0, 3: 5.0}
RULES = {"rounds": 6}


def average(config):
    x = config.private
    degree = len(config.neighbours)
    for _ in range(config.rules["rounds"]):
        heard = yield Say((x, degree), record={"estimate": x})
        received = heard.broadcasts.values()
        x = x + sum((y - x) / (1 + max(degree, theirs)) for y, theirs in received)
    return x


def exact_mean(config):
    total, count = (yield from tree_sum(config.agent, [config.private, 1.0])).total
    return total / count


def smallest(config):
    best, changed = [config.private, config.agent], True
    while not config.all_settled(not changed):
        heard = yield Say(best, kind="flood")
        found = min([best, *heard.broadcasts.values()])
        changed, best = found < best, found
    return best


@dataclass
class Gift:
    amounts: np.ndarray
    labels: set


def give_and_leave(config):
    """Send objects directly, draw, and return after a number of rounds that differs between agents."""
    log = []
    for _ in range(1 + int(config.private) % 4):
        gifts = {j: Gift(np.float32([config.random.random()]), {j}) for j in config.neighbours[::2]}
        heard = yield Say({config.agent: (math.inf, [config.seed])}, to=gifts)
        log += [(j, float(gift.amounts[0]), gift.labels) for j, gift in heard.direct.items()]
        log.append((heard.broadcasts, heard.gone))
    return log


def largest_by_survey(config):
    routes = yield from survey(config.agent)
    return (yield from maximum((config.private,), routes.diameter))


FUNCTIONS = [average, exact_mean, smallest, give_and_leave, largest_by_survey]
FUNCTIONS += [averages.metropolis, averages.ratio, averages.robust_ratio, averages.flow]


def call_once(function, **options):
    async def agent(node):
        try:
            return await run_rounds(node, function, **{"quantity": "x", "every": 10} | options)
        except TimeoutError as error:
            return f"timeout: {error}"

    return agent


def simulate(agent, graph=RING, **options):
    options = {"private": NUMBERS, "rules": RULES, "duration": 45} | options
    return dict(vicinal.Simulation(graph, agent, **options).run().results)


def in_lockstep(function, graph=RING, private=NUMBERS, seed=1):
    private = {node: private[node] for node in graph}
    options = {"private": private, "rules": RULES, "seed": seed}
    return dict(vicinal.run(graph, function, lockstep=True, **options).values)


def crash(*agents, at=1, down="forever"):
    return {"event": [{"kind": "crash", "agents": list(agents), "at": at, "down": down}]}


@pytest.mark.parametrize("function", FUNCTIONS, ids=lambda function: function.__name__)
@pytest.mark.extended(but=["average", "give_and_leave"])
def test_lost_repeated_and_overtaken_messages_leave_the_bits_of_lockstep(function):
    faults = {"loss": 0.2, "duplicate": 0.1, "reorder": 0.2}
    assert simulate(call_once(function), faults=faults) == in_lockstep(function)


def serve(function, log, every, patience):
    """Return an agent whose input differs in each interval and life. It logs what it gets and returns."""

    def logged(config):
        entry = {"private": config.private, "neighbours": config.neighbours}
        log.append((config.seed, config.agent, entry))
        return entry, (yield from function(config))

    async def agent(node):
        while True:
            node.private = node.random.uniform(0, 100)
            with contextlib.suppress(TimeoutError):
                value = await run_rounds(node, logged, quantity="x", every=every, patience=patience)
                log.append((int(node.time() // every), node.id, {"value": value[1]}))

    return agent


def compare_with_lockstep(function, graph, log):
    """Assert that one graph and one set of inputs explain all values of an interval. Return their number."""

    def on_islands(config):  # `run` refuses those for the bundled averages
        return (yield from function(config))

    intervals = {}
    for number, node, entry in log:
        known = intervals.setdefault(number, {}).setdefault(node, {})
        assert not known.keys() & entry.keys(), "an agent took part twice"
        known |= entry
    compared = 0
    for number, entries in intervals.items():
        took_part = nx.create_empty_copy(graph)
        took_part.add_edges_from((i, j) for i, entry in entries.items() for j in entry["neighbours"])
        # No value may depend on an agent that never began.
        private = {node: entries.get(node, {"private": 1000.0})["private"] for node in graph}
        expected = in_lockstep(on_islands, took_part, private, seed=number)
        values = {node: entry["value"] for node, entry in entries.items() if "value" in entry}
        assert values == {node: expected[node] for node in values}
        compared += len(values)
    return compared


@pytest.mark.parametrize("seed", range(2 * len(FUNCTIONS)))
@pytest.mark.extended("a seeded property", but=["0"])
def test_every_result_under_loss_crashes_and_cuts_has_the_bits_of_lockstep(seed):
    draw = random.Random(seed)
    graph = nx.connected_watts_strogatz_graph(draw.randint(4, 6), draw.choice([2, 3]), 0.5, seed=seed)
    function = FUNCTIONS[seed % len(FUNCTIONS)]
    events = []
    for start in (10, 20, 30):  # most faults strike the roll call or the first rounds
        at = start + draw.choice([-0.01, 0.001, 0.01, 0.05, 0.2, 1.01])
        agent = draw.choice(list(graph))
        events.append({"kind": "crash", "agents": [agent], "at": at, "down": draw.choice([0.001, 3])})
        link = list(draw.choice(list(graph.edges)))
        events.append({"kind": "cut", "links": [link], "at": start + draw.choice([-1, 0.002]), "lasts": 2})
    faults = {"loss": draw.choice([0.05, 0.2]), "duplicate": 0.1, "event": events}
    log = []
    agent = serve(function, log, every=10, patience=1 if seed < len(FUNCTIONS) else draw.choice([None, 0.1]))
    simulate(agent, graph, private=None, faults=faults, seed=seed, duration=49.9, variables={"log": "shared"})
    assert compare_with_lockstep(function, graph, log) >= len(graph)


GRAPHS = {
    "ring": RING,
    "star": nx.star_graph(3),
    "two cycles": nx.Graph([(0, 1), (1, 2), (2, 0), (2, 3), (3, 4), (4, 2)]),
}


def tell_all(config):
    """Return what the agents within two hops have, and the neighbours that they count."""
    known = {config.agent: (config.private, config.neighbours)}
    for _ in range(2):
        heard = yield Say(known)
        for theirs in heard.broadcasts.values():
            known = theirs | known
    return config.seed, known


@pytest.mark.parametrize("graph", GRAPHS.values(), ids=GRAPHS)
@pytest.mark.extended("a search")
def test_explore_finds_no_fault_under_changing_inputs_restarts_and_permanent_crashes(graph):
    async def agent(node):
        while True:
            node.private = node.random.random()
            with contextlib.suppress(TimeoutError):
                node.state["result"] = await run_rounds(node, tell_all, quantity="x", every=2, patience=0.5)

    def all_saw_one_graph_and_one_input_each(net):
        for number, known in (state["result"] for state in net.states.values() if state):
            for node, facts in known.items():
                assert net.memory.setdefault((number, node), facts) == facts
                assert all((node in known[j][1]) == (j in facts[1]) for j in known)

    def all_who_are_left_take_part(net):
        for node, state in net.states.items():
            number, known = state["result"]
            assert number == 5
            assert set(known) == set(nx.ego_graph(graph.subgraph(net.states), node, 2))

    def somebody_is_gone_at_the_end(net):
        return net.now > 10 and len(net.states) < len(graph)

    vicinal.explore(
        graph,
        agent,
        duration=11.9,
        quiet=4.5,
        minority=list(graph),
        always=[all_saw_one_graph_and_one_input_each],
        eventually=[all_who_are_left_take_part],
        sometimes=[somebody_is_gone_at_the_end],
        steps=40_000,
        progress=False,
    )


def test_with_patience_an_absent_neighbour_is_left_out():
    found = simulate(call_once(average, patience=1), faults=crash(3))
    assert found == in_lockstep(average, nx.path_graph(3))


def cut_one_way(*links):
    return {"event": [{"kind": "cut", "links": list(links), "at": 1, "lasts": 40}]}


def test_with_patience_a_link_that_works_one_way_is_left_out():
    found = simulate(call_once(average, patience=1), faults=cut_one_way([0, 3]))
    assert found == in_lockstep(average, nx.path_graph(4))


def test_an_agent_that_hears_but_is_not_heard_times_out_and_the_others_go_on():
    found = simulate(call_once(average, patience=1), faults=cut_one_way([3, 0], [3, 2]))
    assert "for 0, which is heard, but does not answer" in found.pop(3)
    assert found == in_lockstep(average, nx.path_graph(3))


def test_an_agent_whose_neighbours_are_all_silent_finds_its_own_result():
    assert simulate(call_once(exact_mean, patience=1), faults=crash(1, 3)) == {0: 12, 2: 8}


def test_a_timeout_says_whom_the_agent_waited_for_and_why():
    found = simulate(call_once(average), faults=crash(3))
    assert found[0] == "timeout: agent 0 waited at the start for 3, which is silent"
    assert "for 0, which is waiting for others" in found[1]
    slow = {"latency": 0.1, **crash(3, at=10.45)}
    assert "in round 2 for 3, which has been silent for 8" in simulate(call_once(average), faults=slow)[0]
    slow["event"][0]["down"] = 1
    assert "for 3, which waits for a later interval" in simulate(call_once(average), faults=slow)[0]
    assert "needs more time than every=10" in simulate(call_once(average), faults={"latency": 2})[0]


def with_clock(offset, agent):
    async def shifted(node):
        if node.id == 3:
            node.time = lambda time=node.time: time() + offset
        return await agent(node)

    return shifted


async def keep_calling(node, function=exact_mean, every=10, quantity="x"):
    node.state["all"] = []
    while True:
        try:
            node.state["all"] += [
                await run_rounds(node, function, quantity=quantity, every=every, patience=1)
            ]
        except TimeoutError as error:
            node.state["all"] += [str(error)]


def list_outcomes(agent, **options):
    run = vicinal.Simulation(RING, agent, private=NUMBERS, rules=RULES, duration=38, **options).run()
    return {node: state["all"] for node, state in run.states.items()}


@pytest.mark.parametrize("offset", [-4, -1.5, 1.5, 4])
def test_a_neighbour_whose_clock_is_off_by_more_than_the_patience_still_takes_part(offset):
    outcomes = list_outcomes(with_clock(offset, keep_calling))
    assert all(found[-3:] == [7, 7, 7] for found in outcomes.values())
    assert NUMBERS[3] not in outcomes[3]


@pytest.mark.parametrize(
    ("difference", "text"),
    [
        ({"offset": -3600}, "has a clock that is about"),
        ({"offset": -13}, "has a clock that is about"),
        ({"offset": 3603}, "has a clock that is about"),
        ({"every": 7}, "has every="),
        ({"quantity": "load"}, "'load'"),
        ({"function": smallest}, "smallest"),
        ({"rules": {"rounds": 7}}, "has other rules"),
    ],
)
def test_an_odd_agent_times_out_and_the_others_warn_and_go_on(difference, text, caplog):
    async def agent(node):
        own = difference if node.id == 3 else {}
        node.rules = own.get("rules", node.rules)
        await keep_calling(
            node, own.get("function", exact_mean), own.get("every", 10), own.get("quantity", "x")
        )

    outcomes = list_outcomes(with_clock(difference.get("offset", 0), agent))
    assert outcomes[3]
    assert all(text in error for error in outcomes.pop(3))
    assert all(found == [23 / 3] * 3 for found in outcomes.values())
    assert any("agent 0 cannot include 3" in line and text in line for line in caplog.messages)


def test_another_version_of_a_function_is_told_apart_but_not_its_comments_or_private_arguments():
    def first():
        def count(config, own):
            return own * len((yield Say(1)).broadcasts)

        return count

    def commented():
        def count(config, own):  # the same code
            return own * len((yield Say(1)).broadcasts)

        return count

    def changed():
        def count(config, own):
            return own + len((yield Say(1)).broadcasts)

        return count

    async def agent(node):
        version = [first, first, commented, changed][node.id]()
        return await call_once(partial(version, own=node.id), patience=1)(node)

    found = simulate(agent)
    assert "runs another version of count" in found.pop(3)
    assert found == {0: 0, 1: 2, 2: 2}


def test_a_neighbour_that_runs_another_program_is_not_silent():
    async def agent(node):
        return await (call_once(average, patience=2) if node.id == 0 else live_average)(node)

    assert "no message of run_rounds" in simulate(agent, [(0, 1)], private={0: 1, 1: 2})[0]


def test_a_paused_agent_does_not_take_its_neighbours_for_silent():
    pause = {"event": [{"kind": "pause", "agents": [3], "at": 9.9, "lasts": 3}]}
    found = simulate(call_once(exact_mean, patience=1), faults=pause)
    assert found.pop(3).startswith("timeout: agent 3 waited")
    assert set(found.values()) == {23 / 3}


def test_a_restart_gives_no_warning(caplog):
    outcomes = list_outcomes(keep_calling, faults=crash(3, at=19, down=1.2))
    assert outcomes[0] == [7, 23 / 3, 7]
    assert not caplog.messages


def wait_for_largest(config):
    return (yield from maximum((config.private,), 3))


def collect_all(config):
    return (yield from set_flooding(config.agent, (config.private,), config.neighbours, 3))


def wait_for_all(config):
    return (yield from until_all_return(give_and_leave(config), diameter=3))


def verify_degrees(config):
    yield from verify_minimum_degree(config.agent, config.neighbours, 0, 3)


@pytest.mark.parametrize("function", [wait_for_largest, collect_all, wait_for_all, verify_degrees])
def test_a_helper_trusts_a_given_diameter_only_while_nobody_is_left_out(function):
    ring, private = nx.cycle_graph(6), dict(enumerate([9.0, 1.0, 2.0, 3.0, 4.0, 5.0]))
    agent = call_once(function, patience=1)
    assert simulate(agent, ring, private=private) == in_lockstep(function, ring, private)
    found = simulate(agent, ring, private=private, faults=crash(5))
    assert all(outcome.startswith("timeout") for outcome in found.values())
    assert "without [5], the diameter may exceed the 3" in found[0]


def test_a_helper_takes_a_measured_diameter_when_somebody_is_left_out():
    found = simulate(call_once(largest_by_survey, patience=1), faults=crash(3))
    assert found == dict.fromkeys(range(3), (12.0,))


def test_records_go_to_the_node():
    def measure(config):
        yield Say(record={"x": np.array([1.0, math.nan]), "none": None, "text": "a"})
        yield Say(record={"estimate": config.private})

    async def agent(node):
        recorded = {}
        node.record = lambda record=node.record, **numbers: (record(**numbers), recorded.update(numbers))
        await run_rounds(node, measure, quantity="x", every=1)
        return recorded

    assert simulate(agent)[0] == {"x.0": 1.0, "estimate": 12.0}


def test_the_function_gets_its_own_copy_of_the_input_at_the_start():
    def spend(config):
        config.private[0] += 1
        yield Say()
        return config.private

    async def agent(node):
        asyncio.get_running_loop().call_later(0.5, setattr, node, "private", np.array([7.0]))
        return (await run_rounds(node, spend, quantity="x", every=1)).tolist(), node.private.tolist()

    assert simulate(agent)[0] == ([8], [7])


def test_a_message_may_fill_nearly_all_of_the_limit():
    def exchange(config):
        for _ in range(3):
            heard = yield Say(bytes(1_000_000))
        return len(heard.broadcasts)

    assert simulate(call_once(exchange), [(0, 1)], private=None, faults={"loss": 0.3}) == {0: 1, 1: 1}


def out_of_step(config):
    yield Say(1, kind=f"phase {config.agent}")


def malformed(config):
    yield Say(to=dict.fromkeys(config.neighbours, "x"), accepts_direct=lambda body, sender: body == 1)


def to_a_stranger(config):
    yield Say(to={config.agent + 2: 1})


def settles_once(config):
    config.all_settled(True)
    yield Say()


def not_a_number(config):
    yield Say(math.nan)


def no_say(config):
    yield 1


@pytest.mark.parametrize(
    ("function", "text"),
    [
        (out_of_step, "sent kind 'phase"),
        (malformed, "accepts_direct rejected the message 'x'"),
        (to_a_stranger, "not a neighbour"),
        (settles_once, "called only once"),
        (not_a_number, "NaN|not finite"),
        (no_say, r"yielded 1; expected Say"),
        (len, "has no len"),
    ],
)
def test_what_a_run_refuses_in_a_round_is_an_error_and_no_timeout(function, text):
    with pytest.raises(vicinal.Failure, match=text):
        simulate(call_once(function))


def test_a_function_that_wants_a_world_is_told_to_read_its_input():
    def from_world(config):
        return (yield Say(config.world.reading)).broadcasts

    def from_input(config):
        return (yield Say(config.private)).broadcasts

    with pytest.raises(vicinal.Failure, match=r"Under run_rounds, .* put the reading into node\.private"):
        simulate(call_once(from_world))
    assert simulate(call_once(from_input))[0] == {1: 3.0, 3: 5.0}


@pytest.mark.parametrize("rules", [{"masked_sums": {}}, {"mechanism": "protocol", "world": "flat"}])
def test_no_key_in_the_rules_of_a_simulation_has_a_meaning_of_its_own(rules):
    async def agent(node):
        return dict(node.rules)

    assert simulate(agent, rules=rules) == dict.fromkeys(RING, rules)


def with_attributes(**attributes):
    async def agent(node):
        vars(node).update(attributes)
        await run_rounds(node, average, quantity="x", every=10)

    return agent


@pytest.mark.parametrize(
    ("agent", "options", "text"),
    [
        (call_once("private-goods"), {}, "use vicinal.join"),
        (call_once(live_average), {}, "expected a plain `def`"),
        (call_once(average), {"rules": {"masked_sums": {}}}, "whose keys only vicinal.run hands out"),
        (with_attributes(rules={"x": object()}), {}, "node.rules"),
        (with_attributes(parse=float), {}, "node.parse"),
        (call_once(average), {"graph": nx.cycle_graph(4, nx.DiGraph)}, "expected an undirected graph"),
        (call_once(average, quantity=None), {}, "quantity=None"),
        (call_once(average, turns=["y"]), {}, "a list that has 'x' once"),
        (call_once(average, turns={"x", "y"}), {}, "a list that has 'x' once"),
        (call_once(average, every=0), {}, "every=0"),
        (call_once(average, every="5"), {}, "every='5'"),
        (call_once(average, patience=0), {}, "patience=0"),
        (call_once(average, patience=9), {}, "between 0 and 9"),
    ],
)
def test_what_cannot_work_is_refused_at_once(agent, options, text):
    with pytest.raises(vicinal.Failure, match=text):
        simulate(agent, duration=0.5, **options)


def test_another_reader_of_the_node_is_refused():
    async def agent(node):
        await asyncio.gather(*(run_rounds(node, average, quantity="x", every=5) for _ in range(2)))

    with pytest.raises(vicinal.Failure, match="is receiving from its node"):
        simulate(agent)
