"""Keep the repetition of a single run from doing again what its caller can see."""

import contextlib
import io
import logging
import sys
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from vicinal.node._user_code.own_variables.generators import restore_global_generators
from vicinal.node._user_code.own_variables.uses import list_uses
from vicinal.node._user_code.shared_state.contents import list_parts

if TYPE_CHECKING:
    from vicinal.node._user_code.own_variables.variables import Variables

_FILE_NAMES = frozenset(
    {"open", "write_text", "write_bytes", "touch", "unlink", "mkdir", "makedirs"}
    | {"save", "savez", "savetxt", "savefig", "to_csv", "to_json", "to_parquet", "to_pickle"}
    | {"shutil", "sqlite3", "execute", "subprocess", "tempfile"}
)

_lock = threading.RLock()  # two threads would restore each other's replacements


class Unrepeatable(Exception):
    """A repetition has called a mock that would run code, or use up one of its answers."""


def may_write_files(variables: Variables) -> bool:
    """Return whether some code holds a stream, or mentions a usual way to write a file."""
    parts = (x for place in variables.places.values() for x in list_parts(place.read(), lambda _: False))
    names = (use.name for function in variables.code.functions for use in list_uses(function.__code__))
    return not _FILE_NAMES.isdisjoint(names) or any(isinstance(x, io.IOBase) for x in parts)


@contextlib.contextmanager
def hide_side_effects() -> Iterator[None]:
    """Drop what the ``with`` block prints, logs and tells to mocks, and undo its draws from ``random``."""
    with _lock, contextlib.ExitStack() as stack:
        stack.enter_context(contextlib.redirect_stdout(io.StringIO()))
        stack.enter_context(contextlib.redirect_stderr(io.StringIO()))
        stack.enter_context(restore_global_generators())
        stack.callback(logging.disable, logging.root.manager.disable)
        logging.disable()
        if "unittest.mock" in sys.modules:  # otherwise there are no mocks
            stack.enter_context(_keep_mocks_from_recording(sys.modules["unittest.mock"]))
        yield


@contextlib.contextmanager
def _keep_mocks_from_recording(library: Any) -> Iterator[None]:
    thread, real = threading.get_ident(), library.Mock.__call__

    def call(mock: Any, /, *arguments: object, **keywords: object) -> object:
        if threading.get_ident() != thread:
            return real(mock, *arguments, **keywords)
        # A mock that wraps an object has no answer of its own.
        if mock.side_effect is not None or mock.return_value is library.DEFAULT:
            raise Unrepeatable
        is_async = hasattr(type(mock), "assert_awaited")  # with `autospec`, such a mock is no `AsyncMock`
        return _answer_later(mock) if is_async else mock.return_value

    with library.patch.object(library.Mock, "__call__", call):
        yield


async def _answer_later(mock: Any) -> object:
    return mock.return_value
