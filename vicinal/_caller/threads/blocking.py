"""Wait for a coroutine from synchronous code, even if the thread already runs an event loop."""

import asyncio
import sys
from collections.abc import Coroutine
from concurrent.futures import Future, ThreadPoolExecutor, wait

from vicinal._base.system.portability import allow_busy_wakeup_socket, hide_reset_tracebacks, is_posix
from vicinal._caller.threads.caller import bind_to_caller, is_debugged_or_profiled
from vicinal._caller.threads.deadline import GRACE_SECONDS, STEP_DEADLINE, StepDeadline

# On Windows, an interrupt does not end a wait for a thread, so wake up this often.
_INTERRUPT_POLL_SECONDS = 0.2
# The time that a run gets to end after a second interrupt.
_IMPATIENT_SECONDS = 2.0


def run_blocking[T](coroutine: Coroutine[object, None, T]) -> T:
    """Run a coroutine and return its result. On an interrupt, cancel the coroutine and wait for its
    clean-up. A second interrupt also ends the step that an agent is computing.
    """
    deadline = StepDeadline()
    # Keep the result out of the main task. asyncio.run formats that task, with the result's repr.
    results: list[T] = []

    async def collect() -> None:
        STEP_DEADLINE.set(deadline)
        results.append(await coroutine)

    try:
        if _in_event_loop():
            _run_in_helper_thread(collect(), deadline)
        else:
            _run_in_new_loop(collect())
    except BaseException as error:
        if isinstance(error, KeyboardInterrupt) and deadline.run_folder is not None:
            error.add_note(f"the interrupted run is stored in {deadline.run_folder}")
        for notice in deadline.notices:
            error.add_note(notice)
        raise
    return results[0]


def _run_in_helper_thread(coroutine: Coroutine[object, None, None], deadline: StepDeadline) -> None:
    """Run a coroutine in another thread, because event loops cannot be nested."""
    interrupted: Future[None] = Future()

    async def supervise() -> None:
        task = asyncio.create_task(coroutine)
        asyncio.wrap_future(interrupted).add_done_callback(lambda _: task.cancel())
        await task

    executor = ThreadPoolExecutor(1, "vicinal")
    running: Future[None] | None = None
    try:
        # Jupyter uses the caller's context variables to send output to the right cell.
        running = executor.submit(bind_to_caller(lambda: _run_in_new_loop(supervise())))
        _wait_interruptibly(running)
    except BaseException as error:
        interrupted.cancel()
        if not isinstance(error, KeyboardInterrupt):
            deadline.shorten(GRACE_SECONDS)
        elif (caller := asyncio.current_task()) is not None and caller.cancelling():
            deadline.shorten(0.0)  # asyncio.run has taken the first Ctrl-C for itself
        if running is not None:
            _wait_for_clean_up(running, deadline)
        raise
    finally:
        executor.shutdown(wait=running is None or running.done())
    running.result()


def _wait_for_clean_up(running: Future[None], deadline: StepDeadline) -> None:
    try:
        _wait_interruptibly(running)
    except BaseException:  # a second interrupt
        deadline.shorten(0.0)
        wait([running], _IMPATIENT_SECONDS)
        raise


def _wait_interruptibly(running: Future[None]) -> None:
    # A debugger would step into the polling, and cProfile would count it as the agents' time.
    polls = not (is_posix() and is_debugged_or_profiled())
    while not running.done():
        wait([running], _INTERRUPT_POLL_SECONDS if polls else None)


def _run_in_new_loop[T](coroutine: Coroutine[object, None, T]) -> T:
    if sys.platform == "win32":
        # Jupyter selects the selector loop, which has no subprocesses and at most 512 sockets.
        with asyncio.Runner(loop_factory=asyncio.ProactorEventLoop) as runner:
            hide_reset_tracebacks()
            allow_busy_wakeup_socket()
            return runner.run(coroutine)
    return asyncio.run(coroutine)


def _in_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True
