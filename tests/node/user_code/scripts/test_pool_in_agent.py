"""Test an agent that starts a process pool of its own."""

import pytest

POOL_IN_AGENT = """
import multiprocessing
{}

def agent(config):
    yield Say(0)
    with multiprocessing.Pool(1) as pool:
        return sum(pool.map(square, [1, 2]))

if __name__ == "__main__":
    try:
        print(vicinal.run([(0, 1)], agent, out=False, plot=False).values)
    except vicinal.RunFailed as error:
        print(error)
"""


@pytest.mark.processes
@pytest.mark.extended("starts agents that start pools")
def test_the_function_for_an_agents_own_pool_is_to_move_into_a_module(run_script, tmp_path):
    square = "def square(x): return x * x"
    assert "move square into a module" in run_script(POOL_IN_AGENT.format(square)).stdout
    (tmp_path / "powers.py").write_text(square)
    assert "{0: 5, 1: 5}" in run_script(POOL_IN_AGENT.format("from powers import square")).stdout
