"""Async agents get the notice on divergence, as protocol functions do."""

from math import inf

import pytest

import vicinal
from vicinal import Simulation


async def send_in_turn(node):
    for number in node.rules["sent"]:
        for body in ({"x": (number,)}, "no number"):  # infinity right after a huge number would fail the run
            node.broadcast(body)
            await node.receive()
    return node.rules["returned"][node.id]


@pytest.mark.parametrize(
    ("sent", "returned", "notices"),
    [
        ([1e80, -1e160, inf], [0, 0], 1),
        ([1e200, 1e300], [inf, 0], 1),
        ([1.0], [inf, -inf], 1),
        ([1.0], [0, inf], 0),  # an unreachable node
        ([inf], [inf, inf], 0),
        ([1e300, 1e300, inf], [0, 0], 0),  # a constant that stands for "far"
    ],
)
def test_only_suspect_infinity_gets_a_notice(sent, returned, notices, caplog):
    rules = {"sent": sent, "returned": returned}
    Simulation([(0, 1)], send_in_turn, fifo=True, rules=rules).run()
    assert caplog.text.count("may have diverged") == notices


@pytest.mark.processes
@pytest.mark.extended("starts processes")
@pytest.mark.parametrize("mode", [{"virtual": True}, {"hosts": 1}, {}], ids=["virtual", "host", "processes"])
def test_every_mode_gives_the_notice_which_fails_a_strict_run(mode):
    rules = {"sent": [1.0], "returned": [inf, inf]}
    result = vicinal.run([(0, 1)], send_in_turn, rules=rules, overrides={"notices.strict": True}, **mode)
    assert [notice.name for notice in result.notices] == ["divergence"]
    assert not result.passed
