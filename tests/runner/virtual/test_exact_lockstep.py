"""Lockstep spares flat bodies their decoding. They still arrive, count and fail as they do on a network."""

import math

import pytest

import vicinal
from vicinal.broker.codec import NEST_LIMIT

MODES = ({"lockstep": True}, {"virtual": True})


def repeat(body):
    """Return an agent that sends the same object in two rounds, in both ways, and returns what arrives."""

    def agent(config):
        arrived = []
        for _ in range(2):
            heard = yield vicinal.Say(body, to=dict.fromkeys(config.neighbours, body))
            arrived += [*heard.broadcasts.values(), *heard.direct.values()]
        return repr(arrived)

    return agent


@pytest.mark.parametrize(
    "body", [2**200, (None, True, -0.0, math.inf, "é", b"x", -(2**70)), (1, [2])], ids=str
)
def test_values_and_bytes_equal_those_of_a_network(body):
    here, there = (vicinal.run([(0, 1)], repeat(body), **mode) for mode in MODES)
    assert here.values == there.values
    assert here.sent_bytes == there.sent_bytes > 0


@pytest.mark.parametrize(
    ("body", "reason"),
    [((1, math.nan), "not finite"), ("\ud800", "surrogate"), (b"x" * 2**20, "exceeds the limit")],
    ids=["nan", "surrogate", "size"],
)
def test_what_a_network_refuses_is_refused(body, reason):
    with pytest.raises(vicinal.RunFailed, match=reason):
        vicinal.run([(0, 1)], repeat(body), lockstep=True)


def test_a_list_that_changes_after_it_was_sent_is_encoded_again():
    def grow(config):
        items = []
        for k in range(2):
            items.append(k)
            heard = yield vicinal.Say(items)
        return heard.broadcasts[1 - config.agent]

    assert vicinal.run([(0, 1)], grow, lockstep=True).values == {0: [0, 1], 1: [0, 1]}


@pytest.mark.parametrize("mode", MODES, ids=str)
def test_the_rule_of_all_settled_takes_one_level_of_the_depth(mode):
    body = 0
    for _ in range(NEST_LIMIT):
        body = (body,)

    def settle(config):
        while not config.all_settled(True):
            yield vicinal.Say(body)

    assert vicinal.run([(0, 1)], repeat(body), **mode).passed
    with pytest.raises(vicinal.RunFailed, match="nested deeper"):
        vicinal.run([(0, 1)], settle, **mode)
