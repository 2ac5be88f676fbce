"""Test the notice of a step that outlasts ``step_timeout`` in lockstep or virtual time."""

import logging
import threading
import time

import pytest

import vicinal
from vicinal.mechanisms import Say

EDGE = [("a", "b")]
MODES = ["lockstep", "virtual"]
NAMED = threading.Event()


def wait_until_named(config):
    yield Say(0)
    if config.agent == "b" and config.seed == 1:
        return NAMED.wait(60)
    return True


def take_many_short_steps(config):
    for _ in range(100):
        if config.agent == "b":
            time.sleep(0.005)  # this is the work
        yield Say(0)


@pytest.fixture
def slow_notices():
    found = []

    class Listener(logging.Handler):
        def emit(self, record):
            if "step_timeout" in record.getMessage():
                found.append(record.getMessage())
                NAMED.set()

    NAMED.clear()
    listener = Listener()
    logging.getLogger("vicinal").addHandler(listener)
    yield found
    logging.getLogger("vicinal").removeHandler(listener)


def run(protocol, mode, seconds):
    overrides = {"synchrony.step_timeout": seconds, "seed": 1}
    return vicinal.run(EDGE, protocol, overrides=overrides, **{mode: True})


@pytest.mark.parametrize("mode", MODES)
def test_a_slow_step_is_named_while_it_lasts_and_goes_on(slow_notices, mode):
    assert run(wait_until_named, mode, 0.05).values == {"a": True, "b": True}
    line = wait_until_named.__code__.co_firstlineno + 3
    assert slow_notices == [
        (
            f"a step of agent b in wait_until_named ({__file__}, line {line}) has taken more than 0.05 s "
            "(synchrony.step_timeout), and goes on"
        )
    ]


@pytest.mark.parametrize("mode", MODES)
def test_many_steps_of_one_agent_do_not_count_as_one(slow_notices, mode):
    run(take_many_short_steps, mode, 0.3)
    assert slow_notices == []


def test_a_sweep_names_the_run_of_a_slow_step_at_once(slow_notices):
    overrides = {"synchrony.step_timeout": 0.05}
    vicinal.sweep(EDGE, wait_until_named, seeds=2, jobs=1, lockstep=True, overrides=overrides)
    assert slow_notices[-1].startswith("seed=1: a step of agent b in wait_until_named")
