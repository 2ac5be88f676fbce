"""Tests that bound the damage from a hostile neighbour whose messages are well formed."""

import numpy as np
import pytest

from tests.harness.network import Network, parts_of
from tests.node.driver.wire import Wire, mix
from vicinal.broker import codec, topics
from vicinal.node._driver import status
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.restart_limiter import (
    MAX_EPOCH_JUMP,
    MAX_RESTART_BURST,
    RESTART_INTERVAL,
    RestartLimiter,
)
from vicinal.node._driver.states import GONE, JOINING, LINGERING, PLAYING
from vicinal.node._driver.status import AgentStatus
from vicinal.node.consensus.average import MAX_PLAUSIBLE_MAGNITUDE
from vicinal.node.consensus.flow import flow_updating
from vicinal.node.consensus.metropolis import metropolis
from vicinal.node.consensus.ratio import ratio
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Heard, Say, lockstep
from vicinal.node.protocol.errors import AgentError

END = codec.COUNT_LIMIT - 1
WORDS = 300  # the number of hostile messages in the test that forces repeated restarts


def playing(**changes):
    wire = Wire(**changes)
    wire.start()
    assert wire.agent.state is PLAYING
    return wire


def deliver_status(wire, src, state="up", incarnation=0, epoch=0, **more):
    """Deliver a neighbour's status to the agent."""
    said = AgentStatus(state, incarnation, epoch, wire.digest, "theirs", **more)
    wire.agent.receive_status(src, said.pack())


# Implausibly large epoch numbers


@pytest.mark.parametrize("far", [MAX_EPOCH_JUMP + 1, 2**61, END])
@pytest.mark.parametrize("state", ["join", "up", "done", "gone", "down", "quit"])
def test_a_status_of_an_epoch_far_ahead_is_counted_and_leaves_no_trace(state, far):
    wire = playing()
    deliver_status(wire, "a", state, incarnation=5, epoch=far)
    assert wire.agent.rejected == {"far-epoch": 1}
    known = wire.agent.neighbours
    assert (known.lives["a"], known.epochs["a"], known.absent, known.suspected_neighbours()) == (0, 0, {}, {})
    assert (wire.agent.epoch, wire.agent.state) == (0, PLAYING)
    wire.agent.open_epoch()
    assert wire.agent.epoch == 1


@pytest.mark.parametrize("far", [MAX_EPOCH_JUMP + 1, END])
def test_a_message_of_an_epoch_far_ahead_is_counted_and_leaves_no_trace(far):
    wire = playing()
    wire.message("a", 0, incarnation=5, epoch=far)
    assert wire.agent.rejected == {"far-epoch": 1}
    assert (wire.agent.neighbours.lives["a"], wire.agent.epoch) == (0, 0)
    wire.message("a", 0)
    wire.message("c", 0)
    assert wire.said() == [0, 1]


def test_an_agent_that_begins_at_epoch_0_catches_up_with_a_network_that_is_further():
    wire = Wire()
    wire.agent.announce_ready()
    wire.agent.receive_status("b", wire.status("mine"))
    deliver_status(wire, "a", epoch=MAX_EPOCH_JUMP)
    deliver_status(wire, "c", epoch=MAX_EPOCH_JUMP)
    assert (wire.agent.epoch, wire.agent.state) == (MAX_EPOCH_JUMP, PLAYING)
    assert not wire.agent.rejected


def test_an_absent_neighbour_that_comes_back_far_ahead_stays_absent():
    wire = playing()
    deliver_status(wire, "a", "quit")
    assert (wire.agent.epoch, list(wire.agent.neighbours.absent)) == (1, ["a"])
    deliver_status(wire, "a", incarnation=1, epoch=END)
    wire.message("a", 0, incarnation=1, epoch=END)
    assert wire.agent.rejected == {"far-epoch": 2}
    assert (wire.agent.epoch, list(wire.agent.neighbours.absent)) == (1, ["a"])


@pytest.mark.parametrize("field", ["epoch", "incarnation"])
def test_boolean_is_rejected_as_a_number(field):
    wire = playing()
    said = AgentStatus("up", 0, 0, wire.digest, "theirs")
    plain = {name: getattr(said, name) for name in AgentStatus.__slots__} | {field: True}
    wire.agent.receive_status("a", codec.pack(plain))
    assert wire.agent.rejected == {"status": 1}
    assert type(wire.agent.epoch) is int


# Tests of a neighbour that tries to make an agent restart again and again


def newer_statuses(wire, k):
    deliver_status(wire, "a", epoch=k + 1)


def newer_messages(wire, k):
    wire.message("a", 0, epoch=k + 1)


def leaving_and_coming_back(wire, k):
    deliver_status(wire, "a", "quit", incarnation=k)
    deliver_status(wire, "a", "up", incarnation=k + 1)


def leaving_and_speaking_again(wire, k):
    deliver_status(wire, "a", "quit", incarnation=k, epoch=2 * k)
    wire.message("a", 0, incarnation=k + 1, epoch=2 * k)


STORMS = [newer_statuses, newer_messages, leaving_and_coming_back, leaving_and_speaking_again]


@pytest.mark.extended(only=["leaving_and_speaking_again"])
@pytest.mark.parametrize("storm", STORMS)
def test_a_storm_of_restarts_is_bounded_counted_and_named(storm):
    wire = playing()
    for k in range(1000):
        storm(wire, k)
    agent = wire.agent
    assert agent.restarts.by == {"a": MAX_RESTART_BURST}
    assert agent.rejected["epoch-storm"] >= 1000 - MAX_RESTART_BURST
    # The epoch number counts restarts. A neighbour causes one restart when it leaves, and another when it
    # returns.
    assert agent.epoch <= 2 * MAX_RESTART_BURST + 2
    # At each restart the agent publishes only its status and its first message to its two neighbours.
    assert len(wire.out) <= 8 * (2 * MAX_RESTART_BURST + 2)
    # After the initial burst, restarts are limited to one per heartbeat interval.
    before = agent.restarts.by["a"]
    for k in range(1000, 2000):
        wire.now += RESTART_INTERVAL / 100
        storm(wire, k)
    assert 9 <= agent.restarts.by["a"] - before <= 11


def test_incarnations_that_grow_without_end_cost_nothing():
    wire = playing()
    said = len(wire.out)
    for k in range(1000):
        deliver_status(wire, "a", incarnation=k, epoch=0)
        wire.message("a", 1, incarnation=k)
    deliver_status(wire, "a", incarnation=END)
    deliver_status(wire, "a", "quit", incarnation=END)
    assert wire.agent.epoch == 1  # the permanent departure caused exactly one restart
    deliver_status(wire, "a", incarnation=END)
    assert list(wire.agent.neighbours.absent) == ["a"]
    assert wire.agent.restarts.by == {}
    assert len(wire.out) - said < 10


def test_forced_restarts_of_an_agent_are_bounded():
    """Test that a hostile neighbour can force an agent to start its computation over only at a limited rate.

    The neighbour sends messages from two rounds ahead. An agent that has been restarted responds to these by
    starting the protocol again in a new epoch.
    """
    wire = Wire()
    wire.agent = AgentDriver(
        parts_of([("a", "b"), ("b", "c")])["b"],
        lambda config, resume: mix(config),
        wire.publish,
        lambda: wire.now,
        nonce="mine",
        incarnation=1,
    )
    wire.digest = parts_of([("a", "b"), ("b", "c")])["b"].digest()
    wire.agent.announce_ready()
    wire.agent.receive_status("b", wire.status("mine", incarnation=1))
    wire.hello_from("a", "c")
    assert wire.agent.epoch == 1
    for _ in range(1000):
        wire.message("a", 2, epoch=wire.agent.epoch)
    assert wire.agent.epoch == 1 + MAX_RESTART_BURST
    assert wire.agent.restarts.by == {"a": MAX_RESTART_BURST}


def test_repeated_state_loss_of_an_asynchronous_neighbour_is_bounded():
    wire = playing(tick=0.05)
    for k in range(0, 1000, 2):
        epoch = wire.agent.epoch
        wire.hello_from("a", incarnation=k)
        wire.message("a", 5, incarnation=k, epoch=epoch)
        wire.hello_from("a", incarnation=k + 1)
        # The restarted neighbour claims to have started in round 0, yet it sends a message of round 6.
        wire.message("a", 6, incarnation=k + 1, epoch=epoch)
    assert wire.agent.restarts.by == {"a": MAX_RESTART_BURST}
    assert wire.agent.epoch == MAX_RESTART_BURST


def test_process_with_many_agents_allows_fewer_forced_restarts():
    alone, crowded = RestartLimiter(0.0), RestartLimiter(0.0, pace=4.0)
    for restarts in (alone, crowded):
        assert [restarts.admit_restart("a", 0.0) for _ in range(MAX_RESTART_BURST + 1)] == [
            True
        ] * MAX_RESTART_BURST + [False]
        assert restarts.admit_restart("a", 1.01 * RESTART_INTERVAL) is (restarts is alone)
    assert crowded.admit_restart("a", 4.01 * RESTART_INTERVAL)


@pytest.mark.extended(but=["newer epochs"])
@pytest.mark.parametrize("storm", ["newer epochs", "leaving and coming back"])
def test_network_survives_a_restart_storm_and_ends_without_the_hostile_agent(storm):
    edges = [("a", "b"), ("b", "c"), ("c", "a"), ("c", "d"), ("d", "a")]
    configs = parts_of(edges, on_down="continue", grace=2.0)
    net = Network(configs, lambda config, resume: mix(config), seed=3, durable=False)
    net.call_later(0.001, lambda: net.kill("d", float("inf")))
    hostile = net.client("hostile")
    digest, sent = configs["a"].digest(), [0]

    def speak():
        k = sent[0] = sent[0] + 1
        epoch = k if storm == "newer epochs" else 0
        for state, life in (("up", k - 1), *([("quit", k - 1)] if epoch == 0 else [])):
            hostile.publish(topics.status("test", "d"), AgentStatus(state, life, epoch, digest, "d").pack())
        word = codec.encode(codec.Prefix("test", "d", k), epoch, 0, "mix", np.zeros(2))
        hostile.publish(topics.say("test", "d"), word)
        if k < WORDS:
            net.call_later(0.01, speak)

    net.call_later(0.002, speak)
    net.run_until(lambda: sent[0] == WORDS)
    honest = [net.agents[name] for name in ("a", "b", "c")]
    most = MAX_RESTART_BURST + net.now / RESTART_INTERVAL + 1
    for agent in honest:
        assert MAX_RESTART_BURST < agent.restarts.by.total() <= most, agent.id
        # The honest agents must restart the computation only a limited number of times. The hostile agent
        # causes one restart when it leaves and one when it returns. The limit also allows for restarts caused
        # by other agents.
        assert agent.epoch <= (sent[0] if storm == "newer epochs" else 4 * most)
    for agent in (net.agents["a"], net.agents["c"]):
        assert agent.rejected["epoch-storm"] > WORDS // 2
        assert agent.restarts.by["d"] > 0
    assert "d" not in net.agents["b"].restarts.by  # d is not a neighbour of b
    net.run_until(lambda: all(agent.state in (LINGERING, GONE) for agent in honest), limit=60.0)
    rest = parts_of([("a", "b"), ("b", "c"), ("c", "a")])
    expected = lockstep.run(
        {name: mix(config) for name, config in rest.items()},
        {name: config.in_neighbours for name, config in rest.items()},
    )
    assert {agent.id: agent.result for agent in honest} == expected.results


# Tests of a neighbour that announces too early that it has finished


@pytest.mark.parametrize("state", ["done", "gone"])
def test_premature_goodbyes_end_nothing(state):
    wire = playing()
    for name in ("a", "c"):
        deliver_status(wire, name, state)
    assert wire.agent.state is PLAYING
    for k in range(12):
        wire.message("a", k)
        wire.message("c", k)
    alone = mix(wire.agent.neighbours.current_config)
    next(alone)
    zeros = Heard({"a": np.zeros(2), "c": np.zeros(2)})
    for _ in range(11):
        alone.send(zeros)
    with pytest.raises(StopIteration) as stop:
        alone.send(zeros)
    assert wire.agent.result == stop.value.value


@pytest.mark.parametrize("state", ["done", "gone", "up"])
def test_a_goodbye_instead_of_a_hello_lets_nobody_begin_without_the_others(state):
    wire = Wire()
    wire.agent.announce_ready()
    wire.agent.receive_status("b", wire.status("mine"))
    deliver_status(wire, "a", state)
    assert wire.agent.state is JOINING


# Tests that a hostile neighbour cannot fill an agent's memory


def test_long_statuses_are_read_and_not_kept():
    wire = playing()
    before = status._decode_cached.cache_info().currsize
    for k in range(3):
        deliver_status(wire, "a", without=tuple(f"n{k}-{i}" for i in range(20_000)))
    assert wire.agent.neighbours.liveness.last_message_time("a") == wire.now
    assert not wire.agent.rejected
    assert status._decode_cached.cache_info().currsize == before


def test_rounds_far_ahead_are_counted_and_not_kept():
    wire = playing()
    for k in range(2, 1000):
        wire.message("a", k, body=np.zeros(1000))
    wire.message("a", END)
    assert wire.agent.rejected == {"ahead": 999}
    synchroniser = wire.agent.synchroniser
    assert not synchroniser._now
    assert not synchroniser._next


# Tests of messages that contain huge numbers


def squares(config):
    total = 0.0
    while True:
        heard = yield Say(total, kind="mix", accepts=lambda body, src: type(body) is float)
        total = sum(float(np.multiply(x, x)) for x in heard.messages.values())


@pytest.mark.filterwarnings("ignore:overflow encountered")
def test_failure_after_a_huge_number_names_its_sender():
    wire = playing(make=squares)
    wire.message("a", 0, body=3.0)
    with pytest.raises(AgentError, match=r"agent b, round 1 \(mix\): ValueError: .*; c sent 1e\+200$"):
        wire.message("c", 0, body=1e200)


def test_a_failure_after_ordinary_numbers_names_nobody_else():
    def failing(config):
        yield Say(0.0, kind="mix")
        raise KeyError("x")

    wire = playing(make=failing)
    wire.message("a", 0, body=(1.0, -(2**60), "text", None, {"k": np.zeros(0)}))
    with pytest.raises(AgentError, match=r"KeyError: 'x' \(.*test_hostile.py, line \d+\)$"):
        wire.message("c", 0, body=1e99)


@pytest.mark.parametrize(
    ("make", "word"),
    [
        (lambda: ratio(1.0, ["a"]), lambda size: (size, 1.0)),
        (lambda: ratio(1.0, ["a"]), lambda size: (0.5, -size)),
        (lambda: flow_updating(1.0, ["a"]), lambda size: (0, size)),
    ],
)
def test_averaging_rejects_impossible_values(make, word):
    """Averaging rejects huge numbers, whose sum would overflow and stop the honest receiver."""
    accepts = next(make()).accepts
    assert accepts(word(MAX_PLAUSIBLE_MAGNITUDE), "a")
    assert not accepts(word(np.nextafter(MAX_PLAUSIBLE_MAGNITUDE, np.inf).item()), "a")
    assert not accepts(word(1.7976931348623157e308), "a")


def test_metropolis_averaging_rejects_impossible_values():
    protocol = metropolis(1.0, ["a"])
    next(protocol)
    accepts = protocol.send(Heard({"a": 1})).accepts
    assert accepts(-MAX_PLAUSIBLE_MAGNITUDE, "a")
    assert not accepts(-1e308, "a")
    with pytest.raises(ValueError, match="up to 2\\^960 can be averaged"):
        next(metropolis(1e300, ["a"]))


def test_invented_agents_end_discovery_before_memory_fills(monkeypatch):
    monkeypatch.setattr("vicinal.node.consensus.survey.MAX_AGENTS", 1000)
    protocol = survey("b")
    next(protocol)
    protocol.send(Heard({"a": (("a",), 0), "c": (("c",), 0)}))

    def invented(k):
        return Heard({"a": ((), 0), "c": (tuple(f"{k}-{i}" for i in range(100)), 0)})

    for k in range(9):
        protocol.send(invented(k))
    with pytest.raises(ValueError, match=r"neighbour c reports 100 more agents in round 11: .* than 1000"):
        protocol.send(invented(9))


def test_sender_of_a_message_too_large_to_forward_is_named():
    def gathering(config):
        heard = yield Say((), kind="mix")
        yield Say((config.agent, *heard.messages.values()), kind="mix")

    wire = playing(make=gathering)
    wire.message("a", 0, body=("x" * 300,))
    body = np.zeros(codec.SIZE_LIMIT // 8 - 10)
    with pytest.raises(AgentError, match=r"exceeds the limit of 1048576; c sent 10485\d\d bytes$"):
        wire.message("c", 0, body=body)
