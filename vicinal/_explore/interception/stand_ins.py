"""Replace clocks, the global ``random``, ``os.urandom``, sockets and name look-ups while a simulation runs.

A stand-in answers for the agent that is running in this thread. Everywhere else it calls the real function.
"""

import _socket
import contextlib
import functools
import os
import random
import select
import sys
import threading
import time
from collections.abc import Callable, Iterator
from types import ModuleType
from typing import TYPE_CHECKING, Any

from vicinal._explore.errors import is_verdict
from vicinal._explore.interception.addresses import LOOK_UPS
from vicinal._explore.interception.callers import REAL_PACKAGES, find_calling_agent
from vicinal._explore.interception.guard import SocketGuard
from vicinal._explore.interception.polling import WatchedPoll, watch_select
from vicinal._explore.scheduling.call_sites import locate_agent_code
from vicinal._explore.scheduling.running_thread import RUNNING
from vicinal.node._user_code.script_objects import copied_namespaces

if TYPE_CHECKING:
    from vicinal._explore.interception.socket_loop import SocketLoop

__tracebackhide__ = is_verdict

EPOCH = 1_700_000_000  # `time.time()` at the start of a run, in November 2023; a plain choice
# Other modules of the standard library, such as `threading`, bind a clock in order to wait in real time.
_STANDARD_MODULES = ("time", "random", "os", "select", "socket", "_socket")


class AgentSources:
    """The time and the random numbers of one incarnation.

    Args:
        loop: its loop, whose time is ``node.time`` and also its monotonic clock.
        generator: its ``node.random``.
        seed: the seed of its ``os.urandom``, which a library's ``random.seed`` must not reset.
    """

    def __init__(self, loop: SocketLoop, generator: random.Random, seed: str) -> None:
        self.loop = loop
        self.clock = loop.time
        self.generator = generator
        self.entropy = random.Random(seed)


def _find_running_agent() -> AgentSources | None:
    sources: AgentSources | None = getattr(find_calling_agent(), "agent_sources", None)
    return sources


class _StandIn:
    """A function's replacement. Like a built-in function, it is not bound when a class holds it."""

    def __init__(self, real: Callable[..., Any], simulated: Callable[..., Any]) -> None:
        functools.update_wrapper(self, real)
        self.real = real
        self._simulated = simulated

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        sources = _find_running_agent()
        return self.real(*args, **kwargs) if sources is None else self._simulated(sources, *args, **kwargs)


def _build_stand_ins() -> Iterator[_StandIn]:
    yield _StandIn(time.time, lambda sources: EPOCH + sources.clock())
    yield _StandIn(time.time_ns, lambda sources: EPOCH * 10**9 + round(sources.clock() * 1e9))
    for clock in (time.monotonic, time.perf_counter):
        yield _StandIn(clock, lambda sources: sources.clock())
    for clock in (time.monotonic_ns, time.perf_counter_ns):
        yield _StandIn(clock, lambda sources: round(sources.clock() * 1e9))
    if hasattr(time, "clock_gettime"):  # not on Windows
        yield _StandIn(time.clock_gettime, functools.partial(_read_clock, time.clock_gettime))
        yield _StandIn(time.clock_gettime_ns, functools.partial(_read_clock, time.clock_gettime_ns))
    for convert in (time.gmtime, time.localtime, time.ctime, time.asctime, time.strftime):
        yield _StandIn(convert, functools.partial(_convert_time, convert))
    yield _StandIn(os.urandom, lambda sources, size: sources.entropy.randbytes(size))
    if hasattr(os, "getrandom"):  # only on Linux
        yield _StandIn(os.getrandom, lambda sources, size, flags=0: sources.entropy.randbytes(size))
    yield _StandIn(time.sleep, functools.partial(_sleep, time.sleep))
    real_select = select.select
    yield _StandIn(real_select, lambda sources, *args: watch_select(real_select, sources.loop, *args))
    if real_poll := getattr(select, "poll", None):  # not on Windows
        yield _StandIn(real_poll, lambda sources: WatchedPoll(real_poll, sources.loop))
    for name in LOOK_UPS:  # `socket.getaddrinfo` calls that of `_socket`, and the others are the same objects
        yield _StandIn(getattr(_socket, name), functools.partial(_look_up, name))
    for name in random.__all__:
        if not isinstance(function := getattr(random, name), type):
            # A run that imports this module may be watching `random.seed`.
            yield _StandIn(getattr(function, "__wrapped__", function), functools.partial(_draw, name))


def _read_clock(real: Callable[[int], float], sources: AgentSources, clock: int) -> float:
    if clock in (time.CLOCK_PROCESS_CPUTIME_ID, time.CLOCK_THREAD_CPUTIME_ID):
        return real(clock)  # which the audit refuses
    start = EPOCH if clock in (time.CLOCK_REALTIME, getattr(time, "CLOCK_TAI", None)) else 0
    if real.__name__.endswith("_ns"):
        return start * 10**9 + round(sources.clock() * 1e9)
    return start + sources.clock()


def _convert_time(convert: Callable[..., Any], sources: AgentSources, *args: Any) -> Any:
    """Call a function of ``time`` whose last argument is the present time by default."""
    now = EPOCH + sources.clock()
    if convert.__name__ == "strftime":
        return convert(*args) if len(args) != 1 else convert(args[0], time.localtime(now))
    if args and args[0] is not None:
        return convert(*args)
    return convert(time.localtime(now) if convert.__name__ == "asctime" else now)


def _draw(name: str, sources: AgentSources, /, *args: Any, **kwargs: Any) -> Any:
    return getattr(sources.generator, name)(*args, **kwargs)


def _look_up(name: str, sources: AgentSources, /, *args: Any, **kwargs: Any) -> Any:
    return getattr(sources.loop.sockets.resolver, name)(*args, **kwargs)


def _sleep(real_sleep: Callable[[float], None], sources: AgentSources, seconds: float) -> None:
    """Refuse the call in an audited run, and in an executor, whose function may poll for ever.

    Other runs may pass although they sleep, so they only name the call before it holds them up.
    """
    if RUNNING.thread is not None:
        RUNNING.thread.sleep(seconds)
        return
    if sources.loop.is_audited or sources.loop.is_in_executor:
        sources.loop.refuse("time.sleep")
    sources.loop.notice_once(
        f"an agent calls time.sleep{locate_agent_code()}, which holds up the search in real time, and is "
        "refused in an audited run; use asyncio.sleep, or replace that part"
    )
    real_sleep(seconds)


_REAL_SEED = random.Random.seed


def _seed_generator(self: random.Random, a: Any = None, version: int = 2) -> None:
    """Replace ``Random.seed``, which otherwise asks the operating system without ``os.urandom``."""
    if a is None and (sources := _find_running_agent()) is not None:
        a = sources.entropy.getrandbits(128)
    _REAL_SEED(self, a, version)


class _Bindings:
    """The globals that hold a replaced function, such as that of ``from time import monotonic``.

    Simulations may overlap in several threads. The first replaces the globals, and the last restores them.
    """

    def __init__(self) -> None:
        stand_ins = list(_build_stand_ins())
        self._by_id = {
            id(function): stand_in for stand_in in stand_ins for function in (stand_in, stand_in.real)
        }
        self._guard = SocketGuard()
        self._lock = threading.Lock()
        self._simulations: set[object] = set()
        self._searched: dict[str, ModuleType] = {}  # the modules by name
        self._places: list[tuple[dict[str, Any], str]] = []  # a module's namespace, and a name in it

    def replace(self, simulation: object) -> None:
        with self._lock:
            self._simulations.add(simulation)
            self._guard.install()
            random.Random.seed = _seed_generator  # type: ignore[method-assign]
            for namespace, name, stand_in in self._list_bindings():
                namespace[name] = stand_in

    def restore(self, simulation: object) -> None:
        with self._lock:
            self._simulations.discard(simulation)
            if not self._simulations:
                self._guard.remove()
                random.Random.seed = _REAL_SEED  # type: ignore[method-assign]
                for namespace, name, stand_in in self._list_bindings():
                    namespace[name] = stand_in.real

    def _list_bindings(self) -> Iterator[tuple[dict[str, Any], str, _StandIn]]:
        self._search_new_modules()
        # The main module is searched each time, because that of a notebook keeps changing.
        main = self._search_module("__main__", sys.modules.get("__main__"))
        copied = [(namespace, name) for namespace in copied_namespaces for name in namespace]
        for namespace, name in (*main, *copied, *self._places):
            if (stand_in := self._by_id.get(id(namespace.get(name)))) is not None:
                yield namespace, name, stand_in

    def _search_new_modules(self) -> None:
        modules = sys.modules.copy()
        if modules == self._searched:
            return
        for name, module in modules.items():
            if self._searched.get(name) is not module:
                self._places += self._search_module(name, module)
        self._searched = modules

    def _search_module(self, name: str, module: object) -> list[tuple[dict[str, Any], str]]:
        package = name.partition(".")[0]
        is_standard = package in sys.stdlib_module_names and name not in _STANDARD_MODULES
        if is_standard or package in REAL_PACKAGES or not issubclass(type(module), ModuleType):
            return []
        namespace = object.__getattribute__(module, "__dict__")  # `vars` would load a lazy module
        return [(namespace, key) for key, value in namespace.copy().items() if id(value) in self._by_id]


_BINDINGS = _Bindings()


@contextlib.contextmanager
def restore_real_clocks() -> Iterator[None]:
    """Give the module ``time`` its own functions for a while, even in the middle of a simulation."""
    stand_ins = {name: value for name, value in vars(time).items() if isinstance(value, _StandIn)}
    try:
        vars(time).update({name: stand_in.real for name, stand_in in stand_ins.items()})
        yield
    finally:
        vars(time).update(stand_ins)


@contextlib.contextmanager
def replace_clocks_and_randomness() -> Iterator[None]:
    """Put the stand-ins in place of the real functions, and restore those afterwards."""
    simulation = object()
    try:
        _BINDINGS.replace(simulation)
        yield
    finally:
        try:
            _BINDINGS.restore(simulation)
        except BaseException:  # Ctrl-C or a time limit has struck halfway
            _BINDINGS.restore(simulation)
            raise
