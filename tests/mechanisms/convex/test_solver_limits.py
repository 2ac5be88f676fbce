"""Test bounds and costs that are too large for Clarabel to take as they are."""

import clarabel
import numpy as np
import pytest

import vicinal
from vicinal.mechanisms.convex._protocol.clarabel_solver import prepare_conic_solver


@pytest.mark.parametrize("bound", [1e20, 1e30])
@pytest.mark.parametrize("device", ["generator", "program"])
def test_a_huge_bound_stands_for_none(device, bound):
    plants = {
        "generator": {"high": bound, "linear": 2},
        "program": {"q": [2.0], "U": [[-1.0]], "G": [[1.0], [-1.0]], "h": [bound, 0.0]},
    }
    result = vicinal.run(
        [("town", "plant")],
        "clearing",
        utilities={"town": {"device": "load", "power": 3}, "plant": {"device": device, **plants[device]}},
        environment={"periods": 1, "limits": {"grid": {"upper": 0}}},
        lockstep=True,
    )
    assert result.passed
    assert result.allocation["plant"] == pytest.approx([-3], abs=1e-4)
    assert result.limit_prices["grid"] == pytest.approx([2], abs=1e-4)


def test_a_large_cost_does_not_make_a_box_unbounded():
    box = np.array([[1.0, 0], [-1, 0], [0, 1], [0, -1]])
    solve = prepare_conic_solver(np.eye(2), box, np.array([5.0, 0, 3, 0]), [clarabel.NonnegativeConeT(4)])
    solution = solve(np.array([-1e9, -1e9]))
    assert solution.solved
    assert solution.z == pytest.approx([5, 3])
