"""Test that the solver, which a process keeps for later runs, survives interruptions and threads."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.mechanisms.dynamic.games import rules
from vicinal.mechanisms.dynamic._protocol.backward_recursion import BackwardStageSolver
from vicinal.mechanisms.dynamic._protocol.policy import SolverSettings
from vicinal.mechanisms.dynamic._protocol.solver import DynamicGameSolver
from vicinal.mechanisms.dynamic._protocol.typed_game import build_game


def create_solver():
    game_rules = rules(0.9, stages=2)
    return DynamicGameSolver(build_game(game_rules, "ab"), SolverSettings.from_rules(game_rules))


@pytest.fixture(scope="module")
def undisturbed():
    solver = create_solver()
    solver.solve_policy()
    return solver


@pytest.mark.parametrize("error", [KeyboardInterrupt, MemoryError])
def test_an_interrupted_solver_gives_the_same_solution_later(error, undisturbed, monkeypatch):
    def fail(*arguments):
        raise error

    solver = create_solver()
    solver.run_to_sweep(0)
    with monkeypatch.context() as patch:
        patch.setattr(BackwardStageSolver, "solve_stage", fail)
        with pytest.raises(error):
            solver.solve_policy()
    assert solver.solve_policy().mark == undisturbed.solve_policy().mark
    assert solver.swept == undisturbed.swept


def test_threads_share_one_solver(undisturbed):
    solver = create_solver()
    with ThreadPoolExecutor(2) as pool:
        solutions = [pool.submit(solver.solve_policy) for _ in range(2)]
    assert {solution.result().mark for solution in solutions} == {undisturbed.solve_policy().mark}
    assert solver.swept == undisturbed.swept
