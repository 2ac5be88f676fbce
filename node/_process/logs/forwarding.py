"""Send each record of an agent's process to the caller, and to the handlers that the agent has added itself.

This replaces methods of ``Logger``. A handler on the root logger would miss loggers that do not propagate,
and would keep the agent's own call of ``basicConfig`` from having any effect.
"""

import json
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any

from vicinal.node._process.logs.files import SETTINGS_FILE, EntryWriter
from vicinal.node._process.logs.imported_settings import ImportedSettings
from vicinal.node._process.logs.records import encode_record, find_destination, list_ancestry


def forward_log(folder: str) -> ImportedSettings:
    """From now on, write the log of this process into the folder that an ``AgentLog`` reads."""
    settings = json.loads(Path(folder, SETTINGS_FILE).read_bytes())
    imported = ImportedSettings(set(settings["modules"]), settings["unpropagated"])
    imported.watch_imports()
    logging.root.setLevel(settings["levels"]["root"])
    forwarder = _Forwarder(EntryWriter(folder), imported, settings["levels"])
    _replace(logging.Logger, "getEffectiveLevel", lambda logger: min(forwarder.find_levels(logger)))
    _replace(logging.Logger, "callHandlers", forwarder.handle)
    if settings["has_root_handlers"]:
        # `logging.warning` calls this without arguments, which would have no effect in the caller.
        configure = logging.basicConfig
        _replace(logging, "basicConfig", lambda **options: configure(**options) if options else None)
    return imported


def _replace(owner: object, name: str, replacement: Callable[..., object]) -> None:
    """Replace a function of ``logging``, except for simulated programs."""
    real, own_logger = getattr(owner, name), logging.getLogger("vicinal")

    def call(*args: Any, **kwargs: Any) -> object:
        # `run_program` gives each program logging of its own, and this logger another parent.
        is_in_program = own_logger.parent is not logging.root
        return (real if is_in_program else replacement)(*args, **kwargs)

    setattr(owner, name, call)


class _Forwarder:
    """Knows which records the caller gets, and which the agent's own handlers."""

    def __init__(self, writer: EntryWriter, imported: ImportedSettings, levels: dict[str, int]) -> None:
        self._writer = writer
        self._imported = imported
        self._callers_levels = levels

    def find_levels(self, logger: logging.Logger) -> tuple[int, int]:
        """Return the lowest level for the caller, and that for the agent's own handlers."""
        name = "" if logger is logging.root else logger.name
        while name:
            own = getattr(logging.root.manager.loggerDict.get(name), "level", logging.NOTSET)
            if level := own or self._callers_levels.get(name):
                return level, level
            name = name.rpartition(".")[0]
        # In the caller, the agent's `basicConfig` would not have changed the level.
        is_configured = self._list_own_handlers(logging.root)
        return self._callers_levels["root"] if is_configured else logging.root.level, logging.root.level

    def _list_own_handlers(self, logger: logging.Logger) -> list[logging.Handler]:
        return [x for x in logger.handlers if x not in self._imported.handlers.get(logger, ())]

    def handle(self, logger: logging.Logger, record: logging.LogRecord) -> None:
        """Do the job of ``Logger.callHandlers``."""
        if self._imported.is_importing():
            return  # the caller's import has logged this
        callers_level, own_level = self.find_levels(logger)
        fields = encode_record(record) if record.levelno >= callers_level else None
        ancestry = list_ancestry(logger)
        handlers = [handler for x in ancestry for handler in self._list_own_handlers(x)]
        written = self._call_handlers(logger, record, handlers) if record.levelno >= own_level else []
        if fields is None:
            return
        entry = {
            "time": record.created,
            "logger": logger.name,
            "fields": fields,
            "last_logger": None if ancestry[-1] is logging.root else ancestry[-1].name,
            "written": written if handlers else None,
        }
        try:
            self._writer.write(entry)
        except OSError, ValueError:  # the second is for an integer with too many digits
            logging.Handler().handleError(record)

    def _call_handlers(
        self, logger: logging.Logger, record: logging.LogRecord, handlers: list[logging.Handler]
    ) -> list[str | None]:
        """Return the destinations of the handlers that have taken the record."""
        if not handlers or not (passed := self._imported.filters[logger].filter(record)):
            return []
        record = passed if isinstance(passed, logging.LogRecord) else record
        return [find_destination(x) for x in handlers if record.levelno >= x.level and x.handle(record)]
