"""Test that a refusal names ``run_program`` if that would run the code, and follow the advice."""

import asyncio
import contextlib
import datetime
import queue
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.docs.blocks import DOCS, blocks
from vicinal import Failure, Simulation
from vicinal.agents import Nondeterministic, run_program


def start_thread():
    thread = threading.Thread(target=int)
    thread.start()
    thread.join()


def use_pool():
    with ThreadPoolExecutor() as pool:
        pool.submit(int).result()


def wait_for_queue():
    with contextlib.suppress(queue.Empty):
        queue.Queue().get(timeout=0.001)


def wait_for_semaphore():
    threading.Semaphore(0).acquire(timeout=0.001)


def block_on_socket():
    with socket.socket(type=socket.SOCK_DGRAM) as sock, contextlib.suppress(TimeoutError):
        sock.bind(("127.0.0.1", 0))
        sock.settimeout(0.001)
        sock.recv(10)


def run_loop():
    with contextlib.closing(asyncio.sleep(0)) as coroutine:
        asyncio.run(coroutine)


REFUSALS = {
    "uses a thread [(]": start_thread,
    "uses a thread pool": use_pool,
    "uses a queue that waits": wait_for_queue,
    "uses a wait for a thread": wait_for_semaphore,
    "uses time.sleep": lambda: time.sleep(0.001),
    "uses datetime.now": lambda: datetime.datetime.now(datetime.UTC),
    "uses date.today": lambda: datetime.date.today(),
    "uses a socket": block_on_socket,
    "uses a new event loop": lambda: asyncio.new_event_loop().close(),
    "from a running event loop": run_loop,
}


def simulate(agent, intercept):
    return Simulation({"a": []}, agent, intercept=intercept, audit=True, duration=1).run()


@pytest.mark.parametrize("intercept", [False, True])
@pytest.mark.parametrize(("text", "library"), REFUSALS.items(), ids=REFUSALS)
def test_a_refusal_names_the_thing_and_run_program(text, library, intercept):
    async def agent(node):
        library()

    with pytest.raises((Nondeterministic, Failure), match=f"(?s){text}.*run_program, with intercept=True"):
        simulate(agent, intercept)


@pytest.mark.parametrize("library", REFUSALS.values(), ids=REFUSALS)
def test_run_program_runs_what_was_refused(library):
    async def agent(node):
        def main():
            library()
            node.state["has_run"] = True
            time.sleep(10)

        await run_program(main)

    assert simulate(agent, intercept=True).states == {"a": {"has_run": True}}


@pytest.mark.extended("makes a search")
def test_the_guides_example_fails_if_its_thread_dies():
    (example,) = (
        block.text for block in blocks(DOCS / "guides/existing-libraries.md") if "run_program" in block.text
    )
    with pytest.raises(Failure, match="runs met hears_beats"):
        exec(example.replace("sock.recv(100)", "sock.recv(100).missing"), {})
