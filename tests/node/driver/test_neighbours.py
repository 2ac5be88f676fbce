"""Test that agents exclude failed neighbours and readmit them, also after wrongly suspecting a failure."""

import random

import pytest

from tests.harness.network import Network, parts_of
from vicinal.broker import codec, topics
from vicinal.interface.registry import protocol_of
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.neighbours import NeighbourStates
from vicinal.node._driver.states import GONE, JOINING, PLAYING
from vicinal.node._driver.status import AgentStatus
from vicinal.node.consensus.ratio import ratio
from vicinal.node.protocol import Say, lockstep
from vicinal.node.protocol.agent_config import AgentConfig

GRACE = 3.0
RING = [("a", "b"), ("b", "c"), ("c", "d"), ("d", "e"), ("e", "f"), ("f", "a")]
VALUES = {i: {"family": "value", "value": [0.1 * (k + 1)]} for k, i in enumerate("abcdef")}
SET = {"mechanism": "consensus", "primitive": "set"}
RATIO = {
    "mechanism": "consensus",
    "primitive": "ratio",
    "stopping": {"rule": "windows", "tolerance": 1e-6},
}


def parts(edges=RING, rules=SET, **how):
    return parts_of(edges, rules=rules, private=VALUES, on_down="continue", grace=GRACE, **how)


def long(config, resume=None):
    """Idle for 300 rounds to leave time for faults, then collect the values of all agents."""
    for _ in range(300):
        yield Say(None, kind="long")
    return (yield from protocol_of(config))


def network(edges=RING, rules=SET, seed=0, faults=None, make=long, **how):
    return Network(parts(edges, rules, **how), make, seed, faults)


def survivors(net):
    """Return each agent's configuration without the neighbours that it lost during the run. Also assert that
    the remaining neighbour relation is symmetric.
    """
    left = {}
    for name, agent in net.agents.items():
        for j in agent.peers:
            assert name in net.agents[j].peers, f"{name} plays with {j}, but not the other way round"
        left[name] = agent.neighbours.current_config
    return left


def components(left):
    seen, found = set(), []
    for name in left:
        if name in seen:
            continue
        group, fringe = set(), [name]
        while fringe:
            i = fringe.pop()
            if i not in group:
                group.add(i)
                fringe.extend(left[i].in_neighbours)
        seen |= group
        found.append(sorted(group))
    return found


def assert_equals_lockstep_of_what_is_left(net, make=long):
    left = survivors(net)
    for group in components(left):
        ended = lockstep.run({i: make(left[i]) for i in group}, {i: left[i].in_neighbours for i in group})
        assert len({net.agents[i].epoch for i in group}) == 1
        for i in group:
            assert net.agents[i].state == GONE
            assert net.agents[i].result == ended.results[i]


# Continuing without a neighbour


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("seed", range(3))
def test_the_others_go_on_without_one_that_died(seed):
    net = network(seed=seed)
    net.run_until(lambda: net.agents["a"].round > 20)
    net.kill("c", float("inf"))
    died = net.now
    net.run(200.0)
    assert net.now - died > GRACE
    assert_equals_lockstep_of_what_is_left(net)
    assert {agent.result.agents for agent in net.agents.values()} == {5}
    assert {agent.epoch for agent in net.agents.values()} <= {1, 2}


def test_agents_configured_to_wait_keep_waiting_for_a_lost_neighbour():
    net = Network(parts_of(RING, rules=SET, private=VALUES), long)
    net.run_until(lambda: net.agents["a"].round > 20)
    net.kill("c", float("inf"))
    net.advance(60.0)
    assert net.agents["b"].state == PLAYING
    assert net.agents["b"].waiting_for() == ("c",)


def test_the_others_go_on_at_once_without_one_that_leaves_even_if_they_would_wait():
    net = Network(parts_of(RING, rules=SET, private=VALUES), long)
    net.run_until(lambda: net.agents["a"].round > 20)
    net.leave("c")
    left = net.now
    net.run_until(lambda: min(net.agents[j].epoch for j in "bd") > 0)
    assert net.now - left < 0.1
    net.run(200.0)
    assert_equals_lockstep_of_what_is_left(net)
    assert net.agents["b"].neighbours.absent == {"c": "has left permanently"}


def test_partitioned_graph_ends_with_a_result_per_component():
    path = RING[:-1]
    net = network(path)
    net.run_until(lambda: net.agents["a"].round > 20)
    net.kill("c", float("inf"))
    net.run(200.0)
    assert components(survivors(net)) == [["a", "b"], ["d", "e", "f"]]
    assert_equals_lockstep_of_what_is_left(net)
    assert [net.agents[i].result.agents for i in "abdef"] == [2, 2, 3, 3, 3]


def test_isolated_agent_ends_with_its_own_value():
    net = network([("a", "b")])
    net.run_until(lambda: net.agents["a"].round > 20)
    net.kill("b", float("inf"))
    net.run(200.0)
    assert net.agents["a"].result.value == (0.1,)


def test_agent_that_returns_after_being_given_up_is_readmitted():
    net = network(seed=1)
    net.run_until(lambda: net.agents["a"].round > 20)
    net.kill("c", 3 * GRACE)
    net.run_until(lambda: "c" in net.agents["b"].neighbours.absent)
    gave_up = net.agents["b"].epoch
    net.run(300.0)
    assert len(survivors(net)["c"].in_neighbours) == 2
    assert {agent.result.agents for agent in net.agents.values()} == {6}
    assert min(agent.epoch for agent in net.agents.values()) > gave_up
    assert_equals_lockstep_of_what_is_left(net)


def test_an_agent_that_was_only_slow_is_taken_back_by_all_its_neighbours():
    net = network(seed=2)
    net.run_until(lambda: net.agents["a"].round > 20)
    net.pause("c", 3 * GRACE)
    net.run_until(lambda: all("c" in net.agents[j].neighbours.absent for j in "bd"))
    net.run(300.0)
    assert {agent.result.agents for agent in net.agents.values()} == {6}
    assert_equals_lockstep_of_what_is_left(net)


@pytest.mark.extended("takes over a quarter of a second")
def test_partition_gives_two_components_that_merge_again():
    cut = {"event": [{"kind": "partition", "at": 1.0, "groups": [["a", "b", "c"]], "lasts": 4 * GRACE}]}
    net = network(seed=3, faults=cut, make=slowly)
    net.run_until(lambda: net.now > 3 * GRACE + 1.0)
    assert components(survivors(net)) == [["a", "b", "c"], ["d", "e", "f"]]
    net.run(2000.0)
    assert components(survivors(net)) == [["a", "b", "c", "d", "e", "f"]]
    assert_equals_lockstep_of_what_is_left(net, slowly)


def slowly(config, resume=None):
    for _ in range(3000):
        yield Say(None, kind="slowly")
    return (yield from protocol_of(config))


def test_a_link_on_which_nothing_passes_in_one_direction_is_not_used_in_either():
    dead = {"link": [{"links": [["a", "b"]], "loss": 1.0}], "until": 1e6}
    net = network(seed=4, faults=dead)
    net.run(2000.0)
    left = survivors(net)
    assert (left["a"].in_neighbours, left["b"].in_neighbours) == (("f",), ("c",))
    assert_equals_lockstep_of_what_is_left(net)


def test_broker_outage_longer_than_the_grace_period_evicts_nobody():
    net = network(seed=5)
    net.run_until(lambda: net.agents["a"].round > 20)
    net.world.kill_broker(5 * GRACE)
    net.run(300.0)
    assert {agent.epoch for agent in net.agents.values()} == {0}
    assert {agent.result.agents for agent in net.agents.values()} == {6}


# Tests of agents that join after the others have started


@pytest.mark.extended("takes over a quarter of a second")
def test_the_others_start_without_one_that_does_not_say_hello_and_take_it_in_when_it_does():
    late = {"event": [{"kind": "join", "at": 2 * GRACE, "agents": ["c"]}]}
    net = network(faults=late, make=slowly)
    net.run_until(lambda: net.agents["b"].round > 10)
    assert GRACE < net.now < GRACE + 2.0
    assert net.agents["b"].neighbours.absent == {"c": "did not connect within 3 s"}
    assert "c" not in net.agents
    net.run(2000.0)
    assert {agent.result.agents for agent in net.agents.values()} == {6}
    assert_equals_lockstep_of_what_is_left(net, slowly)


def test_agents_that_would_wait_wait_for_one_that_joins_late():
    late = {"event": [{"kind": "join", "at": 20.0, "agents": ["c"]}]}
    net = Network(parts_of(RING, rules=SET, private=VALUES), long, faults=late)
    net.advance(19.0)
    assert net.agents["b"].state == JOINING
    net.run(200.0)
    net.assert_equals_lockstep()


def test_agent_that_joins_after_the_end_triggers_a_recomputation():
    late = {"event": [{"kind": "join", "at": 10 * GRACE, "agents": ["c"]}]}
    net = network(faults=late)
    net.run_until(lambda: all(net.agents[i].state == GONE for i in "abdef"))
    assert {net.agents[i].result.agents for i in "abdef"} == {5}
    net.run(300.0)
    assert {agent.result.agents for agent in net.agents.values()} == {6}
    assert_equals_lockstep_of_what_is_left(net)


# Tests of losing a neighbour in asynchronous mode


@pytest.mark.extended(but=["0"])
@pytest.mark.parametrize("seed", range(2))
def test_asynchronous_run_restarts_without_a_dead_agent(seed):
    net = network(rules=RATIO, seed=seed, make=protocol_of, synchrony="free", tick=0.05)
    net.run_until(lambda: net.agents["a"].round > 15)
    net.kill("c", float("inf"))
    net.run(300.0)
    assert {agent.result.agents for agent in net.agents.values()} == {5}
    mean = sum(VALUES[i]["value"][0] for i in "abdef") / 5
    assert all(abs(agent.result.value[0] - mean) <= 1e-6 for agent in net.agents.values())


def plain_averaging(config, resume=None):
    """Return an averaging protocol that has no network discovery and no stopping rule. It continues if a
    neighbour is lost.
    """
    return ratio(config.private["value"][0], config.in_neighbours, max_rounds=800, resume=resume)


@pytest.mark.parametrize("kill", [False, True])
def test_loss_tolerant_protocol_is_notified_and_keeps_its_epoch(kill):
    net = network(make=plain_averaging, synchrony="free", tick=0.05)
    net.run_until(lambda: net.agents["a"].round > 30)
    net.world.lives["c"].alive = False  # agent c dies permanently
    net.world.lives["c"].client.abort()
    del net.world.lives["c"]
    net.world.lost.add("c")
    net.run_until(lambda: all("c" in net.agents[j].neighbours.absent for j in "bd"))
    if kill:  # After its own crash, agent b must recover from its log that it had excluded c.
        net.advance(0.5)
        net.kill("b", 0.2)
    net.run(300.0)
    mean = sum(VALUES[i]["value"][0] for i in "abdef") / 5
    assert {agent.epoch for agent in net.agents.values()} == {0}
    assert all(abs(agent.result.estimate - mean) <= 1e-9 for agent in net.agents.values())


@pytest.mark.extended("takes over a quarter of a second")
def test_slow_agent_rejoins_a_loss_tolerant_protocol_in_a_new_epoch():
    net = network(make=plain_averaging, synchrony="free", tick=0.05)
    net.run_until(lambda: net.agents["a"].round > 30)
    net.pause("c", 3 * GRACE)
    net.run(300.0)
    mean = sum(VALUES[i]["value"][0] for i in "abcdef") / 6
    assert {agent.epoch for agent in net.agents.values()} == {1}
    assert all(abs(agent.result.estimate - mean) <= 1e-9 for agent in net.agents.values())


# Tests with scripted messages


class Wire:
    """A harness that drives agent b with scripted messages from its neighbours a and c."""

    def __init__(self, on_down="continue", make=None):
        self.now, self.out = 0.0, []
        self.config = AgentConfig("b", "test", ("a", "c"), ("a", "c"), {}, {}, on_down=on_down, grace=GRACE)
        self.agent = AgentDriver(self.config, make or self.talk, self.publish, lambda: self.now, nonce="mine")
        self.agent.announce_ready()
        self.status("b", nonce="mine")

    @staticmethod
    def talk(config, resume=None):
        k = 0
        while True:
            yield Say((config.in_neighbours, k), kind="talk")
            k += 1

    def publish(self, topic, payload, *, retain=False):
        self.out.append((topic, payload))

    def status(self, src, state="up", nonce="theirs", **how):
        said = {"incarnation": 0, "epoch": 0, **how}
        self.agent.receive_status(
            src, AgentStatus(state, digest=self.config.digest(), nonce=nonce, **said).pack()
        )

    def say(self, src, round_=0, epoch=0, incarnation=0):
        payload = codec.encode(codec.Prefix("test", src, incarnation), epoch, round_, "talk", None)
        self.agent.receive(codec.decode(payload))

    def pass_(self, seconds, *alive):
        until = self.now + seconds
        while self.now < until:
            self.now += 0.25
            for j in alive:
                self.status(j, epoch=self.agent.epoch)
            self.status("b", nonce="mine")
            self.agent.tick(self.now)

    def last(self, kind):
        """Return the newest message published on a channel such as ``say``, ``to/a`` or ``status``."""
        found = [p for t, p in self.out if t.endswith(f"/{kind}")]
        return codec.unpack(found[-1]) if kind == "status" else codec.decode(found[-1])


def test_messages_go_only_to_participating_neighbours():
    wire = Wire()
    wire.status("a")
    wire.status("c")
    assert wire.last("say").body == (("a", "c"), 0)
    del wire.out[:]
    wire.pass_(GRACE + 3.0, "a")
    assert wire.agent.epoch == 1
    words = [
        (topic, message)
        for topic, payload in wire.out
        if not topic.endswith("/status")
        for message in codec.decode_all(payload)[0]
        if message.epoch == 1
    ]
    assert {topic for topic, _ in words} == {topics.to("test", "b", "a")}
    assert words[-1][1].body == (("a",), 0)
    assert wire.last("status")["without"] == ("c",)
    assert wire.last("status")["hears"] == ()


def test_absent_neighbour_on_a_one_way_link_is_acknowledged_but_not_readmitted():
    wire = Wire()
    wire.status("a")
    wire.status("c")
    wire.pass_(GRACE + 3.0, "a")
    del wire.out[:]
    wire.now += 1.0
    wire.status("c", without=("b",))
    assert wire.agent.neighbours.absent.keys() == {"c"}
    assert wire.last("status")["hears"] == ("c",)
    wire.status("c", without=("b",), hears=("b",))
    assert not wire.agent.neighbours.absent
    assert wire.agent.epoch == 2


def test_a_neighbour_that_counts_this_agent_absent_is_given_up_after_the_grace():
    wire = Wire()
    wire.status("a")
    wire.status("c")
    for _ in range(int(GRACE / 0.25) + 2):
        wire.status("c", without=("b",), epoch=wire.agent.epoch)
        wire.pass_(0.25, "a")
    assert wire.agent.neighbours.absent == {"c": "continues without this agent"}


@pytest.mark.parametrize("what", ["message", "status"])
def test_message_from_an_absent_neighbour_readmits_it_in_its_newer_epoch(what):
    for epoch, expected in ((1, 2), (5, 5)):
        wire = Wire()
        wire.status("a")
        wire.status("c")
        wire.pass_(GRACE + 3.0, "a")
        if what == "message":
            wire.say("c", epoch=epoch)
        else:
            wire.status("c", epoch=epoch)
        assert wire.agent.epoch == expected
        assert wire.last("say").body == (("a", "c"), 0)


def test_old_messages_do_not_readmit_a_neighbour_that_left_permanently():
    wire = Wire("wait")
    wire.status("a")
    wire.status("c")
    wire.status("c", "quit")
    assert wire.agent.epoch == 1
    wire.say("c", epoch=7)
    wire.status("c")
    assert wire.agent.epoch == 1
    assert wire.agent.rejected["stale-incarnation"] == 2
    wire.status("c", "join", incarnation=1)  # agent c has restarted, so it is readmitted
    assert (wire.agent.epoch, wire.agent.neighbours.absent) == (2, {})


def test_agent_that_has_left_neither_receives_nor_sends():
    wire = Wire()
    wire.status("a")
    wire.status("c")
    wire.agent.leave_permanently()
    assert wire.last("status")["state"] == "quit"
    del wire.out[:]
    wire.status("a", epoch=9)
    wire.say("a", epoch=9)
    wire.pass_(5.0)
    assert (wire.agent.state, wire.out) == (GONE, [])


def test_too_few_agents_wait_for_others_instead_of_ending():
    rules = {
        "mechanism": "private-goods",
        "capacities": [3.0],
        "eta": 25.0,
        "parameters": "tuned",
        "learning": "cournot",
        "stopping": {"rule": "counters", "tolerance": 0.1, "scale": None},
    }
    wants = {i: {"family": "quadratic", "theta": [-1.0], "sigma": [10.0]} for i in "abc"}
    pair = parts_of([("a", "b"), ("b", "c")], rules=rules, private=wants, on_down="continue", grace=GRACE)
    net = Network(pair, protocol_of, faults={"event": [{"kind": "join", "at": 30.0, "agents": ["c"]}]})
    net.run_until(lambda: net.agents["a"].protocol_instance.stranded is not None)
    assert net.agents["a"].protocol_instance.stranded == (
        "agent a: 2 left in its connected component; the contract needs at least 3 agents"
    )
    results = net.run(300.0)
    assert {result.agents for result in results.values()} == {3}


def test_neighbour_state_is_ordered_and_small():
    config = AgentConfig("b", "test", ("c", "a"), ("c", "a"), {}, {}, on_down="continue")
    known = NeighbourStates(config, 0.0)
    assert known.current_config is config
    assert (known.everybody, known.peers, known.in_neighbours) == (("a", "c"),) * 3
    known.exclude({"c": "why"}, 0.0)
    assert (known.current_config.in_neighbours, known.current_config.out_neighbours) == (("a",), ("a",))
    known.readmit("c")
    assert known.current_config is config


@pytest.mark.extended("takes over a quarter of a second")
@pytest.mark.parametrize("seed", range(4))
def test_random_faults_end_with_the_lockstep_result_of_the_remaining_agents(seed):
    rng = random.Random(seed)
    faults = {
        "loss": 0.1,
        "until": 20.0,
        "storm": {"between": [0.0, 15.0], "crash": 2, "pause": 2, "cut": 2, "partition": 1, "lasts": [1, 8]},
        "event": [{"kind": rng.choice(["leave", "join"]), "at": rng.uniform(0, 12), "agents": ["e"]}],
    }
    net = network(seed=seed, faults=faults, make=slowly)
    net.run_until(lambda: net.now > 2.0)
    net.kill("b", float("inf"))
    net.run(3000.0)
    assert_equals_lockstep_of_what_is_left(net, slowly)
