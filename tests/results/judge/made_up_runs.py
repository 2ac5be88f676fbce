"""Final reports that are written by hand, and a mechanism whose numbers and verdicts a test dictates."""

from functools import cache
from typing import ClassVar

from tests.results.judge.altered_runs import PlayedRun
from vicinal._results.judge.components import MembershipLog
from vicinal.interface.checks import Check
from vicinal.interface.mechanism import Mechanism
from vicinal.topologies._python_api.from_python import scenario_from_arguments


def report(neighbours, epoch=0, absent="", rounds=9, stranded=None, **result):
    """Return a final report. Agents have names of one letter."""
    return {
        "neighbours": tuple(neighbours),
        "absent": dict.fromkeys(absent, "left"),
        "epoch": epoch,
        "rounds": rounds,
        "result": None if stranded else result,
        "stranded": stranded,
        "rejected": {},
        "first_round_at": None,
        **dict.fromkeys(("received", "received_bytes", "sent", "resent", "restarts"), 0),
    }


class Echo(Mechanism):
    """Its numbers come from the result of agent a, and its checks from the number ``verdicts``."""

    protocols: ClassVar = dict.fromkeys(("rounds", "free"), "tests.results.judge.verdict_subjects:greet")

    def judge(self, run):
        return run.results["a"].get("numbers", {})

    def checks(self, found):
        verdicts = found.numbers.get("verdicts", {})
        return [Check(name, verdict, 0.5, 0.25, "a reason") for name, verdict in verdicts.items()]


@cache
def load(edges="ab bc", mechanism=Echo, *overrides):
    scenario = {
        "topology": {"edges": [list(edge) for edge in edges.split()]},
        "environment": {"values": dict.fromkeys(edges.replace(" ", ""), 1.0)},
        "mechanism": {"name": f"{mechanism.__module__}:{mechanism.__name__}"},
    }
    return scenario_from_arguments(scenario, overrides=overrides)


def make_up_run(mechanism=Echo, *overrides, **result):
    """Return a run on the path a - b - c, in which all agents have this result."""
    reports = {"a": report("b", **result), "b": report("ac", **result), "c": report("b", **result)}
    return PlayedRun(load("ab bc", mechanism, *overrides), reports, MembershipLog())


def judge_numbers(mechanism=Echo, **numbers):
    return make_up_run(mechanism, numbers=numbers).judge()
