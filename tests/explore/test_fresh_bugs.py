"""The bugs in ``benchmarks.fresh_bugs`` are real."""

import pytest

import vicinal
from benchmarks.fresh_bugs import BUGS, FAULTS, PROTOCOLS


@pytest.mark.parametrize(("protocol", "bug"), BUGS)
def test_the_faults_break_a_condition_only_with_the_bug(protocol, bug):
    graph, agent, checks = PROTOCOLS[protocol]
    # Unlike a search, a simulation has no duration by default.
    options = {"duration": 60, **checks, "faults": FAULTS[protocol, bug]}
    conditions = [*checks.get("always", ()), *checks["eventually"]]

    vicinal.Simulation(graph, agent, **options).run()
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.Simulation(graph, agent, rules={"bug": bug}, **options).run()

    assert caught.value.check in [condition.__name__ for condition in conditions]
