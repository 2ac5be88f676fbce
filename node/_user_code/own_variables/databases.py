"""Copy a database of ``sqlite3`` that is in memory. Only programs that have one import this."""

import sqlite3
from typing import Any


class Connection(sqlite3.Connection):
    """An agent's copy of a database. The agent cannot know that it would have to close it."""

    def __del__(self) -> None:
        self.close()


def reduce_database(value: Any) -> Any:
    """Return a recipe as ``__reduce__`` does, or ``NotImplemented`` for a file or for any other object."""
    if type(value) not in (sqlite3.Connection, Connection):
        return NotImplemented
    _, _, file = sqlite3.Cursor(value).execute("pragma database_list").fetchone()
    if file:
        return NotImplemented
    (pages,) = sqlite3.Cursor(value).execute("pragma page_count").fetchone()
    return _open_database, (value.serialize() if pages else b"", value.isolation_level, value.row_factory)


def _open_database(contents: bytes, isolation_level: Any, row_factory: Any) -> Connection:
    connection = Connection(":memory:", isolation_level=isolation_level, check_same_thread=False)
    if contents:
        connection.deserialize(contents)
    connection.row_factory = row_factory
    return connection
