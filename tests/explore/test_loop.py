"""Test the virtual event loop. ``make test-pythons`` runs this folder on every installed Python."""

import asyncio
import contextlib
import contextvars
import datetime
import gc
import logging
import os
import random
import re
import signal
import subprocess
import sys
import threading
import time
import tracemalloc
import uuid
from pathlib import Path

import networkx as nx
import pytest

from tests.explore.examples import STORM, counter, election, swim
from vicinal import Failure, Simulation, search
from vicinal._explore import incarnation
from vicinal._explore.scheduling import loop, watchdog
from vicinal.agents import Nondeterministic

ROOT = Path(__file__).parents[2]
PAIR = [("a", "b")]
ALONE = {"a": []}


async def cancelling(node):
    """Show the order in which a TaskGroup cancels its tasks, which is that of a set."""

    async def child(number):
        try:
            await asyncio.sleep(9)
        finally:
            node.broadcast(number)

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(1), asyncio.TaskGroup() as tasks:
            for number in range(20):
                tasks.create_task(child(number))
    await asyncio.sleep(1)


def compute_digests():
    programs = (swim.swim, counter.counter, election.election, cancelling)
    return [
        Simulation(nx.complete_graph(5), a, seed=7, faults=STORM, duration=5).run().digest for a in programs
    ]


# Users keep failing seeds in their tests. A change of these digests means that those seeds give other runs.
DIGESTS = ["3ba7404f56c8cb2d", "9afe3e71e546f018", "d834395a0b259d66", "9931b47c8268e007"]


def test_digests_are_the_same_on_every_python():
    assert compute_digests() == DIGESTS


@pytest.mark.extended("starts another program")
def test_digests_are_the_same_in_another_process_with_another_hash_seed():
    code = f"from {__name__} import compute_digests; print(*compute_digests())"
    env = {**os.environ, "PYTHONHASHSEED": "4711"}
    done = subprocess.run([sys.executable, "-c", code], cwd=ROOT, env=env, capture_output=True, text=True)
    assert done.stdout.split() == DIGESTS, done.stderr


async def test_a_simulation_runs_inside_a_running_loop_and_restores_it():
    before = asyncio.get_running_loop(), asyncio.current_task(), sys.get_asyncgen_hooks()
    assert compute_digests() == DIGESTS
    with Simulation(PAIR, cancelling) as sim:
        sim.advance(0.5)
        await asyncio.sleep(0)
        sim.kill("a")
    assert (asyncio.get_running_loop(), asyncio.current_task(), sys.get_asyncgen_hooks()) == before


async def use_asyncio(node):
    log, queue, lock, name = [], asyncio.Queue(1), asyncio.Lock(), contextvars.ContextVar("name")

    async def produce(number):
        name.set(number)
        async with lock:
            await asyncio.sleep(0.001)
            await queue.put(name.get())

    async def numbers():
        try:
            yield 1
        finally:
            await asyncio.sleep(0)
            log.append("closed")

    async def fail():
        raise KeyError

    producers = asyncio.gather(*map(produce, range(3)))
    log += [await queue.get() for _ in range(3)]
    await producers
    async for _ in numbers():
        break
    slow = asyncio.create_task(asyncio.sleep(0.02, "shielded"))
    try:
        await asyncio.wait_for(asyncio.shield(slow), 0.001)
    except TimeoutError:
        log.append(await slow)
    failing = asyncio.create_task(fail())
    await asyncio.sleep(0.001)
    log.append(type(failing.exception()).__name__)
    asyncio.get_running_loop().call_later(0, log.append, "cancelled").cancel()
    return log + [await task for task in asyncio.as_completed([slow])]


def test_asyncio_behaves_as_on_a_real_loop():
    expected = asyncio.run(use_asyncio(None))
    assert expected == [0, 1, 2, "closed", "shielded", "KeyError", "shielded"]
    assert Simulation(ALONE, use_asyncio, audit=True).run().results["a"] == expected


def test_only_one_module_uses_private_names_of_asyncio():
    private = re.compile(r"\basyncio(\.\w+)*\._[a-z]|\._log_traceback")
    files = [path for folder in ("node", "vicinal") for path in (ROOT / folder).rglob("*.py")]
    assert [path.name for path in files if private.search(path.read_text("utf-8"))] == [
        "asyncio_internals.py"
    ]


@pytest.mark.extended("takes over a quarter of a second")
def test_memory_does_not_grow_with_messages_cancelled_timers_or_handled_exceptions(monkeypatch):
    # This cache fills and empties, which would look like growth in so short a run.
    monkeypatch.setattr("vicinal._explore.incarnation._MAX_RECENT_PARCELS", 64)

    async def fail():
        raise KeyError

    async def agent(node):
        while True:
            node.broadcast(0)
            async with asyncio.timeout(3600):
                await node.receive()
            task = asyncio.create_task(fail())
            await asyncio.sleep(0.001)
            task.exception()

    def live_bytes():
        gc.collect()
        return tracemalloc.get_traced_memory()[0]

    tracemalloc.start()
    try:
        with Simulation(PAIR, agent) as sim:
            sim.advance(10)
            before = live_bytes()
            sim.advance(30)  # 5,000 more messages, which would take about 1 MB in the trace alone
            assert live_bytes() - before < 400_000
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("delay", [0, 1e-300], ids=["callbacks", "timers"])
def test_an_agent_that_lets_no_time_pass_is_named(delay, monkeypatch):
    monkeypatch.setattr(loop, "MAX_CALLBACKS_PER_INSTANT", 1000)

    async def agent(node):
        node.state["kept"] = True
        await asyncio.sleep(1)
        while node.id == "b":  # noqa: ASYNC110
            await asyncio.sleep(delay)

    sim = Simulation(PAIR, agent)
    with pytest.raises(Failure, match="agent b ran 1,000 callbacks without letting time pass") as caught:
        sim.run()
    assert caught.value.check == "spin"
    assert f"most often it ran a task in agent ({__file__}, line" in caught.value.reason
    assert sim.states["b"] == {"kept": True}


def test_the_limits_on_callbacks_and_empty_waits_apply_to_each_instant_alone(monkeypatch):
    monkeypatch.setattr(loop, "MAX_CALLBACKS_PER_INSTANT", 150)
    monkeypatch.setattr(loop, "_MAX_TIMERS_FOR_NOW", 2)

    async def agent(node):
        for second in range(1, 120):
            await asyncio.sleep(1)
            await asyncio.sleep(1e-300)
            asyncio.get_running_loop().call_at(second, int)
            assert node.time() == second

    assert Simulation(ALONE, agent, duration=200, faults={"latency": 1}).run().now == 119


def test_a_failed_run_unwinds_its_tasks_even_if_they_wait_while_they_clean_up():
    unwound = []

    async def agent(node):
        asyncio.get_running_loop().call_later(1, int, "x")
        try:
            await node.receive()
        finally:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(1)
            unwound.append(node.id)

    with pytest.raises(Failure, match="ValueError"):
        Simulation(PAIR, agent).run()
    assert unwound == ["a", "b"]


def test_finished_tasks_timers_and_reads_are_forgotten():
    async def agent(node):
        for _ in range(150):
            asyncio.get_running_loop().call_later(0, int)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(3600):
                    await asyncio.create_task(asyncio.wait_for(node.receive(), 0.01))
        parts = [getattr(node._port, name) for name in node._port.__slots__]
        parts += [node._port.inbox.readers]
        parts += vars(asyncio.get_running_loop()).values()
        return max(len(part) for part in parts if isinstance(part, list | dict))

    assert Simulation(ALONE, agent).run().results["a"] < 75


async def wait_under_timeout(seconds):
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await asyncio.Event().wait()


@pytest.mark.extended(but=["sleep-0", "wait_under_timeout-0.3"])
@pytest.mark.parametrize("drift", [0, 0.3])
@pytest.mark.parametrize("wait", [asyncio.sleep, wait_under_timeout])
def test_a_loop_that_waits_for_the_time_that_is_left_ends(wait, drift):
    async def agent(node):
        began = node.time()
        for _ in range(10):
            start = node.time()
            while (left := 0.3 - (node.time() - start)) > 0:
                await wait(left)
        return node.time() - began

    assert Simulation(PAIR, agent, faults={"drift": drift}).run().results["a"] == pytest.approx(3, abs=1e-12)


@pytest.mark.parametrize("drift", [0.0, 0.05])
def test_a_token_bucket_that_waits_with_call_at_does_not_spin(drift):
    async def agent(node):
        running = asyncio.get_running_loop()
        tokens, last = 0.0, running.time()
        for _ in range(60):
            while tokens < 1:
                due = running.create_future()
                running.call_at(last + (1 - tokens) / 30, due.set_result, None)
                await due
                tokens, last = tokens + (running.time() - last) * 30, running.time()
            tokens -= 1
        return node.time()

    results = Simulation({"a": []}, agent, faults={"drift": drift}).run().results
    assert results["a"] == pytest.approx(2, abs=0.011)  # agents start within 0.01 s


def test_many_timers_that_are_set_together_for_now_do_not_move_the_time():
    async def agent(node):
        running, began = asyncio.get_running_loop(), node.time()
        futures = [running.create_future() for _ in range(1500)]
        for due in futures:
            running.call_at(running.time(), due.set_result, None)
        await futures[-1]
        return node.time() == began

    assert Simulation({"a": []}, agent).run().results == {"a": True}


@pytest.mark.parametrize("inner", [asyncio.shield, asyncio.gather])
def test_an_exception_can_be_caught_behind_a_shield_around_another_future(inner):
    async def write():
        await asyncio.sleep(0.01)
        raise OSError

    async def agent(node):
        try:
            await asyncio.shield(inner(write()))
        except OSError:
            return "caught"

    assert Simulation({"a": []}, agent).run().results == {"a": "caught"}


def test_timers_follow_a_drifting_clock_and_are_never_early():
    async def agent(node):
        for _ in range(300):
            deadline = node.time() + (delay := node.random.random())
            await asyncio.sleep(delay)
            assert deadline <= node.time() == asyncio.get_running_loop().time() < deadline + 1e-9
            node.state["clock"] = node.time()

    def rates(net):
        for name, state in net.states.items():
            if state.pop("clock", None) == net.time(name):
                net.memory.setdefault(name, set()).add(round(net.time(name) / net.now, 9))
        return True

    faults = {"drift": 0.3, "event": [{"kind": "crash", "at": 9, "agents": list("012345")}]}
    end = Simulation(nx.path_graph(6), agent, faults=faults, duration=60, always=[rates]).run()
    assert {tuple(found) for found in end.memory.values()} == {(0.7,), (1.3,)}


@pytest.mark.parametrize("retrieve", [False, True])
@pytest.mark.parametrize(
    "wrap", [asyncio.gather, asyncio.shield, lambda task: asyncio.gather(asyncio.gather(task))]
)
def test_an_exception_under_gather_or_shield_fails_unless_it_is_retrieved(wrap, retrieve):
    async def fail():
        raise KeyError("term")

    async def agent(node):
        background = wrap(fail())
        await asyncio.sleep(2)
        if retrieve:
            with contextlib.suppress(KeyError):
                await background

    with (
        contextlib.nullcontext() if retrieve else pytest.raises(Failure, match=r"background task .* KeyError")
    ):
        Simulation(ALONE, agent).run()


def test_an_exception_that_a_task_group_cannot_raise_fails_the_run():
    async def fail():
        raise KeyError("term")

    async def agent(node):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(fail())
            with contextlib.suppress(asyncio.CancelledError):
                await node.receive()
            await asyncio.sleep(0.3)
            await node.receive()

    with pytest.raises(Failure, match="Before, a task of agent a raised KeyError"):
        Simulation(ALONE, agent, duration=0.2, eventually=[lambda net: False]).run()
    with pytest.raises(Failure, match=r"in a TaskGroup that has waited .* KeyError"):
        Simulation(ALONE, agent).run()


def test_every_method_of_the_loop_works_or_says_that_it_does_not():
    async def agent(node):
        running = asyncio.get_running_loop()
        running.set_debug(True)
        assert running.get_task_factory() is running.get_exception_handler() is None
        for name in ("set_task_factory", "set_exception_handler", "run_forever", "shutdown_asyncgens"):
            with pytest.raises(NotImplementedError, match=f"loop.{name} is not supported in a simulation"):
                getattr(running, name)(print)
        return "checked"

    assert Simulation(ALONE, agent).run().results == {"a": "checked"}


def test_an_anyio_task_group_runs():
    anyio = pytest.importorskip("anyio")

    async def agent(node):
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(anyio.sleep, 1)
            with anyio.move_on_after(0.5):
                await anyio.sleep(9)
        return round(node.time())

    assert Simulation(ALONE, agent).run().results == {"a": 1}


@pytest.mark.parametrize(("limit", "body"), [("MESSAGES", 0), ("BYTES", bytes(500))], ids=["count", "size"])
def test_an_agent_that_sends_without_end_is_named(limit, body, monkeypatch):
    monkeypatch.setattr(incarnation, f"MAX_{limit}_PER_INSTANT", 1000)

    async def agent(node):
        while node.id == "b":
            with contextlib.suppress(Exception):
                node.send("a", body)

    with pytest.raises(Failure, match=r"spin at .* agent b flooded agent a with"):
        Simulation(PAIR, agent).run()


@pytest.mark.skipif(not hasattr(signal, "SIGVTALRM"), reason="the watchdog needs a timer signal")
def test_an_agent_that_never_suspends_is_named_with_its_line(monkeypatch):
    monkeypatch.setattr(watchdog, "MAX_STEP_CPU_SECONDS", 0.1)

    async def agent(node):
        while node.id == "b":
            pass

    with pytest.raises(
        Failure, match=r"spin at .* agent b computed for 0.1 CPU seconds \(.*test_loop.py, line"
    ):
        search(PAIR, agent)
    assert signal.getsignal(signal.SIGVTALRM) == signal.SIG_DFL
    assert signal.getitimer(signal.ITIMER_VIRTUAL) == (0, 0)


@pytest.mark.skipif(not hasattr(signal, "SIGVTALRM"), reason="the watchdog needs a timer signal")
@pytest.mark.filterwarnings("ignore:coroutine 'sleep' was never awaited")
def test_a_loop_that_forgets_its_await_is_interrupted_outside_the_warning(monkeypatch):
    swallowed = []
    monkeypatch.setattr(watchdog, "MAX_STEP_CPU_SECONDS", 0.1)
    monkeypatch.setattr(sys, "unraisablehook", swallowed.append)

    async def agent(node):
        while True:
            asyncio.sleep(1)

    with pytest.raises(Failure, match=r"spin at .*test_loop.py, line"):
        Simulation(PAIR, agent).run()
    assert swallowed == []


async def fail_in_the_background(node):
    async def divide():
        await asyncio.sleep(1)
        return 1 / (node.id != "b")

    node.state["started"] = True
    task = asyncio.create_task(divide())
    await asyncio.sleep(node.rules.get("sleep", 99))
    assert task.done()


@pytest.mark.parametrize("ending", ["duration", "return", "crash", "exit", "limit"])
def test_an_unretrieved_exception_of_a_background_task_fails_the_run(ending):
    def play():
        with Simulation(
            PAIR, fail_in_the_background, rules={"sleep": 3} if ending == "return" else {}
        ) as sim:
            sim.advance(2)
            if ending == "crash":
                sim.kill("b")
            elif ending == "limit":
                sim.run_until(lambda net: False, limit=1)
            elif ending != "exit":
                sim.run()

    with pytest.raises(Failure, match=r"agent b in a background task at 1.0\d+ s raised ZeroDivisionError"):
        play()


@pytest.mark.parametrize("error", [KeyError, SystemExit, asyncio.CancelledError])
def test_any_exception_of_an_agent_is_a_failure(error):
    async def agent(node):
        raise error

    with pytest.raises(Failure) as caught:
        Simulation(ALONE, agent).run()
    assert caught.value.check == error.__name__


def test_an_exception_in_a_task_group_or_callback_is_reported_by_its_own_class():
    async def in_group(node):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(asyncio.sleep(float("nan")))

    async def in_callback(node):
        asyncio.get_running_loop().call_later(1, int, "x")
        await node.receive()

    for agent in (in_group, in_callback):
        with pytest.raises(Failure, match=r"^ValueError at .* agent a raised ValueError"):
            Simulation(ALONE, agent).run()


@pytest.mark.parametrize(
    ("call", "name"),
    [
        (lambda: time.perf_counter(), "time.perf_counter"),
        (lambda: time.process_time_ns(), "time.process_time_ns"),
        (lambda: time.sleep(0), "time.sleep"),
        (lambda: datetime.datetime.now(), "datetime.now"),
        (lambda: random.choice("ab"), "the global generator of `random`"),
        (lambda: random.Random(), "a random generator without a seed"),
        (lambda: uuid.uuid4(), "os.urandom"),
        (lambda: threading.Thread(target=int).start(), "a thread"),
    ],
)
def test_the_audit_names_the_call_and_the_line(call, name):
    async def agent(node):
        call()

    with pytest.raises(Nondeterministic) as caught:
        Simulation(ALONE, agent, audit=True).run()
    assert f"agent a uses {name} ({__file__}, line {call.__code__.co_firstlineno})" in str(caught.value)


def test_the_audit_notices_coroutines_that_start_in_the_order_of_a_set():
    async def agent(node):
        for sleep in asyncio.as_completed([asyncio.sleep(1), asyncio.sleep(2)]):
            await sleep

    with pytest.raises(Nondeterministic, match="as_completed on coroutines"):
        search(ALONE, agent)


@pytest.mark.vicinal_unchecked
def test_the_audit_allows_logging_and_seeded_generators(caplog):
    async def agent(node):
        logging.getLogger("agent").warning("drew %s", random.Random(1).random() + node.random.random())

    assert search(ALONE, agent, seeds=[0]) == 1
    assert "drew" in caplog.text
    assert "not checked: no condition was given" in caplog.text


@pytest.mark.parametrize(
    ("call", "name"),
    [
        (lambda: asyncio.to_thread(int), "a thread"),
        (lambda: asyncio.get_running_loop().create_server(asyncio.Protocol, "127.0.0.1", 0), "a socket"),
        (lambda: asyncio.create_subprocess_exec(sys.executable, "-V"), "a subprocess"),
    ],
)
def test_the_loop_refuses_the_outside_world_even_if_the_agent_catches_the_error(call, name):
    async def agent(node):
        with contextlib.suppress(BaseException):
            await call()

    with pytest.raises(Nondeterministic, match=rf"agent a uses {name} \(loop.\w+\) \(.*test_loop.py, line"):
        Simulation(ALONE, agent).run()


def test_an_agent_sees_only_its_own_tasks_with_hashes_that_do_not_depend_on_addresses():
    async def agent(node):
        task = asyncio.current_task()
        assert asyncio.all_tasks() == {task}
        return hash(task)

    assert Simulation(PAIR, agent).run().results == {"a": 10292261, "b": 1891308}
