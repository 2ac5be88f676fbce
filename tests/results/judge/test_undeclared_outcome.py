"""Test the evaluation of a mechanism that declares no outcome."""

from vicinal._results.judge.result import evaluate_with_mechanism
from vicinal.interface.mechanism import Mechanism


class Undeclared(Mechanism):
    name = "undeclared"

    def judge(self, run):
        return {"total": 3.0}


def test_its_numbers_are_those_of_its_judge():
    assert evaluate_with_mechanism(Undeclared(), run=None) == {"total": 3.0}
