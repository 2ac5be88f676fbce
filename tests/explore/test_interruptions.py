"""Test that an exception from a signal handler ends a simulation as what it is."""

import asyncio
import contextlib
import signal

import pytest

from vicinal import Failure, Simulation, explore

EDGE = [("a", "b")]


@pytest.fixture(params=[pytest.fail.Exception, TimeoutError, AssertionError])
def interruption(request):
    """The class of the exception that SIGTERM raises."""

    def on_signal(number, frame):
        raise request.param("time is up")

    previous = signal.signal(signal.SIGTERM, on_signal)
    yield request.param
    assert signal.signal(signal.SIGTERM, previous) is on_signal


def interrupt(*_):
    signal.raise_signal(signal.SIGTERM)


async def interrupt_later():
    await asyncio.sleep(0.1)
    interrupt()


async def in_main_task(node):
    await interrupt_later()


async def in_background_task(node):
    task = asyncio.create_task(interrupt_later())
    await asyncio.sleep(0.2)
    node.rules["went_on"]()
    return task


async def in_callback(node):
    asyncio.get_running_loop().call_later(0.1, interrupt)
    await asyncio.sleep(0.2)
    node.rules["went_on"]()


async def caught(node):
    await asyncio.sleep(0.1)
    with contextlib.suppress(BaseException):
        interrupt()
    await asyncio.sleep(0)
    node.rules["went_on"]()


async def in_clean_up(node):
    try:
        await node.receive()
    finally:
        interrupt()


@pytest.mark.parametrize("agent", [in_main_task, in_background_task, in_callback, caught, in_clean_up])
def test_an_interruption_ends_a_search_at_once(interruption, agent):
    steps = []
    with pytest.raises(interruption, match=r"^time is up$"):
        explore(EDGE, agent, duration=1, rules={"went_on": lambda: steps.append(1)})
    assert not steps


def test_an_interruption_of_a_condition_is_no_violation(interruption):
    with pytest.raises(interruption, match=r"^time is up"):
        Simulation(EDGE, in_main_task, always=[interrupt]).run()


def test_an_agent_that_calls_pytest_fail_has_failed():
    async def agent(node):
        pytest.fail("my own")

    with pytest.raises(Failure, match="raised Failed: my own"):
        Simulation(EDGE, agent).run()


@pytest.mark.skipif(not hasattr(signal, "setitimer"), reason="needs timer signals")
@pytest.mark.parametrize("from_outside", [False, True])
def test_only_a_timer_that_already_runs_is_an_interruption(from_outside):
    def on_timer(number, frame):
        raise TimeoutError("time is up")

    async def agent(node):
        try:
            signal.raise_signal(signal.SIGPROF)
        except TimeoutError:
            return "fallback"

    previous = signal.signal(signal.SIGPROF, on_timer)
    signal.setitimer(signal.ITIMER_PROF, 1000 if from_outside else 0)
    try:
        with pytest.raises(TimeoutError) if from_outside else contextlib.nullcontext():
            assert Simulation(EDGE, agent).run().results == {"a": "fallback", "b": "fallback"}
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, previous)


@pytest.mark.skipif(not hasattr(signal, "setitimer"), reason="needs timer signals")
@pytest.mark.parametrize("stopping", [False, True])
def test_an_interruption_leaves_no_watchdog_behind(monkeypatch, stopping):
    setitimer = signal.setitimer

    async def agent(node):
        pass

    def interrupt_once(timer, seconds, *interval):
        setitimer(timer, seconds, *interval)
        if stopping == (seconds == 0):
            monkeypatch.undo()
            raise KeyboardInterrupt

    monkeypatch.setattr(signal, "setitimer", interrupt_once)
    with pytest.raises(KeyboardInterrupt):
        Simulation(EDGE, agent).run()
    assert signal.getsignal(signal.SIGVTALRM) == signal.SIG_DFL
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)
