"""The public function ``run_program``, which launches a program in an agent and restarts it."""

import asyncio
import math
import os
from collections.abc import Callable, Collection, Sequence
from importlib.util import find_spec

from vicinal._base.system.installation import install_extra_command
from vicinal._explore.errors import MissingExtra
from vicinal._explore.interception.socket_loop import SocketLoop
from vicinal._explore.scheduling.running_thread import RAN_PROGRAM, RUNNING

if find_spec("greenlet") is not None and find_spec("time_machine") is not None:
    from vicinal._explore.programs.process import Command
    from vicinal._explore.programs.program import Deadlock, Program

_START_SECONDS = 0.001  # lets a broker open its port first


async def run_program(
    program: str | os.PathLike[str] | Callable[[], object],
    args: Sequence[str | os.PathLike[str]] = (),
    *,
    fresh: Collection[str] = (),
    restart: float | None = None,
) -> None:
    """Run a whole program as its process would, in an agent of a simulation with ``intercept``. Experimental.

    It needs the extra ``programs``.

    The program may start threads, block, run event loops and call ``datetime.now``. Threads switch only where
    they wait, so data races are not found. An exception that ends only a thread or a task gives a notice.
    ``atexit`` handlers never run, ``input`` waits for ever, and TLS to ``mqtt_broker`` is skipped. A crash
    closes the sockets, and then runs the ``finally`` blocks, which can save no file.

    The program gets only the signals that it sends to itself. In a process, a signal handler interrupts the
    main thread. Here it runs in a thread of its own, so the main thread goes on while the handler waits. A
    handler that needs a lock of the main thread would hang in a process, but may get the lock here.

    Unix sockets have no peers. ``bind`` creates no file, so ``os.chmod`` fails and a stale socket goes
    unnoticed. A datagram socket connects even to a missing path.

    Each time that the program starts, it gets its own standard streams, working folder, log handlers and file
    locks, and the agent's id as its host name. Files, environment variables and the process id are shared by
    all agents and runs.

    Args:
        program: a file ``"bridge.py"``, a module ``"bridge"``, an entry point ``"bridge.cli:main"``, or a
            function without arguments.
        args: its command line, such as ``["--host", "broker"]``.
        fresh: further packages to import again each time that the program starts. That is always done for the
            package that ``program`` names, for the modules beside its file, and for your own modules unless
            you have imported them before. A condition that imports such a package gets another copy of it, so
            let it check the program's messages instead of its variables.
        restart: the seconds after which it starts again whenever it exits, as under a supervisor.

    Raises:
        SystemExit: if the program exits and has no ``restart``. If its main thread has raised an exception,
            that is raised instead. Either fails the test, unless the agent catches it.
        ValueError: outside such a simulation.
        ImportError: without the extra ``programs``.

    Examples:
        >>> import time
        >>> import paho.mqtt.publish
        >>> import vicinal
        >>> from vicinal.agents import mqtt_broker, run_program
        >>> def main():
        ...     paho.mqtt.publish.single("door", "open", retain=True, hostname="broker")
        ...     time.sleep(3600)
        >>> async def agent(node):
        ...     await (mqtt_broker(node, show=True) if node.id == "broker" else run_program(main))
        >>> net = vicinal.Simulation({"broker": ["sensor"]}, agent, intercept=True, duration=5).run()
        >>> net.states["broker"]["retained"]
        {'door': 'open'}
    """
    if "Program" not in globals():
        raise MissingExtra(f"run_program needs the extra `programs`: {install_extra_command('programs')}")
    loop: object = asyncio.get_running_loop()
    if not isinstance(loop, SocketLoop):
        raise ValueError(
            "run_program: runs only in a simulation with intercept=True; elsewhere, start a process"
        )
    _check_arguments(program, args, fresh, restart)
    words = [os.fspath(word) for word in args]
    command = Command(program if callable(program) else os.fspath(program), words, fresh)
    loop._world.setup.noticed.add(RAN_PROGRAM)
    await asyncio.sleep(_START_SECONDS)
    while True:
        if RUNNING.thread is not None or (loop.program is not None and not loop.program.has_ended):
            raise ValueError(
                "run_program: this agent runs a program already; give each program its own agent"
            )
        running = loop.program = Program(loop, command)
        try:
            error = await running.exit
        finally:
            running.end()
        assert isinstance(error, BaseException)
        # An exit before any time has passed is a mistake in the test, which no restart cures.
        if restart is None or isinstance(error, Deadlock):
            raise error
        if loop.time() <= _START_SECONDS:
            running.exit_details = (
                "\nThe program has exited before it waited for anything, so it is not restarted."
            )
            raise error
        running.report_restart(error)
        await asyncio.sleep(restart)


def _check_arguments(program: object, args: object, fresh: object, restart: object) -> None:
    if not isinstance(program, str | os.PathLike) and not callable(program):
        raise TypeError(f"program: got {program!r:.100}; expected a file, module, entry point or function")
    for name, words in (("args", args), ("fresh", fresh)):
        is_list = isinstance(words, list | tuple | set | frozenset)
        if not is_list or not all(isinstance(word, str | os.PathLike) for word in words):  # type: ignore[attr-defined]
            raise TypeError(f"{name}: got {words!r:.100}; expected a list of strings")
    is_delay = isinstance(restart, int | float) and not isinstance(restart, bool) and 0 < restart < math.inf
    if restart is not None and not is_delay:
        raise ValueError(f"restart: got {restart!r:.100}; expected a number of seconds above 0, or None")
