"""The standard streams of a program.

A program may close ``sys.stdout`` or change its encoding, which would break the test's own output. So it gets
wrappers that pass its output on, and ignore such changes.
"""

from collections.abc import Iterator
from typing import Any, Self

STANDARD_STREAMS = ("stdin", "stdout", "stderr", "__stdin__", "__stdout__", "__stderr__")


class BorrowedStream:
    """Wraps a stream of the test, or its buffer. Closing or reconfiguring the wrapper does not affect that.

    Args:
        lent: the test's stream.
        descriptors: the descriptors that the program must not close. ``fileno`` adds this stream's.
    """

    def __init__(self, lent: Any, descriptors: set[int], program_mark: object) -> None:
        self.lent = lent
        self.program_mark = program_mark
        self._descriptors = descriptors
        self._has_own_encoding = False

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # programs check `isinstance` before they call `reconfigure`
        return type(self.lent)

    def __getattr__(self, name: str) -> Any:
        value = getattr(object.__getattribute__(self, "lent"), name)
        if name in ("buffer", "raw"):
            return BorrowedStream(value, self._descriptors, self.program_mark)
        return value

    def __iter__(self) -> Iterator[Any]:
        lines: Iterator[Any] = iter(self.lent)
        return lines

    def __next__(self) -> Any:
        return next(self.lent)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        """Do nothing."""

    def write(self, data: Any) -> Any:
        try:
            return self.lent.write(data)
        except UnicodeEncodeError:
            if not self._has_own_encoding:
                raise
            self.lent.write(data.encode("ascii", "backslashreplace").decode())
            return len(data)

    def fileno(self) -> int:
        descriptor: int = self.lent.fileno()
        self._descriptors.add(descriptor)
        return descriptor

    def detach(self) -> Any:
        return self.buffer

    def close(self) -> None:
        """Do nothing."""

    def reconfigure(self, **settings: object) -> None:
        """Change no setting. After a request for another encoding, escape what the stream cannot encode."""
        if settings.get("encoding") or settings.get("errors"):
            self._has_own_encoding = True
