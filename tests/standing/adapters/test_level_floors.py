"""Test that the members of a standing network obey the floor of their public good."""

import pytest

from tests.standing.adapters.support import decide, make_network


@pytest.mark.parametrize(("floor", "level"), [(-10, -10), (-30, -19), ("none", -19)])
def test_a_decision_obeys_the_floor(floor, level):
    network = make_network({"kind": "public-goods", "floor": floor}, "public-goods", None, "abc")
    inputs = {i: {"theta": -1, "sigma": 2 * wish} for i, wish in zip("abc", (-18, -22, -17), strict=True)}
    proposals, verdict = decide(network, inputs)
    assert not verdict.faults
    assert [one.result["allocation"][0] for one in proposals.values()] == pytest.approx([level] * 3, rel=1e-5)
