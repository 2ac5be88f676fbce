"""Test how lockstep encodes, copies and counts the messages of a user's protocol."""

from dataclasses import replace

import numpy as np
import pytest

from tests.costs import list_logged_costs
from tests.node.stepping import script, trace_block
from vicinal.broker import codec
from vicinal.node.protocol import AgentConfig, Say
from vicinal.node.protocol._measuring.send_log import SendLog, find_first_stray_message, unpack_costs
from vicinal.node.protocol._stepping.lockstep_wire import LockstepWire
from vicinal.node.protocol.block import step_protocols_in_turn
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.shapes import REAL

HUB = "h" * 64
STAR = {"a": (HUB,), "b": (HUB,), HUB: ("a", "b")}
CONFIGS = {i: AgentConfig(i, "run", neighbours, neighbours, {}, {}) for i, neighbours in STAR.items()}


def send_from_hub(*says, **validators):
    """Return the wire and what each agent has heard. The validators are those of agent a."""
    wire = LockstepWire(CONFIGS)
    protocols = {
        HUB: script(*says),
        "a": script(*(Say(kind=say.kind, **validators) for say in says)),
        "b": script(*(Say(kind=say.kind) for say in says)),
    }
    return wire, trace_block(step_protocols_in_turn(protocols, STAR, codec=wire))[0]


def test_a_broadcast_counts_once_per_listener_and_a_lost_or_empty_message_not_at_all():
    wire, _ = send_from_hub(Say(1.5), Say(1.5), Say("x"), Say(to={"a": 1.5, "b": None, "z": 1.5}), Say())
    # MessagePack needs nine bytes for a float, and two for a letter.
    assert list_logged_costs(wire.logs[HUB]).tolist() == [
        [0, 2, 18],
        [1, 2, 18],
        [2, 2, 4],
        [3, 1, 9],
        [4, 0, 0],
    ]


def test_lockstep_gives_each_receiver_its_own_decoded_copy():
    _, heard = send_from_hub(Say({"x": [1]}, to={"a": [2]}), Say(1.5))
    assert [each.messages[HUB] for each in heard["a"]] == [{"x": (1,)}, 1.5]
    assert heard["a"][0].messages[HUB] is not heard["b"][0].messages[HUB]
    assert heard["a"][0].direct == {HUB: (2,)}


def test_lockstep_sees_a_change_in_a_message_that_is_sent_again():
    wire = LockstepWire(CONFIGS)
    bodies, _ = wire.transmit(0, "", {HUB: Say({})})
    bodies[HUB]["x"] = np.nan
    with pytest.raises(ValueError, match="round 1"):
        wire.transmit(1, "", {HUB: Say(bodies[HUB])})


def test_lockstep_refuses_a_number_that_is_not_finite_and_shows_the_message():
    with pytest.raises(ValueError, match=r"\(7, nan\)"):
        send_from_hub(Say(), Say((7, np.nan)))


@pytest.mark.parametrize("direct", [None, bytes(1000)], ids=["broadcast", "with a direct message"])
def test_a_message_may_fill_the_size_limit_with_its_header_and_no_more(direct):
    kind = "k" * 64
    sample = codec.encode(codec.Prefix("run", HUB, 0), 0, 0, kind, bytes(100_000), direct)
    room = codec.SIZE_LIMIT - len(sample) + 100_000
    wire = LockstepWire(CONFIGS)
    wire.transmit(0, kind, {HUB: Say(bytes(room), to={"a": direct}, kind=kind)})
    with pytest.raises(ValueError, match="bytes"):
        wire.transmit(0, kind, {HUB: Say(bytes(room + 1), to={"a": direct}, kind=kind)})


def test_lockstep_applies_the_size_limit_to_each_direct_message_alone():
    half = bytes(codec.SIZE_LIMIT // 2)
    _, heard = send_from_hub(Say(to={"a": half, "b": half}))
    assert heard["b"][0].direct == {HUB: half}


@pytest.mark.parametrize("validator", ["accepts", "accepts_direct"])
def test_the_validator_of_a_single_agent_is_applied(validator):
    with pytest.raises(AgentError, match=f"{validator} rejected"):
        send_from_hub(Say("all", to={"a": "you"}), **{validator: REAL})


def test_a_replayed_round_counts_once():
    log = SendLog(CONFIGS["a"])
    for round_, size in [(0, 9), (1, 5), (2, 7), (1, 5)]:
        log.add_costs(round_, 1, size)
    assert unpack_costs(log.pack_costs(), 3).tolist() == [[0, 1, 9], [1, 1, 5], [2, 1, 7]]


def test_negative_costs_are_refused():
    log = SendLog(CONFIGS["a"])
    log.add_costs(0, 1, -1)
    with pytest.raises(ValueError, match="costs"):
        unpack_costs(log.pack_costs(), 1)


@pytest.mark.parametrize(("tick", "round_", "receiver"), [(None, 2, "speaker"), (0.1, 3, "stranger")])
def test_the_first_message_to_a_running_agent_that_cannot_receive_it_is_reported(tick, round_, receiver):
    log = SendLog(replace(CONFIGS["a"], in_neighbours=("speaker",), absent=("failed",), tick=tick))
    for k, j in enumerate([HUB, "failed", "speaker", "stranger", "another"]):
        log.look_for_stray_message(k, Say(to={j: 1}))
    notice = find_first_stray_message([(9, "a later one"), None, log.stray_message])
    assert f"round {round_}" in notice
    assert receiver in notice


def test_a_stray_message_lists_the_listeners_or_marks_that_there_are_more():
    for count in range(1, 12):
        log = SendLog(replace(CONFIGS["a"], out_neighbours=tuple(f"n{k}" for k in range(count))))
        log.look_for_stray_message(0, Say(to={"z": 1}))
        _, notice = log.stray_message
        assert (f"n{count - 1}" in notice) != ("..." in notice)
        assert "strings" not in notice
