"""A seed in a module does not make the processes that import it draw the same numbers."""

import random
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

import vicinal
from tests.runner.user_module import user_module as user_module

pytestmark = [pytest.mark.processes, pytest.mark.shared_state]

PAIR = [(0, 1)]
SEEDS = "import random\nimport numpy as np\nrandom.seed(1)\nnp.random.seed(42)\n"
NOISY = f"""{SEEDS}
DATA = random.random(), np.random.normal()
def agent(config):
    yield Say()
    return DATA, random.random(), np.random.normal()
def measure(result):
    return {{"plain": result.values[0][1], "numpy": result.values[0][2]}}
"""
LATE_IMPORT = """
import random
def agent(config):
    random.seed(config.agent)
    import late_noise
    yield Say()
    return random.random(), np.random.normal()
"""


@pytest.fixture(autouse=True)
def _keep_global_generators():
    states = random.getstate(), np.random.get_state()
    yield
    random.setstate(states[0])
    np.random.set_state(states[1])


def test_agents_in_processes_have_the_data_of_the_import_and_then_their_own_numbers(user_module):
    module = user_module(NOISY)
    results = [vicinal.run(PAIR, module.agent, out=False) for _ in range(2)]
    data, plain, of_numpy = zip(*(x for result in results for x in result.values.values()), strict=True)
    assert all(result.passed for result in results)
    assert (set(data), len(set(plain)), len(set(of_numpy))) == ({module.DATA}, 4, 4)


def test_a_module_that_an_agent_imports_neither_seeds_it_nor_undoes_its_own_seed(user_module):
    Path("late_noise.py").write_text(SEEDS)
    plain, of_numpy = zip(*vicinal.run(PAIR, user_module(LATE_IMPORT).agent).values.values(), strict=True)
    assert plain == (random.Random(0).random(), random.Random(1).random())
    assert of_numpy[0] != of_numpy[1]


def test_a_later_import_continues_from_the_seed_of_an_earlier_one():
    Path("first.py").write_text(SEEDS + "np.random.normal()")
    Path("second.py").write_text("import random, numpy\nprint(random.random(), numpy.random.normal())")
    separate = "from vicinal.node._process.ending import prepare_process; prepare_process()"
    programs = [
        "import first, second",
        f"{separate}; import first; first.random.random(); first.np.random.rand(); import second",
    ]
    plain, in_host = (subprocess.check_output([sys.executable, "-c", program]) for program in programs)
    assert in_host == plain


@pytest.mark.extended("starts the workers of two sweeps")
def test_the_numbers_of_a_row_follow_its_seed_and_not_its_worker(user_module):
    module = user_module(NOISY)
    options = {"jobs": 2, "lockstep": True, "out": False, "metrics": module.measure}
    table = vicinal.sweep(PAIR, module.agent, seeds=12, **options).set_index("seed")[["plain", "numpy"]]
    assert table.nunique().tolist() == [12, 12]
    again = vicinal.sweep(PAIR, module.agent, seeds=[7, 11, 3], **options).set_index("seed")
    assert again[["plain", "numpy"]].equals(table.loc[again.index])


def test_a_sweep_with_one_job_leaves_the_generators_of_the_program_alone():
    def agent(config):
        yield vicinal.Say()

    before = random.getstate()
    np.random.seed(5)
    vicinal.sweep(PAIR, agent, seeds=2, jobs=1, lockstep=True, out=False)
    assert (random.getstate(), np.random.rand()) == (before, np.random.RandomState(5).rand())


def test_a_process_can_load_a_file_that_is_given_as_a_path():
    Path("settings.conf").write_text("print('loaded')")
    program = (
        "from vicinal.node._process.ending import prepare_process; prepare_process()\n"
        "import importlib.machinery, pathlib, types\n"
        "loader = importlib.machinery.SourceFileLoader('settings', pathlib.Path('settings.conf'))\n"
        "loader.exec_module(types.ModuleType('settings'))"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "loaded\n"
