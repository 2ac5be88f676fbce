"""Test that members of version 0.15 can read what a standing network with a relay sends."""

import pytest

from tests.standing.adapters.support import latest, make_network, start
from tests.standing.adapters.test_repeated import write
from vicinal._standing.member.channel import DecisionChannel
from vicinal.broker import codec


@pytest.mark.extended("decides in a simulated network")
def test_ranges_keep_the_two_rows_of_version_0_15(tmp_path, monkeypatch):
    shapes, publish = set(), DecisionChannel._publish

    def record(channel, topic, payload):
        if payload[:1] == b"\x99" and (message := codec.decode(payload)).kind == "range":
            shapes.add(message.body.shape)
        publish(channel, topic, payload)

    monkeypatch.setattr(DecisionChannel, "_publish", record)
    environment = {"kind": "consensus", "weights": {"a": 1, "b": 0, "c": 3}}
    network = make_network(environment, "consensus", None, members="abc")
    values = {"a": 20.0, "b": 1e9, "c": 24.0}
    with start(network, {i: write(tmp_path / f"{i}.json", {"value": x}) for i, x in values.items()}) as world:
        world.run(1)
        assert {decision.status for decision in latest(world).values()} == {"confirmed"}
    assert shapes == {(2, 2)}  # both ends of the value and of the weight
