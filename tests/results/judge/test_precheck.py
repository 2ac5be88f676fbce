"""Test the notices that a run gets before it starts."""

from tests.results.judge.made_up_runs import Echo, load
from vicinal._results.judge.precheck import require_solvable
from vicinal.interface.game import Precheck


class Remarking(Echo):
    def precheck_game(self, game, *, thorough=False):
        return Precheck(kept={"radius": 0.5}, remark="this will be slow")


def test_a_remark_becomes_a_notice():
    notices = []
    assert require_solvable(load("ab bc", Remarking), notices.append) == {"radius": 0.5}
    assert notices == ["this will be slow"]
