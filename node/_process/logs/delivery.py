"""Hand the records of the agents' processes to the loggers of the caller."""

import asyncio
import contextlib
import io
import itertools
import json
import logging
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from vicinal._base.notice import Notice
from vicinal.node._process.logs.files import SETTINGS_FILE, EntryReader
from vicinal.node._process.logs.records import decode_record, find_destination, list_ancestry, list_loggers

# Seconds after which a record reaches the caller's handlers. Arbitrary.
_POLL_SECONDS = 0.05
# The caller's other tasks get a turn after this many records, which take a few milliseconds.
_RECORDS_PER_TURN = 100


class AgentLog:
    """The log of the processes that call ``forward_log`` with this ``folder``.

    Args:
        warn: gets a notice that fails the run if a handler fails a test, as by ``assert``.
    """

    def __init__(self, folder: str, warn: Callable[[str], None]) -> None:
        self.folder = folder
        self._reader = EntryReader(folder)
        self._warn = warn
        self._has_failed = False
        self._unhandled: Iterator[dict[str, Any]] = iter(())

    @classmethod
    def open(cls, folder: Path | str | None, warn: Callable[[str], None]) -> AgentLog | None:
        """Describe this process's logging in a temporary folder. Return None if nothing is configured."""
        loggers = list_loggers()
        if folder is None or not (logging.root.manager.disable or any(map(_is_configured, loggers))):
            return None
        settings = {
            "levels": {x.name: x.level for x in loggers if x.level or x is logging.root},
            "unpropagated": [x.name for x in loggers if not x.propagate],
            "has_root_handlers": bool(logging.root.handlers),
            "modules": list(sys.modules),
        }
        with io.FileIO(Path(folder, SETTINGS_FILE), "w") as file:  # a test may have patched `open`
            file.write(json.dumps(settings).encode())
        return cls(str(folder), warn)

    async def follow(self) -> None:
        """Deliver the records as they come, until this is cancelled."""
        while True:
            await asyncio.sleep(_POLL_SECONDS)
            self._unhandled = self._reader.read_new()
            for count, entry in enumerate(self._unhandled, 1):
                self._deliver(entry)
                if count % _RECORDS_PER_TURN == 0:
                    await asyncio.sleep(0)

    def deliver_all(self) -> None:
        """Deliver all records that have been written so far."""
        for entry in itertools.chain(self._unhandled, self._reader.read_new()):
            self._deliver(entry)

    def _deliver(self, entry: dict[str, Any]) -> None:
        logger, record = logging.getLogger(entry["logger"]), decode_record(entry["fields"])
        if record.levelno <= logging.root.manager.disable:
            return
        try:
            with _skip_handlers(_list_needless_handlers(logger, entry)):
                logger.handle(record)
        except KeyboardInterrupt:
            raise
        except BaseException as error:  # `pytest.fail` raises no `Exception`
            if isinstance(error, Exception) and not isinstance(error, AssertionError):
                _print_error(logger)
            elif not self._has_failed:
                self._has_failed = True
                self._warn(Notice(None, f"a handler of the logger {logger.name} raised {error!r}", "fault"))


def _is_configured(logger: logging.Logger) -> bool:
    has_handlers = any(type(handler) is not logging.NullHandler for handler in logger.handlers)
    has_level = logger.level != (logging.WARNING if logger is logging.root else logging.NOTSET)
    return has_handlers or has_level or bool(logger.filters) or logger.disabled


def _list_needless_handlers(logger: logging.Logger, entry: dict[str, Any]) -> list[logging.Handler]:
    """Return the handlers that would repeat a line of the agent's own, or from which it keeps its records."""
    needless: list[logging.Handler] = []
    ancestry = list_ancestry(logger)
    if (written := entry["written"]) is not None:
        destinations = set(written) - {None}
        needless += filter(None, [logging.lastResort])
        needless += (x for each in ancestry for x in each.handlers if find_destination(x) in destinations)
    if (last := entry["last_logger"]) is not None:
        reached = [x for x in ancestry if f"{x.name}.".startswith(f"{last}.")]
        wanted = [x for each in reached for x in each.handlers]
        needless += (x for each in ancestry for x in each.handlers if x not in wanted)
    return needless


@contextlib.contextmanager
def _skip_handlers(handlers: list[logging.Handler]) -> Iterator[None]:
    """Keep these handlers from taking a record of this thread in the ``with`` block."""
    thread = threading.get_ident()

    def is_of_other_thread(record: logging.LogRecord) -> bool:
        return threading.get_ident() != thread

    for handler in handlers:
        handler.addFilter(is_of_other_thread)
    try:
        yield
    finally:
        for handler in handlers:
            handler.removeFilter(is_of_other_thread)


def _print_error(logger: logging.Logger) -> None:
    """Report the current exception as ``logging`` does, but without a record that a filter should mask."""
    logging.Handler().handleError(logging.makeLogRecord({"msg": f"a record of the logger {logger.name}"}))
