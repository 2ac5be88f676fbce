"""Handle write errors on a command's standard output and standard error.

Standard output carries the result, so a failed write is reported as a one-line error. Standard error carries
only progress and diagnostics, so the command continues if writing to it fails.
"""

import contextlib
import io
import json
import os
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from typing import TextIO, cast

from vicinal._base.system.terminal import StreamWrapper

# Standard output, while it is reserved for the command's result.
_reserved_output: ContextVar[TextIO | None] = ContextVar("reserved_output", default=None)


# The two exceptions below must not derive from OSError: the rich library exits on that error, and argparse
# silently ignores it.
class StdoutWriteError(Exception):
    """Standard output cannot be written. The message gives the cause."""


class StdoutPipeClosed(Exception):
    """The reader of standard output has closed the pipe."""


@contextlib.contextmanager
def guard_standard_streams() -> Iterator[None]:
    """Replace ``sys.stdout`` and ``sys.stderr`` with wrappers that handle write errors, until the context
    exits.

    A failed write to standard output raises ``StdoutWriteError``, or ``StdoutPipeClosed`` for a closed pipe.
    A failed write to standard error is ignored.
    """
    output, errors = cast("TextIO | None", sys.stdout), cast("TextIO | None", sys.stderr)
    with contextlib.ExitStack() as stack:
        if errors is None:
            errors = stack.enter_context(open(os.devnull, "w", encoding="utf-8"))
        stack.callback(setattr, sys, "stderr", sys.stderr)
        sys.stderr = cast("TextIO", _LossyStream(errors))
        if output is not None:
            stack.callback(setattr, sys, "stdout", sys.stdout)
            sys.stdout = cast("TextIO", _RaisingStream(output))
        yield


@contextlib.contextmanager
def reserve_stdout(*, until_exit: bool) -> Iterator[None]:
    """Keep standard output for ``write_result``, and send all other prints to standard error.

    This covers child processes and compiled code too. With ``until_exit``, it also covers exit handlers.
    """
    with contextlib.ExitStack() as stack:
        output, others = sys.stdout, sys.stderr
        stack.callback(setattr, sys, "stdout", output)
        if _find_descriptor(output) == 1 and (errors := _find_descriptor(sys.stderr)) is not None:
            copy = stack.enter_context(open(os.dup(1), "w", encoding=output.encoding, errors=output.errors))
            output = cast("TextIO", _RaisingStream(copy))
            if not until_exit:
                stack.callback(os.dup2, copy.fileno(), 1)
            os.dup2(errors, 1)
            # A module that wraps this stream's buffer also closes it, which standard error must survive.
            own = open(1, "w", 1, others.encoding, others.errors, closefd=False)  # noqa: SIM115
            others = cast("TextIO", _LossyStream(own))
        sys.stdout = others
        stack.callback(_reserved_output.reset, _reserved_output.set(output))
        try:
            yield
        finally:
            output.flush()


def write_result(text: str) -> None:
    """Write to standard output, even while it is reserved."""
    (_reserved_output.get() or sys.stdout).write(text)


def write_json(data: object, *, indent: int | None = None) -> None:
    """Write a command's result as JSON. Raise ``ValueError`` if a number in it is not finite."""
    write_result(json.dumps(data, allow_nan=False, indent=indent) + "\n")


def _find_descriptor(stream: TextIO) -> int | None:
    try:
        return stream.fileno()
    except OSError, ValueError:  # a program has replaced the stream
        return None


def flush_stdout() -> None:
    """Flush standard output now, since a failure at interpreter exit could only print a traceback.

    Raises:
        StdoutWriteError, StdoutPipeClosed: if it cannot be written.
    """
    if cast("TextIO | None", sys.stdout) is None:
        raise StdoutWriteError("it is closed")
    (_reserved_output.get() or sys.stdout).flush()


def _redirect_to_null(stream: TextIO) -> None:
    """Redirect a stream to the null device, so that flushing it at exit cannot fail again."""
    # fileno() raises ValueError if the stream has no file descriptor, which happens in tests.
    with contextlib.suppress(OSError, ValueError):
        null_descriptor = os.open(os.devnull, os.O_WRONLY)
        try:
            os.dup2(null_descriptor, stream.fileno())
        finally:
            os.close(null_descriptor)


class _LossyStream(StreamWrapper):
    """A text stream wrapper that discards output after a write error, and delegates all other operations."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream)
        if isinstance(stream, io.TextIOWrapper):  # escape what its encoding lacks
            stream.reconfigure(errors="backslashreplace")

    def write(self, text: str) -> int:
        try:
            return self._stream.write(text)
        except OSError as error:
            self._on_write_error(error)
            return len(text)

    def flush(self) -> None:
        try:
            self._stream.flush()
        except OSError as error:
            self._on_write_error(error)

    def _on_write_error(self, error: OSError) -> None:
        """Discard buffered and future output after a write error."""
        _redirect_to_null(self._stream)


class _RaisingStream(_LossyStream):
    """A stream that raises ``StdoutPipeClosed`` or ``StdoutWriteError`` on a write error."""

    def _on_write_error(self, error: OSError) -> None:
        super()._on_write_error(error)
        if isinstance(error, BrokenPipeError):
            raise StdoutPipeClosed from error
        raise StdoutWriteError(error.strerror or str(error)) from error
