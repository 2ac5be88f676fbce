"""Give a program the global state of a process of its own: modules, streams, log handlers and so on.

All programs share the test's process, and would otherwise overwrite each other's state. So each program's
values are swapped in before one of its threads runs, and swapped out afterwards.
"""

import asyncio
import contextlib
import functools
import inspect
import logging
import os
import pkgutil
import runpy
import sys
import threading
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Any

from vicinal._explore.programs.internals import list_process_variables
from vicinal._explore.programs.leftovers import ExecutionMark, name_package, note_leftovers
from vicinal._explore.programs.streams import STANDARD_STREAMS, BorrowedStream
from vicinal._explore.scheduling.call_sites import is_outside_program
from vicinal.node._user_code.source_files import is_user_file

if TYPE_CHECKING:
    from vicinal._explore.programs.file_locks import FileLock

_compile = functools.lru_cache(compile)  # a search starts a program hundreds of times
# Calls from these modules are not simulated: temporary files outlast the run, and a debugger needs its user.
_TOOLS = ("tempfile", "bdb")


class Command:
    """A program with its arguments, as ``run_program`` takes them.

    Attributes:
        packages: the top-level packages that each execution imports again.
    """

    def __init__(
        self, program: str | Callable[[], object], args: Sequence[str], fresh: Collection[str]
    ) -> None:
        self.argv = [program if isinstance(program, str) else "program", *args]
        self.folders: list[str] = []
        self._program = program
        self._file: Path | None = None
        names = [*fresh]
        if isinstance(program, str) and (program.endswith(".py") or Path(program).name != program):
            self._file = Path(program).resolve()
            if not self._file.is_file():
                raise FileNotFoundError(f"run_program: there is no file {self._file}")
            self.folders = [str(self._file.parent)]
            if is_user_file(str(self._file)):
                names += _list_modules(self._file.parent, self._file.parent.stat().st_mtime_ns)
        elif isinstance(program, str):
            self.folders = [str(Path.cwd())]
            names.append(program.partition(":")[0])
        self.packages = {*map(_top_level, names)} - sys.stdlib_module_names - {"vicinal", "__main__"}
        if self._file is not None or (isinstance(program, str) and ":" not in program):
            self.packages.add("__main__")

    def list_named_packages(self) -> set[str]:
        """If the program is a function, return the names of the packages that it may use.

        The result may also hold names that are no packages.
        """
        names = getattr(getattr(self._program, "__code__", None), "co_names", ())
        values = map(getattr(self._program, "__globals__", {}).get, names)
        return {*map(_top_level, names), *map(name_package, values)}

    def run(self) -> object:
        """Run the main thread, and return what an entry point would pass to ``sys.exit``."""
        program = self._program
        if self._file is not None:
            sys.modules["__main__"] = main = ModuleType("__main__")
            main.__file__ = str(self._file)
            exec(_compile(self._file.read_bytes(), main.__file__, "exec", dont_inherit=True), vars(main))
            return None
        if isinstance(program, str) and ":" not in program:
            sys.modules["__main__"] = ModuleType("__main__")
            runpy.run_module(program, run_name="__main__", alter_sys=True)
            return None
        result = (pkgutil.resolve_name(program) if isinstance(program, str) else program)()
        return asyncio.run(result) if inspect.iscoroutine(result) else result


class Process:
    """The global state of one execution of a program.

    The process is *entered* between ``enter`` and ``leave``, and only then is this state installed.

    Attributes:
        socket_timeout: the value that the program has given to ``socket.setdefaulttimeout``.
        file_locks: the locks that it has taken with ``flock``, by descriptor.
        standard_descriptors: the descriptors of the test's streams, which the program may neither close nor
            redirect.
        leftovers: the ids of the program's objects, once it has ended.
    """

    def __init__(self, command: Command, loop_policy: object) -> None:
        self._packages = set(command.packages)
        self._own_modules: dict[str, ModuleType] = {}
        self._hidden_modules: dict[str, ModuleType] = {}  # the test's modules of the same names
        self._outer_names: set[str] = set()
        self._names: list[str] = []  # the modules that `leave` takes out of sys.modules
        self._hidden_names: list[str] = []
        self._module_count = self._outer_module_count = 0  # sys.modules is scanned only if its size changes
        self.socket_timeout: float | None = None
        self.file_locks: dict[int, FileLock] = {}
        self.standard_descriptors = {0, 1, 2}
        self.mark = ExecutionMark()
        self.leftovers: set[int] = set()
        self._other_folder = os.getcwd()  # the test's folder while entered, and otherwise the program's
        lent = {name: stream for name in STANDARD_STREAMS if (stream := getattr(sys, name)) is not None}
        self._streams = {
            name: BorrowedStream(stream, self.standard_descriptors, self.mark)
            for name, stream in lent.items()
        }
        for name in ("stdin", "stdout", "stderr"):
            if name in lent and lent[name] is lent.get(f"__{name}__"):
                self._streams[f"__{name}__"] = self._streams[name]
        # The loggers on which the program has its own handlers.
        self._loggers: list[logging.Logger] = [logging.root]
        self._handlers_to_close: list[logging.Handler] = []
        # vicinal's notices still go to the test's handlers.
        callers_root = logging.RootLogger(logging.root.level)
        callers_root.handlers = logging.root.handlers
        variables = [
            (sys, "argv", list(command.argv)),
            (sys, "path", [*command.folders, *sys.path]),
            (sys, "excepthook", sys.excepthook),
            *((sys, name, self._streams.get(name)) for name in STANDARD_STREAMS),
            (threading, "excepthook", lambda details: None),
            (logging.root, "handlers", []),
            (logging.root, "level", logging.WARNING),
            (logging.getLogger("vicinal"), "parent", callers_root),
            (logging.getLogger("vicinal"), "disabled", False),
            *list_process_variables(loop_policy),
        ]
        # Each entry is [namespace, name, the value that is swapped out now].
        self._variables: list[list[Any]] = [[vars(owner), name, value] for owner, name, value in variables]
        _forget_log_levels()

    def enter(self) -> None:
        modules = sys.modules
        if len(modules) != self._outer_module_count:
            self._outer_names = set(modules)
            self._hidden_names = self._list_own_names()
        self._hidden_modules = {name: modules.pop(name) for name in self._hidden_names if name in modules}
        modules.update(self._own_modules)
        self._module_count = len(modules)
        for name, stream in reversed(self._streams.items()):  # `stdout` wins where it is `__stdout__` too
            stream.lent = getattr(sys, name)  # the test may redirect it between two steps
        self._swap_variables()
        self._swap_folder()

    def leave(self) -> None:
        self._swap_folder()
        self._swap_variables()
        modules = sys.modules
        if len(modules) != self._module_count:
            for name in modules.keys() - self._outer_names:
                if self._is_own(name, inspect.getattr_static(modules[name], "__file__", None)):
                    self._packages.add(_top_level(name))
            self._names = self._list_own_names()
        self._own_modules = {name: modules.pop(name) for name in self._names if name in modules}
        modules.update(self._hidden_modules)
        self._outer_module_count = len(modules)

    def is_in_outside_code(self) -> bool:
        """Return whether the running thread is in one of the ``_TOOLS``, or is importing a library.

        What such code creates outlasts the run, so it needs the real system calls.
        """
        return is_outside_program(_TOOLS, self._is_own)

    def own_handlers(self, logger: logging.Logger) -> None:
        """Give the program its own list of a logger's handlers. Call this only while entered."""
        if logger not in self._loggers:
            self._loggers.append(logger)
            self.own_variable(logger, "handlers")
            logger.handlers = [one for one in logger.handlers if isinstance(one, logging.NullHandler)]

    def own_variable(self, owner: object, name: str) -> None:
        """Hide the program's assignments to an attribute from all others. Call this only while entered."""
        namespace = vars(owner)
        if not any(variable[0] is namespace and variable[1] == name for variable in self._variables):
            self._variables.append([namespace, name, namespace[name]])

    def list_imported_packages(self) -> set[str]:
        """Return the packages that define the values of the program's global variables."""
        return {name_package(value) for namespace in self._list_namespaces() for value in namespace.values()}

    def note_leftovers(self) -> None:
        """Remember the objects of the ended program for ``leftovers.py``. Do not call this while entered."""
        self.leftovers = note_leftovers(self.mark, self._list_namespaces())

    def stop_logging(self) -> None:
        """Remove the log handlers, since a killed process logs nothing. Do not call this while entered."""
        for variable in self._variables:
            if variable[1] == "handlers":
                self._handlers_to_close += variable[2]
                variable[2] = [logging.NullHandler()]

    def close(self) -> None:
        """Close the program's log files, and flush its output. Call this only while entered."""
        _forget_log_levels()
        for handler in self._handlers_to_close:
            handler.close()
        for stream in (sys.stdout, sys.stderr):
            if not getattr(stream, "closed", True):
                stream.flush()

    def _list_namespaces(self) -> list[dict[str, Any]]:
        return [vars(module) for module in self._own_modules.values() if type(module) is ModuleType]

    def _swap_folder(self) -> None:
        target = self._other_folder
        with contextlib.suppress(FileNotFoundError):  # a program may remove the folder that it is in
            self._other_folder = os.getcwd()
            if self._other_folder == target:
                return
        with contextlib.suppress(FileNotFoundError):
            os.chdir(target)

    def _is_own(self, name: str, file: object) -> bool:
        """Return whether a module belongs to this execution, so that the next one imports it again.

        That holds for the program's packages, and for a user's file that the test has not imported.
        """
        package = _top_level(name)
        if package in self._packages or package == "__main__":
            return True
        return package not in self._outer_names and isinstance(file, str) and is_user_file(file)

    def _list_own_names(self) -> list[str]:
        return [name for name in list(sys.modules) if name.partition(".")[0] in self._packages]

    def _swap_variables(self) -> None:
        for variable in self._variables:
            namespace, name, value = variable
            variable[2] = namespace[name]
            namespace[name] = value


@functools.lru_cache
def _list_modules(folder: Path, changed_at: int) -> tuple[str, ...]:
    return tuple(module.name for module in pkgutil.iter_modules([str(folder)]))


def _top_level(name: str) -> str:
    return name.partition(".")[0]


def _forget_log_levels() -> None:
    logging.root.setLevel(logging.root.level)  # each logger has cached its effective level
