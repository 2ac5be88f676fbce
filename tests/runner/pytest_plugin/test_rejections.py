"""Test that every way of running a protocol reports a rejected message with its receiver, round, body and
sender.
"""

import math

import numpy as np
import pytest

from tests.harness.network import parts_of
from vicinal.broker import codec, topics
from vicinal.broker.virtual import Stalled
from vicinal.errors import RunFailed
from vicinal.node.protocol import Say, shapes
from vicinal.node.protocol.errors import AgentError
from vicinal.node.protocol.in_rounds import in_rounds
from vicinal.runner._modes.lockstep import run_scenario_in_lockstep
from vicinal.runner._virtual.virtual_time import run_virtual

PATH = [("a", "b"), ("b", "c")]
CASES = [
    ({"body": ["x"]}, r"agent b, round 2 \(bid\): accepts rejected the message \('x',\) from a"),
    ({"body": 7}, r"agent b, round 2 \(bid\): accepts raised TypeError: .* the message 7 from a"),
    ({"to": {"b": 7}}, r"agent b, round 2 \(bid\): accepts_direct rejected the message 7 from a"),
]


def is_bid(body, sender):
    return type(body[0]) is float and type(body) is tuple


def bid(config, resume=None):
    """Run a bidding protocol in which a test can corrupt one message. In round 2, the fields in the agent's
    private input overwrite those of its valid bid.
    """
    for k in range(4):
        message = {"body": (1.0,), **(config.private if k == 2 else {})}
        yield Say(**message, kind="bid", accepts=is_bid, accepts_direct=shapes.REAL)
    return "done"


@pytest.mark.parametrize(("wrong", "report"), CASES)
def test_lockstep_and_virtual_runs_give_the_same_report(wrong, report):
    configs = parts_of(PATH, private={"a": wrong})
    with pytest.raises(RunFailed, match=report):
        run_scenario_in_lockstep(configs, protocol=bid)
    with pytest.raises(RunFailed, match=f"^{report}"):
        run_virtual(configs, 0, limit=10.0, protocol=bid)


@pytest.mark.extended("starts real processes")
@pytest.mark.broker
@pytest.mark.processes
@pytest.mark.parametrize(("wrong", "report"), CASES[:2])
async def test_processes_give_the_same_report(process_network, wrong, report):
    with pytest.raises(RunFailed, match=f"^{report}"):
        await process_network(PATH, bid, private={"a": wrong})


def test_a_stall_is_reported_in_asynchronous_mode(virtual_network):
    def protocol(config):
        return in_rounds(lambda resume: bid(config), config.in_neighbours)

    net = virtual_network(PATH, protocol, private={"a": {"body": ["x"]}}, synchrony="free")
    with pytest.raises(Stalled, match=r"^agent b, .* rejected the message .*'x'.* from a"):
        net.run(limit=10.0)


def test_lockstep_validates_the_decoded_body(virtual_network):
    net = virtual_network(PATH, bid, private={"a": {"body": [np.float64(2.0)]}})
    assert net.run() == net.lockstep().results


@pytest.mark.parametrize("body", [(math.inf,), [math.nan], (np.float64("nan"),), np.array([math.inf])])
def test_a_number_that_is_not_finite_stops_its_sender(virtual_network, body):
    net = virtual_network(PATH, bid, private={"a": {"body": body}})
    with pytest.raises(ValueError, match=r"not finite.*\nagent a, round 2"):
        net.lockstep()
    with pytest.raises(AgentError, match=r"agent a, round 2 .* not finite"):
        net.run(limit=10.0)


def test_malformed_messages_from_outside_are_only_counted(virtual_network):
    net = virtual_network(PATH, bid)
    net.run_until(lambda: net.agents["a"].round == 1)
    net.pause("a", 12.0)
    outsider = net.client("outsider")
    for _ in range(10):
        net.advance(1.0)
        message = codec.encode(codec.Prefix("test", "a", 0), 0, net.agents["b"].round, "bid", ("x",))
        outsider.publish(topics.say("test", "a"), message)
    assert set(net.run().values()) == {"done"}
    assert net.rejected["body"] == 10
