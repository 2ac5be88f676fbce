"""Test how a driver validates, counts and repeats the messages of its steps."""

import math
from dataclasses import replace

import pytest

from tests.costs import list_logged_costs
from tests.node.driver.scripted import ASYNCHRONOUS, CONFIG, ScriptedAgent
from vicinal.broker import codec
from vicinal.node._driver.rejections import MIN_REJECTIONS
from vicinal.node._driver.retransmission_timer import (
    LOSS_MEMORY_ROUNDS,
)
from vicinal.node._driver.store import MemoryStore
from vicinal.node._process.dispatcher import Dispatcher
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import AgentError

in_both_modes = pytest.mark.parametrize("config", [CONFIG, ASYNCHRONOUS], ids=["rounds", "asynchronous"])


def is_one(body, sender):
    return body == 1


@in_both_modes
def test_the_counters_add_up_the_payloads(config):
    agent = ScriptedAgent(config).start()
    received = [agent.message_from(name, k, "x" * k) for k in range(3) for name in "ac"]
    sent = [payload for topic, payload in agent.out if topic.endswith("/say")]
    traffic = agent.driver.traffic
    assert (traffic.sent, traffic.sent_bytes) == (len(sent), len(b"".join(sent)))
    assert (traffic.received, traffic.received_bytes) == (6, len(b"".join(received)))
    assert traffic.heard_from == {"a": 3, "c": 3}
    assert traffic.resent == 0


@pytest.mark.parametrize(
    ("body", "to", "receivers", "costs"),
    [
        ("all", {"c": "x"}, ["a", "c"], [2, 4 + 2]),
        (None, {"c": "x"}, ["a", "c"], [1, 2]),
        ("all", {"a": "xy"}, ["say", "a"], [2, 4 + 3]),
    ],
)
def test_a_broadcast_costs_nothing_against_the_direction_of_an_edge(body, to, receivers, costs):
    def protocol(config, resume):
        yield Say(body, to=to)

    config = replace(ASYNCHRONOUS, in_neighbours=("a",), out_neighbours=("c",), _is_user_protocol=True)
    agent = ScriptedAgent(config, protocol=protocol).start()
    assert [receiver for receiver, _ in agent.take_messages()] == receivers
    assert list_logged_costs(agent.driver.protocol_instance.send_log).tolist() == [[0, *costs]]


@pytest.mark.parametrize(
    ("config", "dropped"),
    [(CONFIG, {"duplicate": 3, "ahead": 1}), (ASYNCHRONOUS, {"duplicate": 2, "overtaken": 1})],
)
def test_messages_out_of_turn_are_counted_by_reason(config, dropped):
    agent = ScriptedAgent(config).start().play(2)
    for round_ in (1, 1, 0, 4):
        agent.message_from("a", round_)
    assert agent.driver.rejected == dropped


def test_a_message_to_a_stranger_is_noted():
    agent = ScriptedAgent(replace(CONFIG, _is_user_protocol=True), say={"to": {"z": 1}}).start()
    assert "'z'" in agent.driver.protocol_instance.send_log.stray_message[1]


def test_an_asynchronous_agent_gets_direct_messages_from_its_listeners():
    agent = ScriptedAgent(replace(ASYNCHRONOUS, in_neighbours=("a",))).start()
    agent.message_from("c", 0, None, direct="reply")
    agent.wait(0.25)
    assert agent.heard[0].direct == {"c": "reply"}


@pytest.mark.parametrize(
    ("validators", "body", "direct", "steps"),
    [
        (["accepts_direct"], 1, 2, 0),
        (["accepts_direct"], 2, 1, 1),
        (["accepts_direct"], 2, None, 1),
        (["accepts", "accepts_direct"], 2, 1, 0),
    ],
)
def test_broadcast_and_direct_message_must_each_pass_their_validator(validators, body, direct, steps):
    agent = ScriptedAgent(say=dict.fromkeys(validators, is_one)).start()
    agent.message_from("a", 0, body, direct=direct)
    agent.message_from("c", 0)
    assert agent.driver.round == steps


def test_messages_from_before_the_first_step_are_validated_too():
    agent = ScriptedAgent(ASYNCHRONOUS, say={"accepts": is_one}, store=MemoryStore())
    agent.message_from("a", 0, 2)
    agent.message_from("c", 0, 1)
    agent.start().wait(0.25)
    assert agent.heard[0].messages == {"c": 1}


@pytest.mark.parametrize(
    ("kind", "options", "stalls"),
    [
        ("rounds(count)", {}, True),
        ("count", {}, False),
        ("rounds(count)", {"rounds": 1}, False),
        ("rounds(count)", {"incarnation": 1}, False),
    ],
)
def test_invalid_messages_stall_an_asynchronous_agent_only_while_it_needs_them(kind, options, stalls):
    agent = ScriptedAgent(ASYNCHRONOUS, say={"kind": kind, "accepts": is_one}, **options).start()
    rejections = agent.driver.protocol_instance.rejections
    agent.wait(MIN_REJECTIONS, lambda: agent.message_from("a", 0, 2, epoch=agent.driver.epoch))
    assert (rejections.stall is not None) == stalls
    agent.message_from("a", 0, 1, epoch=agent.driver.epoch)
    assert (rejections.stall, rejections.latest) == (None, {})


@pytest.mark.parametrize(("value", "named"), [(Say(kind=7), "kind=7"), (7, "Say")])
def test_a_protocol_must_yield_a_say_with_a_name(value, named):
    with pytest.raises(AgentError, match=f"agent b.*{named}"):
        ScriptedAgent(protocol=lambda config, resume: (x for x in [value])).start()


def test_a_protocols_error_keeps_its_notes_and_names_who_sent_a_huge_number():
    def protocol(config, resume):
        yield Say(kind="count")
        error = OverflowError()
        error.add_note("in member x")
        raise error

    agent = ScriptedAgent(protocol=protocol).start()
    agent.message_from("a", 0, -1e200)
    with pytest.raises(AgentError, match=r"in member x.* a .*1e\+200$"):
        agent.message_from("c", 0)


def test_an_asynchronous_agent_awaits_suspects_and_those_that_have_sent_nothing():
    agent = ScriptedAgent(ASYNCHRONOUS).start()
    agent.message_from("a", 0)
    assert agent.driver.waiting_for() == ("c",)
    agent.status_from("a", "down")
    assert agent.driver.waiting_for() == ("a", "c")


class Simulator:
    """Virtual time in which the test ends each step."""

    def __init__(self):
        self.now = 1000.0
        self.pending = []

    def unix_time(self):
        return self.now

    def call_later(self, seconds, action):
        self.pending.append((seconds, action))

    def end_step(self):
        [(seconds, action)] = self.pending
        self.pending.clear()
        self.now += seconds
        action()


@in_both_modes
def test_a_step_that_takes_time_sends_at_its_end_and_is_measured_at_its_start(config):
    simulator = Simulator()
    agent = ScriptedAgent(config, say={"takes": 3.0}, simulator=simulator).start().play(1)
    for round_ in range(2):
        agent.wait(0.5)
        assert agent.take_messages() == []
        simulator.end_step()
        assert agent.take_messages() == [("say", round_)]
    assert agent.take_batches()[0].times.tolist() == [1000, 1003]


@in_both_modes
def test_a_departure_during_the_first_step_begins_that_step_again(config):
    simulator = Simulator()
    agent = ScriptedAgent(config, say={"takes": 3.0}, simulator=simulator).start()
    agent.status_from("a", "quit")
    assert agent.ended == 1
    for _, end_step in simulator.pending:
        end_step()
    assert agent.take_messages() == [("c", 0)]


def test_the_stated_time_of_a_step_is_ignored_in_real_time():
    assert ScriptedAgent(say={"takes": 3.0}).start().play(2).driver.round == 2


def test_an_instant_step_is_measured_in_virtual_time_too():
    assert ScriptedAgent(simulator=Simulator()).start().take_batches()[0].times.tolist() == [1000]


# Retransmissions


@pytest.mark.parametrize(
    ("words", "arrives", "asked"), [(1, False, []), (2, True, []), (2, False, ["a", "c"])]
)
def test_messages_are_requested_only_if_one_was_sent_and_has_not_arrived(words, arrives, asked):
    agent = ScriptedAgent().start().play(1)
    agent.take_messages()
    agent.status_from("a", words=words)
    if arrives:
        agent.message_from("a", 1)
    agent.wait(0.25)
    assert sorted({receiver for receiver, _ in agent.take_messages()}) == asked


def test_a_message_that_was_late_once_is_not_taken_for_lost_in_the_next_round():
    agent = ScriptedAgent().start()
    agent.status_from("c", words=1)
    agent.play(1)
    agent.status_from("a", words=2)
    agent.message_from("a", 1)
    agent.wait(0.25)
    assert agent.driver.traffic.resent == 0


def test_requests_cease_after_enough_rounds_without_a_loss():
    agent = ScriptedAgent().start()
    agent.driver.handle_reconnection()
    assert agent.driver.needs_precise_timer
    agent.play(LOSS_MEMORY_ROUNDS)
    assert agent.driver.synchroniser.deadline == math.inf


@pytest.mark.parametrize(
    ("request_", "answers"),
    [
        ({"round_": 2}, 1),
        ({"round_": 2, "epoch": 0}, 0),
        ({"round_": 1}, 0),
        ({"round_": 1, "incarnation": 1}, 1),
        ({"round_": 5, "incarnation": 1}, 0),
    ],
)
def test_a_request_is_answered_if_it_is_current_or_its_sender_has_restarted(request_, answers):
    agent = ScriptedAgent().start(epoch=1).play(3)
    agent.now += 1
    for _ in range(2):  # the second request crosses the answer
        agent.message_from("a", asks=True, **{"epoch": 1, **request_})
    assert agent.driver.traffic.resent == answers


def test_a_request_that_arrives_before_the_agent_has_started_is_kept_but_not_answered():
    agent = ScriptedAgent()
    agent.message_from("a", 0, asks=True)
    assert agent.take_messages() == []
    assert agent.start().driver.waiting_for() == ("c",)


def test_no_request_is_answered_once_either_end_has_left():
    agent = ScriptedAgent().start()
    agent.status_from("a", "quit")
    agent.now += 1
    agent.message_from("a", 0, epoch=1, asks=True)
    agent.driver.leave_permanently()
    agent.message_from("c", 0, epoch=1, asks=True)
    assert agent.driver.traffic.resent == 0


@pytest.mark.parametrize(
    ("requests", "asks", "adapts"), [(1, False, True), (2, False, False), (1, True, False), (1, None, False)]
)
def test_the_timeout_adapts_only_to_the_answer_to_a_single_request(requests, asks, adapts):
    agent = ScriptedAgent().start()
    agent.driver.handle_reconnection()
    agent.wait(0.25)  # a request of an earlier round does not count
    agent.play(1)
    agent.wait(0.25 * requests)
    agent.now += 2
    agent.message_from("a", 1, asks=asks)
    agent.message_from("c", 1)
    assert (agent.driver.synchroniser.deadline > agent.now + 2) == adapts


def start_with_large_messages():
    config = replace(CONFIG, _wire_format=codec.WireFormat(2 * codec.SIZE_LIMIT))
    return ScriptedAgent(config, say={"to": {"a": bytes(codec.SIZE_LIMIT)}}).start()


def test_a_request_leaves_out_large_messages_and_does_not_pass_for_one():
    agent = start_with_large_messages()
    agent.status_from("a", words=1)
    agent.out.clear()
    agent.driver.synchroniser.tick(agent.now)
    [request] = {payload for topic, payload in agent.out if topic.endswith("/to/a")}
    assert len(request) < 100
    other = ScriptedAgent().start()
    other.now += 1
    prefix, [message] = codec.Prefix("test", "a", 0), codec.decode_all_checked(request)
    request = codec.encode_retransmission(True, [codec.encode(prefix, 0, 0, message.kind, None)])
    Dispatcher("test", [other.driver]).deliver("test/a/to/b", request)
    assert (other.driver.waiting_for(), other.driver.traffic.resent) == (("a", "c"), 1)
    assert other.driver.synchroniser.deadline < other.now + 1  # it has learnt that its own message is lost


@pytest.mark.parametrize(("asked", "sent"), [(3, 3), (2, 2), (1, 3)])
def test_only_the_missing_large_message_is_repeated_and_not_while_it_is_on_its_way(asked, sent):
    agent = start_with_large_messages()
    agent.status_from("a", incarnation=1)
    for round_ in range(3):
        agent.message_from("a", round_, incarnation=1)
        agent.message_from("c", round_)
    answers = []
    for seconds in (1, 0.06, 0.06):  # a mebibyte takes 0.0625 s at the highest rate
        agent.now += seconds
        agent.out.clear()
        agent.message_from("a", asked, incarnation=1, asks=True)
        messages = [codec.decode_all_checked(x) for topic, x in agent.out if topic.endswith("/to/a")]
        answers.append([message.round for bundle in messages for message in bundle])
    assert answers == [[sent], [], [sent]]


@pytest.mark.parametrize(
    ("run", "sender", "reason"), [("old", "a", "foreign-run"), ("test", "c", "forged-sender")]
)
def test_a_retransmission_is_dropped_whole_if_one_message_has_another_origin(run, sender, reason):
    driver = ScriptedAgent().start().driver
    prefixes = [codec.Prefix("test", "a", 0), codec.Prefix(run, sender, 0)]
    messages = [codec.encode(prefix, 0, k, "count", 1) for k, prefix in enumerate(prefixes)]
    Dispatcher("test", [driver]).deliver("test/a/to/b", codec.encode_retransmission(False, messages))
    assert (driver.rejected, driver.waiting_for()) == ({reason: 1}, ("a", "c"))
