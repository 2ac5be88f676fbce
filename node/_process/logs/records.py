"""A record of ``logging`` as JSON data. Its message stays apart from its arguments, as filters expect."""

import contextlib
import logging
import numbers
import os
import sys
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Any

_SCALARS = (type(None), bool, int, float, str)
_COLLECTIONS: dict[str, Any] = {"list": list, "tuple": tuple, "set": set}


class _Text(str):
    """Stands for an object that does not travel, and is formatted as that would be."""

    __slots__ = ("number", "shown")

    number: float
    shown: str

    def __repr__(self) -> str:
        return self.shown

    def __float__(self) -> float:
        return float(self.number)

    def __int__(self) -> int:
        return int(self.number)


class _IntegerText(_Text):
    __slots__ = ()
    __index__ = _Text.__int__


class _RemoteTraceback(Exception):
    """Shows the agent's traceback to a formatter that ignores ``exc_text``, as those for JSON do."""


def encode_record(record: logging.LogRecord) -> dict[str, Any]:
    """Return the attributes of a record, whatever it holds."""
    fields = dict(vars(record))
    try:
        record.getMessage()
    except Exception as error:  # pytest's handlers would raise this. The arguments may be secret.
        text = f"{_show(str, record.msg)} (its arguments do not fit: {type(error).__name__})"
        fields.update(msg=text, args=())
    fields["exc_info"] = None
    if record.exc_info and (raised := record.exc_info[1]) is not None:
        fields["exc_info"] = (type(raised).__module__, type(raised).__name__, _show(str, raised))
        fields["exc_text"] = record.exc_text or logging.Formatter().formatException(record.exc_info)
    encoded = {str(name): _encode_field(value) for name, value in fields.items() if name != "args"}
    if type(arguments := fields["args"]) is tuple:  # one that does not travel must not affect the others
        encoded["args"] = ["tuple", *map(_encode_field, arguments)]
    elif isinstance(arguments, Mapping):
        encoded["args"] = ["dict", *(["tuple", *map(_encode_field, pair)] for pair in arguments.items())]
    return encoded


def decode_record(fields: dict[str, Any]) -> logging.LogRecord:
    """Return the record of ``encode_record``. Its traceback is text."""
    record = logging.makeLogRecord({name: _decode(value) for name, value in fields.items()})
    if fields["exc_info"]:
        error = _rebuild_exception(*_decode(fields["exc_info"]))
        error.__cause__ = _RemoteTraceback(f"\n{record.exc_text}")
        record.exc_info = (type(error), error, None)
    return record


def _rebuild_exception(module: str, name: str, text: str) -> BaseException:
    """Return an exception of this class, or of a namesake if this process cannot make one from a text."""
    with contextlib.suppress(Exception):
        error = getattr(sys.modules[module], name)(text)
        if isinstance(error, BaseException):
            return error
    namesake: type[Exception] = type(name, (Exception,), {"__module__": module})
    return namesake(text)


def _encode_field(value: object) -> object:
    try:
        return _encode(value)
    except Exception:  # it holds itself, or another thread is changing it
        return ["text", _show(str, value), _show(repr, value), None]


def _encode(value: Any) -> object:
    kind = type(value)
    if kind in _SCALARS:
        return value
    if kind in _COLLECTIONS.values():
        return [kind.__name__, *map(_encode, value)]
    if kind is dict:
        return ["dict", *map(_encode, value.items())]
    if kind is bytes:
        return ["bytes", value.hex()]
    number: float | None = None
    if isinstance(value, numbers.Real | Decimal):
        number = int(value) if isinstance(value, numbers.Integral) else float(value)
    elif hasattr(kind, "__float__"):  # such as a tensor, which may have several entries
        with contextlib.suppress(Exception):
            number = float(value)
    return ["text", _show(str, value), _show(repr, value), number]


def _show(convert: Callable[[object], str], value: object) -> str:
    try:
        return convert(value)
    except Exception as error:  # the user's own method may raise anything
        return f"<{type(value).__name__} that raises {type(error).__name__}>"


def _decode(data: Any) -> Any:
    match data:
        case ["text", text, shown, number]:
            stand_in = _IntegerText(text) if type(number) is int else _Text(text)
            stand_in.shown, stand_in.number = shown, number
            return stand_in
        case ["bytes", digits]:
            return bytes.fromhex(digits)
        case ["dict", *items]:
            return dict(map(_decode, items))
        case [kind, *items]:
            return _COLLECTIONS[kind](map(_decode, items))
    return data


def find_destination(handler: logging.Handler) -> str | None:
    """Return a name for the file or terminal of a handler, which is the same in each process, or None."""
    with contextlib.suppress(AttributeError, OSError, TypeError, ValueError):
        status = os.stat(getattr(handler, "baseFilename", None) or handler.stream.fileno())  # type: ignore[attr-defined]
        return f"{status.st_dev} {status.st_ino}"
    return None


def list_ancestry(logger: logging.Logger) -> list[logging.Logger]:
    """Return the loggers whose handlers get the records of this one."""
    return [logger, *(list_ancestry(logger.parent) if logger.propagate and logger.parent else ())]


def list_loggers() -> list[logging.Logger]:
    """Return all loggers of this process."""
    named = list(logging.root.manager.loggerDict.values())
    return [logging.root, *(x for x in named if isinstance(x, logging.Logger))]
