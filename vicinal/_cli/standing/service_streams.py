"""Standard streams for commands that run for months: they lose lines while a disk is full, and then go on."""

import contextlib
import io
import os
import sys
from collections.abc import Iterator
from typing import TextIO, cast, override

from vicinal._cli.standard_streams import StdoutPipeClosed


@contextlib.contextmanager
def retry_standard_streams() -> Iterator[None]:
    """Make standard output and standard error try again with each line, and report the lines that they lose.

    Other commands give up a stream after its first error. A closed pipe on standard output still raises
    ``StdoutPipeClosed``.
    """
    with contextlib.ExitStack() as stack:
        for name, redirect in (("error", contextlib.redirect_stderr), ("output", contextlib.redirect_stdout)):
            stream = sys.stderr if name == "error" else sys.stdout
            try:
                descriptor = stream.fileno()
            except io.UnsupportedOperation:  # a stream in memory cannot fail
                continue
            if not stream.isatty():
                stream.flush()
                stack.enter_context(
                    redirect(cast("TextIO", _RetryingStream(name, descriptor, stream.encoding)))
                )
        yield


class _RetryingStream(io.TextIOBase):
    """An unbuffered text stream that drops what it cannot write. A buffer would later repeat part of it."""

    def __init__(self, name: str, descriptor: int, encoding: str) -> None:
        self._name = name
        self._descriptor = descriptor
        self._encoding = encoding
        self._failure: str | None = None
        self._lost_lines = 0
        self._inside_line = False

    @override
    def fileno(self) -> int:
        return self._descriptor

    @override
    def write(self, text: str) -> int:
        # End a line that was cut off, so that it does not spoil the next one.
        prefix = "\n" if self._failure is not None and self._inside_line else ""
        data = (prefix + text).encode(self._encoding, "backslashreplace")
        try:
            while data:
                count = os.write(self._descriptor, data)
                self._inside_line, data = not data[:count].endswith(b"\n"), data[count:]
        except OSError as error:
            if isinstance(error, BrokenPipeError) and self._name == "output":
                raise StdoutPipeClosed from error
            self._lost_lines += text.count("\n")
            is_new, self._failure = self._failure is None, error.strerror or str(error)
            if is_new and self._name == "output":
                sys.stderr.write(f"standard output: {self._failure}; trying again with each line\n")
        else:
            if self._failure is not None and text:
                note = (
                    f"standard {self._name} works again; lines lost: {self._lost_lines:,} ({self._failure})"
                )
                self._failure, self._lost_lines = None, 0
                sys.stderr.write(f"{note}\n")
        return len(text)
