"""Test an agent's configuration and routes, and what follows from its rules."""

import json
from dataclasses import asdict, dataclass, replace

import networkx as nx
import pytest

from tests.node.instances import named, routes
from vicinal.broker import codec
from vicinal.node.protocol import AgentConfig
from vicinal.node.protocol._rules.async_rules import to_user_config
from vicinal.node.protocol._rules.wire_format import wire_format_from_arguments, wire_format_of
from vicinal.node.protocol.plain_data import to_plain_data

REQUIRED = {"agent": "a", "run": "run", "hears": ("b",), "heard_by": ("c",), "utility": {}, "contract": {}}
CONFIG = AgentConfig("a", "run", in_neighbours=("b",), out_neighbours=("c",), private={}, rules={})


def test_a_configuration_survives_json():
    wire = wire_format_from_arguments(2)
    config = replace(
        CONFIG, absent=("d",), on_state_loss="rejoin", keyring={"first": 0}, seed=7, _wire_format=wire
    )
    copy = AgentConfig.from_dict(json.loads(json.dumps(config.as_dict())))
    assert (copy, wire_format_of(copy)) == (config, wire)


def test_optional_keys_are_left_out_unless_they_are_set():
    assert set(CONFIG.as_dict()) == {
        *REQUIRED,
        "record_every",
        "tick",
        "on_down",
        "grace",
        "absent",
        "epoch",
        "seal",
    }


def test_unknown_and_missing_keys_are_named():
    assert AgentConfig.from_dict(REQUIRED) == CONFIG
    with pytest.raises(ValueError, match="colour"):
        AgentConfig.from_dict(REQUIRED | {"colour": 1})
    with pytest.raises(ValueError, match="heard_by"):
        AgentConfig.from_dict({"agent": "a"})


def test_the_digest_covers_exactly_the_settings_that_neighbours_must_share():
    shared = [
        {},
        {"rules": {"x": 1}},
        {"on_down": "continue"},
        {"tick": 1},
        {"tick": 1, "on_state_loss": "rejoin"},
    ]
    assert len({replace(CONFIG, **change).digest() for change in shared}) == len(shared)
    # Only asynchronous agents can rejoin. The digits are the start of the SHA-256 of "{}".
    assert replace(CONFIG, agent="b", grace=1.0, on_state_loss="rejoin").digest() == "44136fa355b3678a"


def test_an_asynchronous_agent_rejoins_only_on_request():
    assert replace(CONFIG, tick=1, on_state_loss="rejoin").rejoins
    assert not replace(CONFIG, tick=1).rejoins


def test_each_launch_of_a_run_has_its_own_voice():
    assert len({replace(CONFIG, seal=seal).voice for seal in ("", "1", "2")}) == 3


@pytest.mark.parametrize(
    ("rules", "mib", "typed"),
    [
        ({"mechanism": "protocol", "function": "f"}, 2, True),
        ({"mechanism": "async", "function": "f"}, 2, True),
        ({"mechanism": "protocol"}, 1, False),
        ({"mechanism": "auction", "function": "f"}, 1, False),
    ],
)
def test_only_a_users_function_gets_larger_messages_and_typed_arrays(rules, mib, typed):
    wire = wire_format_of(replace(CONFIG, rules=rules | {"max_message_mib": 2}))
    assert (wire.size_limit, wire.typed_arrays) == (mib * 2**20, typed)


def test_the_message_size_is_a_whole_number_of_mib_within_its_limits():
    assert [wire_format_from_arguments(mib).size_limit for mib in (1, 32)] == [2**20, 2**25]
    for mib in (0, 1.5, codec.MAX_MESSAGE_MIB + 1):
        with pytest.raises(ValueError, match="max_message_mib"):
            wire_format_from_arguments(mib)


@pytest.mark.parametrize(
    ("expects", "record_every", "sends"), [(True, 1, True), (False, 0, True), (False, 1, False)]
)
def test_a_long_estimate_that_is_recorded_needs_an_expected_answer(expects, record_every, sends):
    rules = {
        "mechanism": "async",
        "function": "f",
        "rules": {},
        "reports_estimate": expects,
    }
    config = replace(CONFIG, private={"value": 1}, rules=rules, record_every=record_every)
    assert to_user_config(config)._sends_long_estimates == sends


def test_routes_give_the_neighbours_and_read_only_exponents_of_the_other_agents():
    second = routes(named(nx.path_graph(6)))["n01"]
    assert second.neighbours == ("n00", "n02")
    assert second.exponents().tolist() == [1, 1, 1, 2, 3]
    assert not second.exponents().flags.writeable


def test_plain_data_equals_that_of_the_standard_library():
    @dataclass
    class Box:
        content: object

    box = Box([(Box(1),), ((Box(2),),), {"x": Box(((1, 2), (3,)))}, (1, (2,)), [1], {"y": 2}])
    assert to_plain_data(box) == asdict(box)
