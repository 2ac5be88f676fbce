"""Copy an in-memory database of ``sqlite3``, which cannot be pickled. This is imported only if needed."""

import sqlite3
from typing import Any


class Connection(sqlite3.Connection):
    """An agent's copy of a database. It closes itself, because the user's code does not know of the copy."""

    def __del__(self) -> None:
        self.close()


def reduce_database(value: Any) -> Any:
    """Return a result for ``__reduce__``, or ``NotImplemented`` unless this is an in-memory database."""
    if type(value) not in (sqlite3.Connection, Connection):
        return NotImplemented
    _, _, file = sqlite3.Cursor(value).execute("pragma database_list").fetchone()
    if file:
        return NotImplemented
    (pages,) = sqlite3.Cursor(value).execute("pragma page_count").fetchone()
    contents = value.serialize() if pages else b""
    # The contents of a copy lack what is not yet committed. This makes its pickle differ all the same.
    is_pending = type(value) is Connection and value.in_transaction and value.total_changes > 0
    return _open_database, (contents, value.isolation_level, value.row_factory, is_pending)


def _open_database(contents: bytes, isolation_level: Any, row_factory: Any, _is_pending: bool) -> Connection:
    connection = Connection(":memory:", isolation_level=isolation_level, check_same_thread=False)
    if contents:
        connection.deserialize(contents)
    connection.row_factory = row_factory
    return connection
