"""Test that the members of a standing network obey the floor of their public good."""

import pytest

from tests.standing.adapters.support import decide, make_network
from tests.standing.adapters.test_like_a_single_run import decide as decide_in_network


def wish_for(*levels):
    return {i: {"theta": -1, "sigma": 2 * level} for i, level in zip("abc", levels, strict=True)}


@pytest.mark.parametrize(("floor", "level"), [(0, 0), (-10, -10), (-30, -19), ("none", -19)])
def test_a_decision_obeys_the_floor(floor, level):
    network = make_network({"kind": "public-goods", "floor": floor}, "public-goods", None, "abc")
    proposals, verdict = decide(network, wish_for(-18, -22, -17))
    assert not verdict.faults
    assert [one.result["allocation"][0] for one in proposals.values()] == pytest.approx([level] * 3, rel=1e-5)


@pytest.mark.parametrize(
    "mechanism", ["public-goods", "summary", {"name": "public-goods", "payments": "vcg"}]
)
def test_a_negative_level_without_a_floor_is_not_confirmed(mechanism, tmp_path):
    network = make_network({"kind": "public-goods"}, mechanism, None, "abc")
    for decision in decide_in_network(network, wish_for(-18, -22, -17), tmp_path):
        assert decision.status == "fallback"
        assert "negative level; set environment.floor = 0 to forbid this" in decision.reason


@pytest.mark.parametrize("mechanism", ["public-goods", "summary"])
@pytest.mark.parametrize("wishes", [(-3, 1, 2), (3, -1, -2), (-300, 100, 200), (-3, 4, 5)])
def test_a_level_of_zero_or_more_needs_no_floor(mechanism, wishes):
    network = make_network({"kind": "public-goods"}, mechanism, None, "abc")
    proposals, verdict = decide(network, wish_for(*wishes))
    assert not verdict.faults
    assert proposals["a"].result["allocation"] == pytest.approx([sum(wishes) / 3], abs=1e-5)
