"""A loose tolerance admits a floor above an optimal amount as long as the agents can still prove it."""

import pytest

import vicinal

# The price is about 0.032, and a's first unit is worth 0.01, so a's optimal amount is 0.
UTILITIES = {
    "a": {"family": "log", "w": 1, "s": 100},
    "b": {"family": "log", "w": 10, "s": 50},
    "c": {"theta": -0.00025, "sigma": 0.1},
}


def run(floor, rule="proof"):
    return vicinal.run(
        [("a", "b"), ("b", "c"), ("a", "c")],
        "linear",
        utilities=UTILITIES,
        capacities=[400],
        environment={"floor": floor},
        overrides={"stopping.tolerance": 0.1, "stopping.rule": rule, "stopping.max_rounds": 150},
        lockstep=True,
        out=False,
    )


@pytest.mark.parametrize("floor", [0.6, 5])
def test_a_floor_that_prevents_the_proof_is_refused(floor):
    with pytest.raises(vicinal.UserError, match=r"environment\.floor.*agent a's optimal amount"):
        run(floor)


@pytest.mark.parametrize(("floor", "rule"), [(0.3, "proof"), (5, "observed")])
def test_a_floor_within_the_tolerance_passes(floor, rule):
    result = run(floor, rule)
    assert result.passed
    assert result.allocation["a"][0] == pytest.approx(floor, rel=0.1)
