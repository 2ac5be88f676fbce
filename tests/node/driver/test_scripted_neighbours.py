"""Test what one driver sends, counts and stores in rare exchanges with its neighbours."""

import pytest

from tests.harness.network import parts_of
from tests.node.driver.wire import PATH, Wire
from vicinal.broker import codec, topics
from vicinal.node._driver.agent import AgentDriver
from vicinal.node._driver.protocol_instance import LinkTopics, ProtocolInstance
from vicinal.node._driver.rejections import MIN_REJECTIONS
from vicinal.node._driver.status import decode_status
from vicinal.node._driver.store import MemoryStore
from vicinal.node.consensus._runs.edge_bypass import BypassResult
from vicinal.node.protocol import Say
from vicinal.node.protocol.errors import AgentError, ProtocolMisaligned

CONFIG = parts_of(PATH, directed=True)["b"]


def started(rounds=0, **options):
    wire = Wire(**options)
    wire.start()
    for round_ in range(rounds):
        wire.message("a", round_)
        wire.message("c", round_)
    return wire


def count(resume, **options):
    for k in range(resume or 0, 9):
        yield Say(k, kind="mix", snapshot=k, record={"k": k}, **options)


def with_driver_options(config=CONFIG, **options):
    wire = Wire()
    wire.agent = AgentDriver(
        config, lambda config, resume: count(resume), wire.publish, lambda: wire.now, "mine", **options
    )
    return wire


def kept_messages(instance):
    return [codec.decode(payload) for payload in instance.retransmission_for("a")[1]]


def test_received_messages_are_counted_once_for_each_neighbour():
    wire = started(rounds=3)
    wire.message("a", 2)
    assert wire.agent.traffic.heard_from == {"a": 3, "c": 3}


def test_the_costs_of_a_round_are_its_bodies_for_each_receiver():
    links = LinkTopics(CONFIG, 0)
    say = Say("all", to={"a": "only a"})
    # A short string takes one byte more than its characters.
    assert links.measure_costs(say, links.encode_outgoing(say, 0, 300), 0, 300, {"a", "c"}) == (3, 4 + 4 + 7)


def test_the_costs_do_not_depend_on_the_length_of_the_header():
    links = LinkTopics(CONFIG, 0)
    for epoch, round_, kind in [(0, 127, ""), (0, 128, ""), (0, 256, ""), (0, 256, "k"), (128, 256, "k")]:
        say = Say("all", kind=kind)
        outgoing = links.encode_outgoing(say, epoch, round_)
        assert links.measure_costs(say, outgoing, epoch, round_, {"a", "c"}) == (2, 4 + 4)


def test_a_suspects_status_is_requested_at_intervals_and_the_retained_answer_is_no_sign_of_life():
    requests = []
    wire = with_driver_options(ask=lambda names: requests.append((wire.now, *names)))
    wire.start()
    wire.hello_from("a", state="down")
    for step in range(18):
        wire.now = step / 4
        wire.hello_from("c")
        wire.agent.tick(wire.now)
    assert requests == [(now, topics.status("test", "a")) for now in (0, 2, 4)]
    for wire.now, suspects in [(4.99, ["a"]), (5.0, [])]:
        wire.hello_from("a")
        assert list(wire.agent.suspected_neighbours()) == suspects


def test_a_busy_agent_sends_heartbeats_while_it_has_a_suspect():
    wire = started()
    beats = []
    for round_ in range(7):
        wire.now = round_ / 4
        wire.message("a", round_)
        wire.message("c", round_)
        wire.hello_from("a", state="down")
        wire.out.clear()
        wire.agent.tick(wire.now)
        beats += [wire.now for _, payload, _ in wire.out if decode_status(payload).beat]
    assert beats == [0.5, 1.0, 1.5]


def test_a_new_epoch_is_announced_at_once():
    wire = started()
    wire.message("a", 0, epoch=3)
    retained = [decode_status(payload) for _, payload, retain in wire.out if retain]
    assert retained[-1].epoch == 3


def test_an_agent_without_its_state_opens_an_epoch_that_no_neighbour_has_used():
    wire = with_driver_options(incarnation=1)
    wire.agent.receive_status("b", wire.status("mine", incarnation=1))
    wire.message("a", 5)
    assert wire.agent.epoch == 0  # it does not know their epochs yet
    for name, epoch in [("a", 4), ("c", 2)]:
        wire.agent.receive_status(name, wire.status("theirs", epoch=epoch))
    assert wire.agent.epoch == 5


def test_an_exclusion_before_the_first_round_survives_a_restart():
    store = MemoryStore()
    with_driver_options(store=store).hello_from("a", state="quit")
    assert with_driver_options(store=store).agent.peers == ("c",)


def test_retransmissions_carry_a_raised_incarnation():
    agent = started(rounds=2).agent
    agent.raise_incarnation(6)
    assert [(x.round, x.incarnation) for x in kept_messages(agent.protocol_instance)] == [(1, 7), (2, 7)]


def test_a_restored_protocol_can_repeat_its_last_two_messages():
    instance = ProtocolInstance("b", LinkTopics(CONFIG, 0), count, 0)
    for messages in (None, {}, {}):
        instance.step(messages)
    assert instance.current_measurements == (1, {"k": 2})
    assert instance.snapshot(every=3) is None
    restored = ProtocolInstance("b", LinkTopics(CONFIG, 1), count, 0, instance.snapshot(every=2))
    assert [(x.round, x.body) for x in kept_messages(restored)] == [(1, 1), (2, 2)]


@pytest.mark.parametrize("takes", ["1", -1e-9, float("inf")])
def test_the_time_of_a_step_must_be_a_duration(takes):
    instance = ProtocolInstance("b", LinkTopics(CONFIG, 0), lambda resume: count(resume, takes=takes), 0)
    with pytest.raises(AgentError, match="takes"):
        instance.compute_step(None, ())


def test_rejected_retransmissions_stall_the_agent():
    wire = started(make=lambda config: count(0, accepts=lambda body, src: src == "c"))
    wire.message("c", 0)
    for wire.now in range(MIN_REJECTIONS):
        assert wire.agent.protocol_instance.rejections.stall is None
        wire.again("a", 0)
    assert wire.agent.protocol_instance.rejections.stall is not None


def test_a_neighbours_return_is_early_only_once_the_agent_goes_on():
    wire = started(rounds=1)
    wire.agent.synchroniser.handle_return("a", 2)
    wire.message("a", 1)
    with pytest.raises(ProtocolMisaligned):
        wire.message("c", 1)


def test_a_finished_agent_awaits_no_acknowledgement_over_a_bypassed_edge():
    def protocol(config):
        yield Say(kind="mix")
        return BypassResult("ratio", (1.0,), 3, 2, 1, False, True, bypassed=(("a", "b"),))

    assert started(rounds=1, make=protocol).agent.waiting_for() == ("c",)
