"""A key that is not set, and has only one valid value, takes that value."""

import pytest

from vicinal.topologies import ScenarioError, load_scenario

VOTE = {
    "topology": {"edges": [["a", "b"]]},
    "environment": {"kind": "alternatives", "scores": {"a": [1, 0], "b": [0, 1]}},
}


@pytest.mark.parametrize(
    ("scenario", "given", "key", "implied", "contradiction"),
    [
        ("apex-voting-31", VOTE, "environment.alternatives", 2, 3),
        ("star-9", {"mechanism": {"xi": 0.99, "delta": 0.95}}, "mechanism.parameters", "explicit", "tuned"),
        ("maxmin-links-10", {"mechanism.truth": "nash"}, "environment.informed", True, False),
    ],
)
def test_an_unset_key_takes_its_only_valid_value(scenario, given, key, implied, contradiction):
    unset, stated = load_scenario(scenario, given), load_scenario(scenario, given | {key: implied})
    assert (unset.hash, unset.private) == (stated.hash, stated.private)
    with pytest.raises(ScenarioError):
        load_scenario(scenario, given | {key: contradiction})
