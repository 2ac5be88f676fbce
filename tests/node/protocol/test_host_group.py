"""Step a host with the agents a, b and c, whose neighbours x and y live on two other hosts."""

from dataclasses import replace

from tests.node.stepping import feed, result_after, script
from vicinal.node.protocol import AgentConfig, Heard, Say
from vicinal.node.protocol.block import BlockMessages, step_protocols_in_turn
from vicinal.node.protocol.host_group import build_host_config, run_host_group
from vicinal.node.protocol.shapes import REAL

HOMES = {"x": "east", "y": "west"}
MEMBERS = {
    "a": AgentConfig("a", "run", ("b", "x"), ("b", "x"), {}, {}),
    "b": AgentConfig("b", "run", ("a", "x"), ("a",), {}, {}),
    "c": AgentConfig("c", "run", ("y",), (), {}, {}),
}
SAYS = {
    "a": Say(1.0, to={"b": 2.0, "x": 3.0}),
    "b": Say(4.0, accepts=REAL, accepts_direct=REAL),
    "c": Say(),
}


def send_once(configs):
    return step_protocols_in_turn(
        {i: script(SAYS[i]) for i in configs}, {i: configs[i].in_neighbours for i in configs}
    )


def start_host(make=send_once, observe=lambda round_, messages: None, **changes):
    own = replace(build_host_config("here", MEMBERS, HOMES), **changes)
    return run_host_group(own, MEMBERS, HOMES, make, observe, script(Say(), Say(), Say(report=True)))


def bundle(*entries):
    return (("", entries),), None


def test_only_messages_for_other_hosts_leave_the_host():
    say = next(start_host())
    assert (say.body, say.to) == (bundle(("a", 1.0)), {"east": (("a", "x", 3.0),)})


def test_members_receive_the_messages_of_all_hosts():
    observed = []
    heard = Heard({"east": bundle(("x", 5.0)), "west": bundle(("y", 6.0))}, {"east": (("x", "b", 7.0),)})
    result = result_after(start_host(observe=lambda round_, _: observed.append(round_)), heard, Heard({}))
    assert result.results["b"] == [Heard({"a": 1.0, "x": 5.0}, {"a": 2.0, "x": 7.0})]
    assert (result.rounds, observed) == (dict.fromkeys("abc", 1), [0])


def test_a_part_that_all_messages_share_travels_once():
    says = dict.fromkeys(MEMBERS, Say(("ids", 1), accepts=lambda body, src: body == ("ids", 2)))
    (say,) = feed(start_host(lambda configs: script(BlockMessages("", says, shared=True))))
    assert say.body[0] == (("", (("a", 1),), "ids"),)
    assert say.accepts(((("", (("x", 2),), "ids"),), None), "east")


def test_a_message_needs_only_the_validators_that_its_readers_have():
    says = {"a": Say(accepts=REAL), "b": Say(), "c": Say()}
    say = next(start_host(lambda configs: script(BlockMessages("", says))))
    assert say.accepts(bundle(("x", 1.0)), "east")


def test_each_flaw_of_a_bundle_gets_it_rejected():
    accepts = next(start_host()).accepts
    valid = bundle(("x", 1.0))
    assert accepts(valid, "east")
    flawed = [None, (*valid, None), bundle(), bundle(("x", "text"))]
    flawed += [((*valid[0], group), None) for group in [None, ("",), (1, ()), ("", "")]]
    flawed += [bundle(("x", 1.0), entry) for entry in ["zz", ("z",), (1, 1.0), ("x", 1.0), ("y", 1.0)]]
    assert not [body for body in flawed if accepts(body, "east")]


def test_a_direct_message_must_come_from_its_host_and_suit_a_listener():
    accepts = next(start_host()).accepts_direct
    assert accepts((("x", "a", "text"), ("x", "b", 1.0)), "east")
    flawed = [None, (("x", "b", "text"),), (("x", "c", 1.0),), (("y", "c", 1.0),), (("x", "a"),)]
    assert not [messages for messages in flawed if accepts(messages, "east")]


def test_without_a_host_each_component_runs_by_itself_in_the_new_epoch():
    groups = []

    def make(configs):
        groups.append(
            {i: (config.in_neighbours, config.absent, config.epoch) for i, config in configs.items()}
        )
        return send_once(configs)

    next(start_host(make, in_neighbours=("east",), epoch=3))
    assert groups == [{"a": (("b", "x"), (), 3), "b": (("a", "x"), (), 3)}, {"c": ((), ("y",), 3)}]
