"""Try the limits of the gossip protocols' inputs and messages from both sides."""

import math

import numpy as np
import pytest

from tests.node.stepping import feed, result_after, trace
from vicinal.node.consensus._gossip.mixers import array_validator
from vicinal.node.consensus.average import MAX_INPUT_MAGNITUDE, MAX_PLAUSIBLE_MAGNITUDE, validate_input
from vicinal.node.consensus.counters import NEVER, is_counter_message
from vicinal.node.consensus.extremes import maximum
from vicinal.node.consensus.flooding import set_flooding
from vicinal.node.consensus.flow import is_flow_message
from vicinal.node.consensus.metropolis import is_degree
from vicinal.node.consensus.sealed import sealed
from vicinal.node.consensus.spanning_tree import convergecast
from vicinal.node.consensus.survey import survey
from vicinal.node.consensus.trimmed import trimmed, verify_minimum_degree
from vicinal.node.consensus.windows import is_range_message
from vicinal.node.protocol import Heard

HUGE = MAX_PLAUSIBLE_MAGNITUDE
TOO_HUGE = math.nextafter(HUGE, math.inf)


@pytest.mark.parametrize(
    ("accepts", "valid", "invalid"),
    [
        (is_degree, [1, 2**31 - 1], [0, 2**31, 1.0, True, None]),
        (
            is_counter_message,
            [(0, 0), (NEVER, NEVER)],
            [(-1, 0), (0, -1), (NEVER + 1, 0), (0, NEVER + 1), (0.0, 0), (0, 0.0), (0,)],
        ),
        (
            is_flow_message,
            [(0, HUGE), (2**62 - 1, -HUGE)],
            [(-1, 0.0), (2**62, 0.0), (0, TOO_HUGE), (0, -TOO_HUGE), (0.0, 0.0), (0, 0), (0, 0.0, 0), None],
        ),
        (is_range_message, [(), (1.0, 1.0)], [(1.0, 1.01), (1, 1.0), (1.0, 1), (1.0,), None]),
        (
            array_validator(2),
            [np.array([HUGE, -HUGE])],
            [np.array([0.0, -TOO_HUGE]), np.zeros(3), np.zeros((2, 1)), (0.0, 0.0)],
        ),
    ],
    ids=["degree", "counters", "flow", "range", "array"],
)
def test_a_validator_accepts_its_limits_and_nothing_beyond(accepts, valid, invalid):
    assert not [body for body in valid if not accepts(body, "a")]
    assert not [body for body in invalid if accepts(body, "a")]


@pytest.mark.parametrize("x", [MAX_INPUT_MAGNITUDE, -MAX_INPUT_MAGNITUDE])
def test_an_input_may_be_as_large_as_the_limit(x):
    assert validate_input(x) == x
    with pytest.raises(ValueError, match="averaged"):
        validate_input(math.nextafter(x, 2 * x))


def test_every_part_of_a_committed_value_must_be_plain():
    assert next(sealed("a", (1, (2.0, None)), ["a", "b"], 1, "secret", "context")).kind == "sealing"
    with pytest.raises(TypeError):
        next(sealed("a", (1, (2.0, {})), ["a", "b"], 1, "secret", "context"))


def test_a_commitment_and_its_opening_must_have_the_right_fields():
    digest = bytes(32)
    sealing, opening = feed(sealed("a", 1, "ab", 1, "secret", "context"), Heard({}))
    assert (sealing.report, opening.report) == (1, 1)
    assert sealing.accepts(("b", digest, "c", digest), "b")
    for body in [None, ("b",), (1, digest), ("b", "x" * 32), ("b", digest[1:])]:
        assert not sealing.accepts(body, "b")
    assert opening.accepts(("b", digest, (1, 2.0)), "b")
    assert not opening.accepts(("b", digest, {}), "b")


def test_no_more_than_the_largest_number_of_agents_are_remembered(monkeypatch):
    monkeypatch.setattr("vicinal.node.consensus.sealed.MAX_AGENTS", 3)
    monkeypatch.setattr("vicinal.node.consensus.survey.MAX_AGENTS", 3)
    commitments = Heard({j: (j, bytes(32)) for j in "bcd"})
    assert feed(sealed("a", 1, "abcd", 2, "secret", "context"), commitments)[-1].report == 3
    assert feed(survey("a"), Heard({"b": (("b",), 0), "c": (("c",), 0)}))[-1].body[0] == ("b", "c")
    with pytest.raises(ValueError, match="neighbour c"):
        feed(survey("a"), Heard({"b": (("b",), 0), "c": (("c", "d"), 0)}))


def test_discovery_accepts_only_tuples_of_ids():
    accepts = next(survey("a")).accepts
    assert accepts((("b" * 64,), 0), "b")
    assert not [ids for ids in ["b", (b"b",), ("",), ("b" * 65,)] if accepts((ids, 0), "b")]


def test_versions_and_final_rounds_are_accepted_up_to_their_limits():
    flooding = next(set_flooding("a", (1.0,), "b")).accepts
    assert [flooding((0, (), (("a", k),)), "b") for k in (2**63 - 1, 2**63)] == [True, False]
    tree = next(convergecast("b")).accepts
    aggregate = ((), (), (), 2, 1, 1)
    assert [tree(("a", 0, "a", None, (aggregate, "b", k)), "a") for k in (2**62 - 1, 2**62)] == [True, False]


@pytest.mark.parametrize("value", [[1.0], (1.0, 2), (1.0, math.inf)])
def test_set_flooding_needs_a_validator_for_anything_but_a_tuple_of_finite_floats(value):
    with pytest.raises(ValueError, match="validator"):
        next(set_flooding("a", value, "b"))


def test_every_flooded_number_must_be_finite():
    with pytest.raises(ValueError, match="finite"):
        next(maximum((1.0, math.nan), 1))


def test_a_tree_sums_numbers_as_large_as_its_limit():
    assert result_after(convergecast("a", [-(2.0**1000)]), Heard({})).total == (-(2.0**1000),)
    with pytest.raises(ValueError, match="finite"):
        next(convergecast("a", [-(2.0**1001)]))


def test_the_number_of_liars_may_be_zero_even_without_neighbours_but_not_negative():
    assert trace({"a": ""}, lambda i: verify_minimum_degree(i, (), 0, 1))[0] == {"a": None}
    with pytest.raises(ValueError, match="-1"):
        next(trimmed(1.0, -1))
