"""Kept arrays of async agents."""

import pytest

import vicinal
from tests.runner.arrays import agents
from tests.runner.arrays.problems import PAIR, assert_answer, pair_problem
from vicinal import Simulation
from vicinal._cli.entry_point import main


@pytest.mark.extended("repeats the simulated agent with arrays, through a scenario")
@pytest.mark.parametrize("virtual", [True, pytest.param(False, marks=pytest.mark.processes)])
def test_a_scenario_returns_arrays_and_passes_the_check(virtual):
    problem = pair_problem()
    mechanism = {
        "name": "async",
        "agent": "arrays:add_neighbours_async",
        "rules": problem["rules"],
        "eventually": ["arrays:results_are_arrays"],
        "expected": "arrays:answer_for_a_pair",
    }
    options = {"virtual": virtual, "plot": False}
    result = vicinal.run(PAIR, agent=mechanism, private=problem["private"], **options)
    assert (result.passed, result.error) == (True, 0.0)
    assert_answer(vicinal.open_run(result.run_dir).values, problem)
    assert main(["check", result.run_dir]) == 0


def test_a_simulated_agent_restarts_with_its_original_arrays():
    problem = pair_problem(2000, wait=1)
    faults = {"event": [{"kind": "crash", "agents": ["a"], "at": 0.2, "down": 0.1}]}
    simulation = Simulation(PAIR, agents.add_neighbours_async, faults=faults, **problem)
    assert_answer(simulation.run().results, problem)
