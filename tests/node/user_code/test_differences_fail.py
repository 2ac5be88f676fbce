"""What would differ between processes and a simulation fails the run, and right programs beside it pass."""

import asyncio
import functools
import random
import threading

import numpy as np
import pytest

import vicinal
from tests.node.user_code.scripts.conftest import script as script
from tests.runner.user_module import user_module as user_module

pytestmark = pytest.mark.shared_state

EDGE = [(0, 1)]
IN_PROCESSES = pytest.param({}, id="processes", marks=pytest.mark.processes)
IN_A_GROUP = pytest.param({"hosts": 1}, id="group", marks=pytest.mark.processes)
MODES = [pytest.param({"lockstep": True}, id="lockstep"), IN_A_GROUP, IN_PROCESSES]
MEASURE = """
    import numpy as np
    import vicinal
    rng = np.random.default_rng(0)
    def measure(config):
        yield vicinal.Say(0)
        own = np.random.default_rng(config.random.getrandbits(64))
        return (own if config.rules["own"] else rng).normal()
"""


@pytest.fixture(autouse=True)
def _keep_global_generators():
    states = random.getstate(), np.random.get_state()
    yield
    random.setstate(states[0])
    np.random.set_state(states[1])


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("place", ["script", "user_module"])
def test_global_generator_fails_the_run(request, place, mode):
    result = vicinal.run(EDGE, request.getfixturevalue(place)(MEASURE).measure, rules={"own": False}, **mode)
    assert not result.passed
    assert "rng" in result.verdict


@pytest.mark.parametrize("mode", [MODES[0], IN_PROCESSES])
def test_generator_that_no_agent_draws_from_fails_no_run(script, mode):
    result = vicinal.run(EDGE, script(MEASURE).measure, rules={"own": True}, **mode)
    assert (result.passed, result.notices, len(set(result.values.values()))) == (True, [], 2)


@pytest.mark.processes
def test_generator_in_a_closure_fails_a_run_in_processes():
    rng = random.Random(0)

    def draw(config):
        yield vicinal.Say(rng.random())

    assert "its copy of rng" in vicinal.run(EDGE, draw).verdict


@pytest.mark.parametrize("mode", ["lockstep", "virtual"])
def test_variable_that_cannot_be_copied_fails_each_run_unless_it_is_ignored(mode):
    informed = [(k for k in ())]

    def flood(config):
        informed.append(config.agent)
        yield vicinal.Say(len(informed))

    for _ in range(2):
        assert "the agents changed informed" in vicinal.run(EDGE, flood, **{mode: True}).verdict
    assert vicinal.run(EDGE, flood, overrides={"notices.ignore": ["shared-state"]}, **{mode: True}).passed


def toss(config):
    random.seed(7)
    yield vicinal.Say(0)
    return random.random()


@pytest.mark.parametrize("mode", MODES)
def test_agents_that_seed_a_global_generator_agree(mode):
    result = vicinal.run(EDGE, toss, **mode)
    assert (result.passed, set(result.values.values())) == (True, {random.Random(7).random()})


def test_intercepted_agents_may_seed_their_own_random():
    async def agent(node):
        random.seed(7)
        await asyncio.sleep(1)
        return random.random()

    result = vicinal.run(EDGE, agent, duration=2, virtual=True, overrides={"mechanism.intercept": True})
    assert (result.passed, set(result.values.values())) == (True, {random.Random(7).random()})


def test_constants_caches_draws_and_other_threads_fail_no_run():
    limits = {"low": [1]}

    @functools.cache
    def list_steps(count):
        return list(range(count))

    def draw(config):
        thread = threading.Thread(target=lambda: (random.seed(1), np.random.seed(1)))
        thread.start()
        thread.join()
        yield vicinal.Say(random.random() + np.random.normal() + limits["low"][0] + list_steps(2)[1])

    result = vicinal.run(EDGE, draw, lockstep=True)
    assert (result.passed, result.notices) == (True, [])


STEPPING = """
    import vicinal
    STEP = 0.1
    def step(config):
        yield vicinal.Say(0)
        return bool(STEP)
"""


@pytest.mark.processes
def test_setting_that_the_processes_lack_fails_a_run_and_a_sweep(user_module):
    module = user_module(STEPPING)
    module.STEP = bytes(2**26)  # which is too large to be sent
    assert "STEP has another value here" in vicinal.run(EDGE, module.step).verdict
    with pytest.raises(vicinal.VicinalError, match="STEP has another value here"):
        vicinal.sweep(EDGE, module.step, seeds=2, jobs=2, lockstep=True)
