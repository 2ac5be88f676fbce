"""Test the effect of bandwidth, latency and slow agents on virtual links."""

import random

import pytest

from tests.harness.network import Network, parts_of
from vicinal.broker import codec, topics
from vicinal.mechanisms import Say
from vicinal.topologies._networks.bandwidth import BandwidthModel, is_status_topic
from vicinal.topologies._networks.link_faults import (
    apply_slowdowns,
    build_link_queues,
    build_timed_delivery_model,
)
from vicinal.topologies.faults import FaultsSection

PAIR = [("a", "b")]
SAY = topics.say("run", "a")
STATUS = topics.status("run", "a")


def test_a_message_to_an_agent_named_status_is_no_status():
    assert list(map(is_status_topic, [STATUS, SAY, topics.to("run", "a", "status")])) == [True, False, False]


def test_only_the_first_copy_of_a_message_takes_bandwidth():
    model = BandwidthModel(build_link_queues(FaultsSection(bandwidth=9)))  # a float has 9 bytes

    def send(receiver, round_):
        payload = codec.encode(codec.Prefix("run", "a", 0), 0, round_, "kind", 1.5)
        return model.enqueue("a", receiver, SAY, payload, 0.0)

    assert [send("b", 0), send("b", 0), send("b", 1), send("b", 0), send("c", 0)] == [1, 1, 2, 2, 1]
    assert model.enqueue("a", "b", STATUS, b"status", 0.5) == 1.5


def test_a_link_without_a_bandwidth_of_its_own_has_the_common_one():
    links = [{"links": [["a", "b"]], "loss": 0.5}, {"links": [["b", "a"]], "bandwidth": 4}]
    queues = build_link_queues(FaultsSection.model_validate({"bandwidth": 2, "link": links}))
    assert (queues.enqueue("a", "b", 8, 0.0), queues.enqueue("b", "a", 8, 0.0)) == (4, 2)


@pytest.mark.parametrize(
    ("faults", "free", "topic", "now", "delays"),
    [
        ({}, False, STATUS, 0.0, [0.0]),
        ({}, False, STATUS, 1.0, [0.25]),
        ({}, False, SAY, 0.0, [0.25]),
        ({"slow": {"a": 3.0}}, False, SAY, 1.0, [0.75]),
        ({"slow": {"a": 3.0}}, True, SAY, 1.0, [0.25]),
        ({"delay": [1.0, 1.0], "until": 2.0}, False, SAY, 1.0, [1.25]),
        ({"delay": [1.0, 1.0], "until": 2.0}, False, SAY, 3.0, [0.25]),
    ],
)
def test_the_delay_of_a_link_with_a_latency(faults, free, topic, now, delays):
    model = build_timed_delivery_model(
        FaultsSection.model_validate({"latency": 0.25, **faults}), [], free=free
    )
    assert list(model(random.Random(0), "a", "b", topic, now)) == delays


@pytest.mark.parametrize(("synchrony", "ticks"), [("free", [1.5, 0.5]), ("rounds", [None, None])])
def test_a_slow_agent_ticks_less_often(synchrony, ticks):
    configs = apply_slowdowns(parts_of(PAIR, synchrony=synchrony, tick=0.5), FaultsSection(slow={"a": 3.0}))
    assert [config.tick for config in configs.values()] == ticks


def list_senders(config):
    heard = yield Say(bytes(98))
    return list(heard.messages)


def start_long_messages():
    """Return two agents whose messages are on the link for 30 seconds."""
    network = Network(
        parts_of(PAIR, on_down="continue", grace=1.0), list_senders, faults={"bandwidth": 100 / 30}
    )
    network.advance(1.0)
    return network


def test_the_sender_of_a_long_message_is_not_left_out():
    network = start_long_messages()
    assert network.run() == {"a": ["b"], "b": ["a"]}
    assert network.now == pytest.approx(30, abs=1)


@pytest.mark.parametrize(
    "fault", [lambda network: network.cut("a", "b"), lambda network: network.kill("b", float("inf"))]
)
def test_a_long_message_hides_no_failure(fault):
    network = start_long_messages()
    fault(network)
    assert network.run()["a"] == []


def test_an_extra_client_can_listen_and_send_on_limited_links():
    network = Network(parts_of(PAIR), list_senders, faults={"bandwidth": 100})
    heard = []
    observer = network.client("observer", lambda topic, payload: heard.append((network.now, topic, payload)))
    observer.subscribe([topics.say(network.configs["a"].run, "a")])
    network.advance(2.0)
    time, topic, payload = heard[0]
    observer.publish(topic, payload)
    network.advance(2.0)
    assert (time, network.trace.deliveries[-1].time) == pytest.approx((1.0, 3.0), abs=0.2)
