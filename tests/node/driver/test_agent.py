"""Tests of ``AgentDriver``, which runs a protocol over the network, in synchronous mode. They use scripted
messages or a virtual network with faults.
"""

import random
from dataclasses import replace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.harness.network import Network, parts_of
from tests.node.driver.wire import PATH, Wire, mix
from tests.node.instances import both_ways
from vicinal.broker import codec, topics
from vicinal.broker.virtual import uniform_delay
from vicinal.node._driver import status
from vicinal.node._driver.agent import LINGER_SECONDS, AgentDriver
from vicinal.node._driver.states import GONE, JOINING, LINGERING, PLAYING
from vicinal.node._driver.status import DOWN, AgentStatus
from vicinal.node._process.dispatcher import Dispatcher
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import AgentError, ContractMismatch, DuplicateAgent, ProtocolMisaligned

RING = both_ways([("a", "b"), ("b", "c"), ("c", "d"), ("d", "a")])
CYCLE = [("a", "b"), ("b", "c"), ("c", "d"), ("d", "a"), ("a", "c")]  # these edges are one-way


def whisper(config, resume=None, rounds=6):
    """Run a protocol that sends a direct message to every out-neighbour in each round."""
    total = 0.0
    for k in range(rounds):
        private = {j: float(ord(j[0]) * (k + 1)) for j in config.out_neighbours}
        heard = yield Say(total, to=private, kind="whisper")
        total += sum(heard.messages.values()) * 1e-3 + sum(heard.direct.values())
    return total


def lossy(loss, duplicates=0.2):
    def fate(rng, src, dst, topic, now):
        if rng.random() < loss:
            return ()
        return tuple(rng.uniform(0.0005, 0.05) for _ in range(1 + (rng.random() < duplicates)))

    return fate


@pytest.mark.parametrize("make", [mix, whisper])
@pytest.mark.parametrize("edges", [PATH, RING, CYCLE], ids=["path", "ring", "directed"])
@pytest.mark.parametrize(
    "seeds", [[0], pytest.param(range(1, 5), marks=pytest.mark.extended("further seeds"))]
)
def test_results_equal_lockstep_bit_for_bit_under_any_delay(virtual_network, edges, make, seeds):
    for seed in seeds:
        net = virtual_network(edges, make, seed, directed=True, durable=False, fate=uniform_delay(0.0, 0.3))
        net.run()
        net.assert_equals_lockstep()


@given(seed=st.integers(0, 2**32), loss=st.floats(0.0, 0.6), edges=st.sampled_from([PATH, RING, CYCLE]))
@settings(max_examples=25, deadline=None, derandomize=True)
def test_results_equal_lockstep_bit_for_bit_under_loss_duplication_and_reordering(seed, loss, edges):
    net = Network(parts_of(edges, directed=True), mix, seed, durable=False, fate=lossy(loss))
    net.run(limit=3e3)
    net.assert_equals_lockstep()
    assert set(net.rejected) <= {"duplicate"}


@pytest.mark.parametrize(
    ("seed", "loss", "edges"),
    [
        (3529945098, 0.514, CYCLE),
        (3121740851, 0.52, RING),
        (1242292987, 0.528, PATH),
        (56050234, 0.538, CYCLE),
    ],
)
def test_finished_agent_keeps_serving_a_neighbour_that_still_runs(seed, loss, edges):
    # With these seeds, an agent's final message and all its retransmissions are lost for ten seconds.
    net = Network(parts_of(edges, directed=True), mix, seed, durable=False, fate=lossy(loss))
    net.run(limit=2e3)
    net.assert_equals_lockstep()


def test_a_slow_start_of_one_agent_holds_messages_rather_than_losing_them(virtual_network):
    net = virtual_network(PATH, mix, directed=True)
    for k, name in enumerate(net.configs):
        net.pause(name, 5.0 * k)
    net.run()
    net.assert_equals_lockstep()


def test_lossless_network_needs_one_message_per_link_and_round(virtual_network):
    net = virtual_network(RING, mix, directed=True, fate=uniform_delay(0.001, 0.002))
    net.run()
    assert [a.traffic.resent for a in net.agents.values()] == [0] * 4
    assert not net.rejected
    assert sum(a.traffic.received for a in net.agents.values()) == 12 * len(RING)
    assert sum(a.traffic.sent for a in net.agents.values()) == 12 * 4


def test_on_a_directed_edge_contents_travel_one_way_and_pulses_the_other(virtual_network):
    edges = [("a", "b"), ("b", "c"), ("c", "a")]
    # Use short delays to avoid retransmissions, which would appear on the agent-to-agent topics watched
    # below.
    net = virtual_network(edges, mix, directed=True, fate=uniform_delay(0.001, 0.002))
    seen = []
    spy = net.client("spy", lambda topic, payload: seen.append((topic, codec.decode(payload).body)))
    spy.subscribe(["test/+/to/+"])
    net.run()
    assert {topic for topic, _ in seen} == {"test/a/to/b", "test/b/to/c", "test/c/to/a"}
    assert all(body is None for _, body in seen)


# Tests with scripted messages


def test_nothing_is_sent_before_all_neighbours_and_the_own_echo_are_received():
    wire = Wire()
    wire.agent.announce_ready()
    wire.hello_from("a", "c")
    assert wire.agent.state == JOINING
    assert wire.said() == []
    wire.agent.receive_status("b", wire.status("mine"))
    assert wire.agent.state == PLAYING
    assert wire.said() == [0]


def test_messages_that_arrive_before_the_first_round_are_held():
    wire = Wire()
    wire.message("a", 0)
    wire.message("c", 0)
    wire.start()
    assert wire.said() == [0, 1]


def test_a_neighbour_one_round_ahead_is_stored_and_two_ahead_is_counted():
    wire = Wire()
    wire.start()
    wire.message("a", 1)
    wire.message("a", 2)
    assert wire.agent.rejected == {"ahead": 1}
    wire.message("a", 0)
    wire.message("c", 0)
    wire.message("c", 1)
    assert wire.said() == [0, 1, 2]


@pytest.mark.parametrize(
    ("kind", "arguments"),
    [
        ("stranger", ("x", 0)),
        ("stale-incarnation", ("a", 0, None, "mix", -1)),
        ("unannounced-life", ("a", 0, None, "mix", 7)),
        ("stale-epoch", ("a", 0)),
        ("ahead", ("a", 7)),
    ],
)
def test_foreign_messages_are_counted_and_dropped(kind, arguments):
    wire = Wire()
    wire.start()
    if kind == "stale-incarnation":
        wire.hello_from("a", incarnation=2)
        wire.message("a", 0, incarnation=2)
        arguments = ("a", 1, None, "mix", 1)
    if kind == "stale-epoch":
        wire.message("c", 0, epoch=2)  # the agent restarts in epoch 2
        assert (wire.agent.epoch, wire.said()) == (2, [0, 0])
    wire.message(*arguments)
    assert wire.agent.rejected == {kind: 1}
    assert wire.said()[-1] == 0


def test_a_second_copy_is_dropped_even_with_other_contents():
    wire = Wire()
    wire.start()
    wire.message("a", 0, np.ones(2))
    wire.message("a", 0, np.zeros(2))
    wire.message("c", 0)
    other = Wire()
    other.start()
    other.message("a", 0, np.ones(2))
    other.message("c", 0)
    assert wire.agent.rejected == {"duplicate": 1}
    assert wire.out[-1] == other.out[-1]


@pytest.mark.parametrize("body", [np.zeros(3), np.zeros((2, 1)), "text", 1.0, None, (1, 2)])
def test_a_body_of_the_wrong_form_is_dropped_and_the_right_one_still_counts(body):
    wire = Wire()
    wire.start()
    data = codec.encode(codec.Prefix("test", "a", 0), 0, 0, "mix", body)
    wire.agent.receive(codec.decode(data))
    wire.message("c", 0)
    assert wire.agent.rejected == {"body": 1}
    assert wire.said() == [0]
    wire.message("a", 0)
    assert wire.said() == [0, 1]


def test_a_neighbour_in_another_protocol_ends_the_run_with_both_kinds_and_the_round():
    wire = Wire()
    wire.start()
    wire.message("a", 0, kind="other")
    with pytest.raises(
        ProtocolMisaligned, match=r"agent b, round 0: neighbour a sent kind 'other', expected 'mix'"
    ):
        wire.message("c", 0)


def test_a_protocol_that_raises_is_reported_with_agent_round_and_cause():
    def broken(config):
        yield Say(1.0, kind="fine")
        raise ZeroDivisionError("no luck")

    wire = Wire(make=broken)
    wire.start()
    wire.message("a", 0, 1.0, kind="fine")
    with pytest.raises(AgentError, match=r"agent b, round 1 \(fine\): ZeroDivisionError: no luck"):
        wire.message("c", 0, 1.0, kind="fine")


def test_neighbour_that_returns_after_finishing_may_announce_a_new_epoch():
    wire = Wire(make=lambda config: mix(config, rounds=1))
    wire.start()
    wire.message("a", 0)
    wire.message("c", 0)
    wire.hello_from("a", state="quit")
    assert wire.agent.state == LINGERING
    wire.message("a", 0, incarnation=1, epoch=1)
    assert wire.agent.epoch == 1
    assert wire.agent.peers == ("a", "c")
    wire.message("c", 0, epoch=1)
    assert wire.agent.state == LINGERING


def test_agent_back_with_stale_state_learns_it_from_departed_neighbours():
    net = Network(parts_of(PATH, directed=True), mix, durable=True)
    net.run_until(lambda: net.agents["a"].round == 11)
    net.kill("a", down=60.0)
    net.run_until(lambda: net.agents["b"].state == GONE and net.agents["c"].state == GONE)
    saved = net.world.stores["a"].saved
    del saved.log[5:]  # simulate a disk that filled up after five log entries
    net.run(limit=200.0)
    net.assert_equals_lockstep()
    assert {agent.epoch for agent in net.agents.values()} == {1}


def test_agents_that_have_finished_stay_until_their_neighbours_have_too():
    wire = Wire(make=lambda config: mix(config, rounds=1))
    wire.start()
    wire.message("a", 0)
    wire.message("c", 0)
    assert wire.agent.result is not None
    assert wire.agent.waiting_for() == ("a", "c")
    wire.hello_from("a", state="done")
    assert wire.agent.state != GONE
    wire.hello_from("c", state="gone")
    assert wire.agent.state == GONE


def test_agent_repeats_its_last_message_before_leaving_a_silent_neighbour():
    wire = Wire(make=lambda config: mix(config, rounds=1))
    wire.start()
    wire.message("a", 0)
    wire.message("c", 0)
    wire.hello_from("c", state="done")
    while wire.agent.state != GONE:
        before = len(wire.said())
        wire.now += 0.25
        wire.agent.tick(wire.now)
        assert wire.now < 2 * LINGER_SECONDS
    assert wire.said()[before:] == [0]


def test_endless_requests_cause_only_bounded_retransmissions():
    wire = Wire()
    wire.start()
    for _ in range(1000):  # 1,000 requests within one second
        wire.now += 0.001
        wire.hello_from("a", state="join")
    told = [topic for topic, _, _ in wire.out if topic.endswith("/status")]
    assert 10 <= len(told) <= 25


def test_goodbye_is_resent_to_a_neighbour_that_missed_it():
    wire = Wire(make=lambda config: mix(config, rounds=1))
    wire.start()
    wire.message("a", 0)
    wire.message("c", 0)
    wire.hello_from("a", "c", state="done")
    assert wire.agent.state == GONE
    wire.now += 1.0
    before = len(wire.out)
    wire.hello_from("c", state="done")
    assert [topic for topic, _, _ in wire.out[before:]] == [topics.status("test", "b")]


def test_the_second_process_of_an_agent_leaves_and_the_first_goes_on():
    wire = Wire()
    wire.agent.announce_ready()
    with pytest.raises(DuplicateAgent, match="agent b: another process already runs this agent in run test"):
        wire.agent.receive_status("b", wire.status("earlier"))
    first = Wire()
    first.start()
    first.agent.receive_status("b", first.status("somebody else"))
    assert first.agent.rejected == {"impostor": 1}
    assert first.agent.state == PLAYING


def test_agent_continues_above_a_forged_incarnation():
    wire = Wire()
    wire.start()
    wire.message("a", 0)
    wire.message("c", 0)
    before = len(wire.out)
    wire.agent.receive_status("b", wire.status("forged", incarnation=10**18))
    assert wire.agent.incarnation == 10**18 + 1
    assert (wire.agent.state, wire.agent.round) == (PLAYING, 1)
    (hello,) = [
        status.decode_status(payload) for topic, payload, _ in wire.out[before:] if topic.endswith("/status")
    ]
    assert hello.incarnation == 10**18 + 1
    _, kept = wire.agent.protocol_instance.retransmission_for("a")
    assert [(word.incarnation, word.round) for word in map(codec.decode, kept)] == [
        (10**18 + 1, 0),
        (10**18 + 1, 1),
    ]


def test_forged_maximum_incarnation_locks_nobody_out():
    wire = Wire()
    wire.start()
    wire.agent.receive_status("b", wire.status("forged", incarnation=codec.COUNT_LIMIT - 1))
    said = [status.decode_status(payload) for topic, payload, _ in wire.out if topic.endswith("/status")]
    assert said[-1].incarnation == codec.COUNT_LIMIT - 1


def test_process_leaves_after_twice_seeing_a_later_incarnation_of_its_agent():
    wire = Wire()
    wire.start()
    wire.agent.receive_status("b", wire.status("later", incarnation=5))
    with pytest.raises(DuplicateAgent, match=r"agent b: another process runs this agent .* is newer"):
        wire.agent.receive_status("b", wire.status("later", incarnation=7))


def test_agent_restarted_after_its_clock_was_set_back_is_accepted(virtual_network):
    net = virtual_network(PATH, mix, directed=True)
    net.run_until(lambda: net.agents["b"].round > 2)
    net.kill("b", float("inf"))
    client, config = net.client("b tomorrow"), net.configs["b"]
    client.publish(
        topics.status(config.run, "b"),
        AgentStatus(DOWN, 10**18, 0, config.digest(), "tomorrow").pack(),
        retain=True,
    )
    client.close()
    client = net.client("b today")
    again = AgentDriver(
        config,
        lambda config, resume: mix(config),
        client.publish,
        lambda: net.now,
        "today",
        incarnation_if_state_lost=10**17,
    )
    switchboard = Dispatcher(config.run, [again])
    client.on_message = switchboard.deliver
    client.subscribe(switchboard.subscribed_topics())
    net.call_later(0.01, again.announce_ready)
    net.run_until(lambda: again.state in (LINGERING, GONE))
    assert again.incarnation == 10**18 + 1


def test_two_processes_of_one_agent_in_a_network_end_the_later_one_only(virtual_network):
    net = virtual_network(PATH, mix, directed=True)
    net.run_until(lambda: net.agents["b"].round > 2)
    client, config = net.client("b again"), net.configs["b"]
    second = AgentDriver(
        config, lambda config, resume: mix(config), client.publish, lambda: net.now, nonce="later"
    )
    switchboard = Dispatcher(config.run, [second])
    client.on_message = switchboard.deliver
    client.subscribe(switchboard.subscribed_topics())
    net.call_later(0.01, second.announce_ready)
    with pytest.raises(DuplicateAgent):
        net.run()
    client.close()
    assert second.state == JOINING
    net.run()
    net.assert_equals_lockstep()


def test_neighbour_with_different_rules_is_named():
    wire = Wire()
    wire.agent.announce_ready()
    with pytest.raises(ContractMismatch, match="agent b: neighbour a uses different rules"):
        wire.hello_from("a", digest="0" * 16)


@pytest.mark.parametrize(
    "payload", [b"\xc1", codec.pack({"inc": 0}), codec.pack(7), codec.pack({"inc": True})]
)
def test_a_malformed_status_is_counted(payload):
    wire = Wire()
    wire.agent.receive_status("a", payload)
    assert sum(wire.agent.rejected.values()) == 1


def test_a_cleared_status_is_no_status():
    wire = Wire()
    wire.agent.receive_status("a", b"")
    assert not wire.agent.rejected


def test_an_agent_subscribes_to_its_own_neighbours_only():
    wire = Wire("a")
    assert set(wire.agent.subscriptions()) == {
        topics.status("test", "a"),
        topics.status("test", "b"),
        topics.say("test", "b"),
        topics.to("test", "b", "a"),
    }


def test_noise_on_the_wire_changes_nothing(virtual_network):
    net = virtual_network(RING, mix, directed=True)
    rng = random.Random(1)
    vandal = net.client("vandal")

    def disturb():
        src = rng.choice("abcd")
        vandal.publish(topics.say("test", src), rng.randbytes(rng.randrange(60)))
        vandal.publish(topics.say("test", src), codec.encode(codec.Prefix("test", "zz", 0), 0, 0, "mix", 1.0))
        vandal.publish(topics.say("test", src), codec.encode(codec.Prefix("other", src, 0), 0, 0, "mix", 1.0))
        infinite = codec.pack(("test", src, 0, 0, 0, 0, "mix", float("nan"), None))
        vandal.publish(topics.say("test", src), infinite)
        vandal.publish(topics.say("test", src), bytes(codec.SIZE_LIMIT + 1))
        net.call_later(0.003, disturb)

    disturb()
    net.run()
    net.assert_equals_lockstep()
    assert {"forged-sender", "foreign-run", "not-finite", "oversized", "undecodable"} <= set(net.rejected)


def test_over_a_cut_link_nothing_comes_in_until_it_is_healed():
    wire = Wire()
    wire.start()
    switchboard = Dispatcher("test", [wire.agent])
    topics_ = switchboard.subscribed_topics()
    word = codec.encode(codec.Prefix("test", "a", 0), 0, 0, "mix", np.zeros(2))
    switchboard.set_blocked_links({("b", "a")})
    switchboard.deliver(topics.say("test", "a"), word)
    switchboard.deliver(topics.status("test", "a"), b"\xc1")
    wire.message("c", 0)
    assert (wire.said(), wire.agent.rejected) == ([0], {})
    assert switchboard.subscribed_topics() == topics_  # cutting a link does not change the subscriptions
    switchboard.set_blocked_links(())
    switchboard.deliver(topics.say("test", "a"), word)
    assert wire.said() == [0, 1]


# Messages that the broker has retained from an earlier launch with the same run id


def test_messages_and_statuses_of_an_earlier_launch_are_counted_and_dropped():
    earlier, wire = Wire(seal="one"), Wire(seal="two")
    earlier.agent.announce_ready()
    (_, own, _) = earlier.out[-1]
    wire.agent.announce_ready()
    # The agent receives its own status message from the earlier launch. It must not conclude that a second
    # agent is using its id.
    wire.agent.receive_status("b", own)
    stale = status.digest_with_launch_id(wire.digest, "one")
    # This status message is left over from an earlier launch that had other mechanism rules. The agent must
    # drop it because of its launch id, before the different rules can cause an error.
    wire.agent.receive_status("a", wire.status("theirs", "up", stale))
    assert wire.agent.rejected == {"foreign-run": 2}
    assert not wire.agent.neighbours.greeted

    switchboard = Dispatcher(replace(parts_of(PATH, directed=True)["b"], seal="two").voice, [wire.agent])
    for seal, dropped in (("one", 3), ("two", 3)):
        voice = replace(parts_of(PATH, directed=True)["a"], seal=seal).voice
        word = codec.encode(codec.Prefix(voice, "a", 0), 0, 0, "mix", np.zeros(2))
        switchboard.deliver(topics.to("test", "a", "b"), word)
        assert wire.agent.rejected["foreign-run"] == dropped


def test_the_first_round_is_timed_when_it_completes():
    wire = Wire()
    wire.start()
    for round_ in range(2):
        wire.now += 0.25
        wire.message("a", round_)
        wire.message("c", round_)
    assert wire.agent.first_round_at == 0.25


def test_an_agent_publishes_its_status_when_it_leaves():
    wire = Wire(make=lambda config: mix(config, rounds=1))
    wire.start()
    wire.message("a", 0)
    wire.message("c", 0)
    wire.out.clear()
    wire.hello_from("a", "c", state="done", words=1)
    assert wire.agent.state is GONE
    assert [topic for topic, _, retain in wire.out if retain] == [topics.status("test", "b")]
