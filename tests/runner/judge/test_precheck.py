"""Test the notices that a run gets before it starts."""

import pytest

from tests.runner.judge.altered_runs import build_scenario
from tests.runner.judge.made_up_runs import Echo, load
from vicinal.interface.game import Precheck
from vicinal.runner._judge.precheck import require_solvable
from vicinal.topologies._python_api.from_python import scenario_from_arguments


class Remarking(Echo):
    def precheck_game(self, game, *, thorough=False):
        return Precheck(kept={"radius": 0.5}, remark="this will be slow")


def test_a_remark_becomes_a_notice():
    notices = []
    assert require_solvable(load("ab bc", Remarking), notices.append) == {"radius": 0.5}
    assert notices == ["this will be slow"]


@pytest.mark.parametrize("payments", ["market", "vcg"])
def test_a_price_cap_without_an_effect_gets_a_notice(payments):
    overrides = {"environment.price_cap": 100.0, "mechanism.payments": payments}
    notices = []
    require_solvable(scenario_from_arguments(build_scenario("summary"), overrides=overrides), notices.append)
    assert any("price_cap" in notice for notice in notices) == (payments == "market")
