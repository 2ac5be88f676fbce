"""Set aside the logging that a module configures on import, if the caller has imported that module too.

The caller has the same handlers and filters, and may have changed them since, so only its own count.
"""

import contextlib
import logging
import threading
from collections import defaultdict
from collections.abc import Container, Iterator
from importlib.machinery import SourceFileLoader
from types import ModuleType
from typing import Any, NamedTuple

from vicinal.node._process.logs.records import list_loggers


class _LoggerState(NamedTuple):
    level: int = logging.NOTSET
    propagate: bool = True
    disabled: bool = False
    handlers: tuple[logging.Handler, ...] = ()
    filters: tuple[Any, ...] = ()


class ImportedSettings:
    """What the imports of this process have configured.

    Args:
        modules: the names of the caller's modules.
        unpropagated: the names of the caller's loggers that do not propagate.
    Attributes:
        handlers: those that imports have added to each logger. They stay in its list, where code may look.
        filters: those that imports have added to each logger. They are no longer in its list.
    """

    def __init__(self, modules: Container[str], unpropagated: Container[str]) -> None:
        self.handlers = defaultdict[logging.Logger, list[logging.Handler]](list)
        self.filters = defaultdict[logging.Logger, logging.Filterer](logging.Filterer)
        self._modules = modules
        self._unpropagated = unpropagated
        self._importing_threads: set[int] = set()

    def is_importing(self) -> bool:
        """Return whether the current thread is running one of the caller's modules."""
        return threading.get_ident() in self._importing_threads

    @contextlib.contextmanager
    def repeat_import(self) -> Iterator[None]:
        """Set aside what the ``with`` block configures, since the caller has run the same code."""
        before = {logger: _read_state(logger) for logger in list_loggers()}
        disabled_level = logging.root.manager.disable
        self._importing_threads.add(threading.get_ident())
        try:
            yield
        finally:
            self._importing_threads.discard(threading.get_ident())
            self._set_aside(before)
            logging.disable(disabled_level)

    def watch_imports(self) -> None:
        """Set aside what has been configured so far, and what further imports configure."""
        self._set_aside({})
        execute, open_file = SourceFileLoader.exec_module, logging.FileHandler._open

        def execute_module(loader: SourceFileLoader, module: ModuleType) -> None:
            if loader.name not in self._modules or self.is_importing():
                return execute(loader, module)
            with self.repeat_import():
                return execute(loader, module)

        def open_without_emptying(handler: logging.FileHandler) -> Any:
            if self.is_importing():
                handler.mode = handler.mode.replace("w", "a").replace("x", "a")
            return open_file(handler)

        SourceFileLoader.exec_module = execute_module  # type: ignore[method-assign,assignment]
        logging.FileHandler._open = open_without_emptying  # type: ignore[method-assign,assignment]

    def _set_aside(self, before: dict[logging.Logger, _LoggerState]) -> None:
        for logger in list_loggers():
            state = before.get(logger, _LoggerState())
            if state == _read_state(logger):
                continue
            handlers = [x for x in logger.handlers if x not in state.handlers]
            self.handlers[logger] += handlers
            logger.handlers[:] = [*state.handlers, *handlers]
            self.filters[logger].filters += [x for x in logger.filters if x not in state.filters]
            logger.filters[:] = state.filters
            logger.disabled = state.disabled
            logger.setLevel(state.level)
            if logger.propagate != state.propagate:
                logger.propagate = logger.name not in self._unpropagated


def _read_state(logger: logging.Logger) -> _LoggerState:
    return _LoggerState(
        logger.level, logger.propagate, logger.disabled, (*logger.handlers,), (*logger.filters,)
    )
