"""Test the counts and the exact limits of a node's inbox, store, messages and measurements."""

import asyncio
import functools
from collections import UserList, deque
from types import MappingProxyType, SimpleNamespace

import numpy as np
import pytest

from vicinal._explore.arguments import build_setup
from vicinal.agents import Node
from vicinal.broker import codec
from vicinal.node._async import port as port_module
from vicinal.node._async.port import Port, describe_flood
from vicinal.node._async.store import MAX_STORE_BYTES
from vicinal.node._values.decoder import decode


async def agent(node):
    pass


def create_node(name="a", stored=(), **callbacks):
    """Return one node of a pair, its port, and the list of the messages that it sends."""
    config = build_setup([("a", "b")], agent)[0].configs[name]
    sent = []
    port = Port(
        config,
        0,
        lambda to, parcel: sent.append(codec.decode_checked(parcel.to_bytes())),
        stored,
        **callbacks,
    )
    return Node(port, 0, float), port, sent


def test_both_ends_count_messages_and_bytes():
    node, sender, sent = create_node()
    _, receiver, _ = create_node("b")
    node.send("b", "x")
    node.broadcast("longer")
    sender.send("b", "x", kind="other")
    for message in sent:
        receiver.deliver(message)
    receiver.close()
    receiver.deliver(sent[0])
    sizes = [len(message.raw) for message in sent]
    assert (sender.traffic.sent, sender.traffic.sent_bytes) == (3, sum(sizes))
    assert (receiver.traffic.received, receiver.traffic.received_bytes) == (2, sum(sizes[:2]))
    assert (receiver.traffic.heard_from, receiver.dropped) == ({"a": 2}, {"header": 1})


@pytest.mark.parametrize("limit", ["MESSAGES", "BYTES"])
def test_an_inbox_fills_up_to_its_limit_and_reading_makes_room_again(limit, monkeypatch):
    sender, _, sent = create_node()
    sender.send("b", "x")
    monkeypatch.setattr(port_module, f"MAX_INBOX_{limit}", 3 * len(sent[0].raw) if limit == "BYTES" else 3)
    floods = []
    node, port, _ = create_node("b", on_flood=floods.append)
    for received in (3, 4):
        for _ in range(5):
            port.deliver(sent[0])
        assert port.traffic.received == received
        asyncio.run(node.receive())
    assert (port.dropped, floods) == ({"inbox-full": 6}, ["a"])


def test_the_warning_of_a_flood_gives_the_limit_for_the_size_of_messages():
    assert "16 MiB" in describe_flood("a", "b", codec.WireFormat(size_limit=2 << 20))


def test_the_store_holds_exactly_its_limit_after_a_restart_a_change_and_a_deletion():
    node, _, _ = create_node(stored={"kept": codec.pack(1), "gone": codec.pack("text")})
    del node.store["gone"]
    node.store["data"] = "short"
    room = MAX_STORE_BYTES - len("kept") - 1 - len("data") - 5  # MessagePack puts 5 bytes before long data
    node.store["data"] = bytes(room)
    with pytest.raises(ValueError, match=str(MAX_STORE_BYTES + 1)):
        node.store["data"] = bytes(room + 1)


def test_the_driver_learns_of_each_change_of_the_store_until_the_port_is_closed():
    changes = []
    node, port, _ = create_node(on_store_change=lambda: changes.append(dict(node.store)))
    for value in (1, 1, 2):
        node.store["x"] = value
    del node.store["x"]
    port.close()
    node.store["x"] = 3
    assert changes == [{"x": 1}, {"x": 2}, {}]


class Model(dict):
    def model_dump(self, mode):
        return "dumped"


@pytest.mark.parametrize(
    ("value", "arrives"),
    [
        (UserList([1, 2]), [1, 2]),
        (MappingProxyType({"x": 1}), {"x": 1}),
        (Model(), "dumped"),
    ],
)
def test_other_containers_arrive_as_plain_data(value, arrives):
    node, _, sent = create_node()
    node.send("b", value)
    assert decode(sent[0].body) == arrives


@pytest.mark.parametrize(
    ("wrap", "depth"), [(lambda x: [x], 58), (lambda x: {"item": x}, 58), (lambda x: deque([x]), 28)]
)
def test_deeply_nested_values_are_converted_and_endless_ones_are_refused(wrap, depth):
    node, _, sent = create_node()
    node.send("b", functools.reduce(lambda inner, _: wrap(inner), range(depth), {2, 1}))
    assert "(1, 2)" in repr(sent[0].body)
    cycle = []
    cycle.append(wrap(wrap(cycle)))
    with pytest.raises(ValueError, match="nested deeper"):
        node.send("b", cycle)


def test_arrays_and_lists_are_recorded_entry_by_entry():
    node, port, _ = create_node()
    node.record(x=1, one=[2], two=(3, 4), column=np.array([[5], [6]]))
    assert port.measurements == {"x": 1, "one": 2, "two.0": 3, "two.1": 4, "column.0": 5, "column.1": 6}


def test_only_an_estimate_may_have_more_than_a_thousand_entries():
    node, port, _ = create_node()
    node.record(estimate=np.arange(1000))
    assert port.measurements["estimate.999"] == 999
    values = np.arange(1001.0)
    node.record(estimate=SimpleNamespace(shape=values.shape, requires_grad=True, detach=lambda: values))
    assert port.measurements["estimate"].vector.tolist() == values.tolist()
    with pytest.raises(ValueError, match="1,001 entries"):
        node.record(other=values)


@pytest.mark.parametrize(("last", "error"), [(np.nan, ValueError), (1j, TypeError)])
def test_a_long_estimate_must_hold_finite_real_numbers(last, error):
    node, _, _ = create_node()
    with pytest.raises(error, match="record: estimate"):
        node.record(estimate=[0.0] * 1000 + [last])
