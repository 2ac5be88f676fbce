"""Test that the checks of several goods fail for shares that are slightly wrong."""

from pathlib import Path

import numpy as np
import pytest

from tests.mechanisms.goods.test_several_goods import PROVIDED, PUBLIC, WALRAS, run
from vicinal.node.utilities._bundles.newton import NewtonSearch
from vicinal.runner._check.run_checks import verify_run_directory


@pytest.mark.extended(but=["private"])
@pytest.mark.parametrize(
    ("functions", "more", "error"), [(WALRAS, {}, 3e-5), (PROVIDED, PUBLIC, -3e-5)], ids=["private", "public"]
)
def test_shares_that_agents_and_planner_both_get_wrong_fail_the_run(monkeypatch, functions, more, error):
    honest = NewtonSearch.run

    def falsified(search):
        yield from honest(search)
        search.x = search.x + np.array([0, error if search.x[1] > 4 else -error])  # shares still add up

    monkeypatch.setattr(NewtonSearch, "run", falsified)
    result = run(functions, **more)
    assert [check.name for check in result.checks if check.verdict == "fail"] == ["optimality"]
    assert "optimality" in verify_run_directory(Path(result.run_dir)).failed
