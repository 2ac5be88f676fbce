"""The file in which a run in processes keeps the operations of its async agents.

A run with a ``linearizable`` condition or ``mechanism.history`` writes it, also after a failure. It is a
MessagePack map with ``format`` and ``operations``, each with the fields of ``Operation``. An array is a
tuple, unless it begins with a tag such as ``"vicinal:list"``, or with ``"vicinal:object"`` and a type's name.
"""

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vicinal._results.record.run_files.files import write_file_atomically
from vicinal.broker import codec
from vicinal.errors import UserError
from vicinal.node._async.history import CompleteHistory, Operation
from vicinal.node._user_code.classes import OBJECT_TAG
from vicinal.node._values.decoder import decode
from vicinal.node._values.encoder import encode
from vicinal.node._values.instances import rebuild_if_known

if TYPE_CHECKING:
    from vicinal._results.judge.run_statistics import RunReports
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

HISTORY_FILE = "history.msgpack"
_FORMAT = 4  # format 3 has no channels, and format 2 also fewer types of values. Both are read alike
_CONTAINERS_OF_FORMAT_1: dict[str, Callable[[Any], Any]] = {"list": list, "tuple": tuple, "dict": dict}


def write_history(directory: Path, operations: Iterable[Operation]) -> None:
    """Write the operations in the order of their calls."""
    ordered = sorted(operations, key=lambda operation: operation.called)
    rows = [encode(vars(operation), "store") for operation in ordered]
    data = codec.pack({"format": _FORMAT, "operations": rows}, typed_arrays=True)
    write_file_atomically(directory / HISTORY_FILE, data)


def read_history_if_kept(loaded: LoadedScenario, run_reports: RunReports) -> CompleteHistory | None:
    """Return the history of a run of async agents, or None. Simulations and containers write no file."""
    if run_reports.mode != "processes" or run_reports.run_dir is None:
        return None
    directory, is_kept = Path(run_reports.run_dir), loaded.rules.get("history")
    if is_kept is None:  # the run has decided by its conditions, and earlier versions kept none
        is_kept = (directory / HISTORY_FILE).exists()
    return read_history(directory) if is_kept else None


def read_history(directory: Path) -> CompleteHistory:
    """Return the operations of a run, or raise ``UserError`` if its file is missing or damaged."""
    path = directory / HISTORY_FILE
    expected = "expected the history of a run of async agents"
    try:
        data = path.read_bytes()
    except OSError as error:
        raise UserError(f"{path}: {error.strerror}; {expected}") from None
    try:
        content = codec.unpack(data, len(data), typed_arrays=True)
        if content["format"] not in range(1, _FORMAT + 1):
            raise UserError(f"{path}: format {content['format']!r:.20}; this version reads format {_FORMAT}")
        read_row = _read_format_1 if content["format"] == 1 else _unpack
        return CompleteHistory(Operation(**read_row(row)) for row in content["operations"])
    except codec.Malformed, KeyError, TypeError, ValueError:
        raise UserError(f"{path}: truncated, or not a history; {expected}") from None


def _unpack(packed: object) -> Any:
    return decode(packed, rebuild_if_known)


def _read_format_1(value: object) -> Any:
    """Return a value of format 1, in which each tuple begins with the name of its container."""
    if isinstance(value, tuple):
        tag, *items = value
        return (
            _unpack(value) if tag == OBJECT_TAG else _CONTAINERS_OF_FORMAT_1[tag](map(_read_format_1, items))
        )
    if isinstance(value, dict):
        return {key: _read_format_1(item) for key, item in value.items()}
    return value
