"""Report an error of a lower layer as the user's mistake."""

from collections.abc import Iterator
from contextlib import contextmanager

from vicinal.errors import UserError


@contextmanager
def as_user_error(*kinds: type[Exception]) -> Iterator[None]:
    """Replace an exception of these kinds by a ``UserError`` with the same message."""
    try:
        yield
    except kinds as error:
        raise UserError(str(error)) from None


@contextmanager
def report_unwritable(path: object) -> Iterator[None]:
    """Replace an ``OSError`` by a ``UserError`` which says that ``path`` cannot be written."""
    try:
        yield
    except OSError as error:
        raise UserError(f"{path}: cannot be written: {error.strerror or error}") from None
