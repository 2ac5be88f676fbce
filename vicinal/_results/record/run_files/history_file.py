"""The file in which a run in processes keeps the operations of its async agents."""

from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._results.record.run_files.files import write_file_atomically
from vicinal.broker import codec
from vicinal.errors import UserError
from vicinal.node._async.history import CompleteHistory, Operation
from vicinal.node._process.async_agents.history_log import tag_sequences, untag_sequences

if TYPE_CHECKING:
    from vicinal._results.judge.run_statistics import RunReports
    from vicinal.topologies._loading.loaded_scenario import LoadedScenario

HISTORY_FILE = "history.msgpack"
_FORMAT = 1


def write_history(directory: Path, operations: Iterable[Operation]) -> None:
    """Write the operations in the order of their calls."""
    ordered = sorted(operations, key=lambda operation: operation.called)
    rows = [tag_sequences(vars(operation)) for operation in ordered]
    data = codec.pack({"format": _FORMAT, "operations": rows}, typed_arrays=True)
    write_file_atomically(directory / HISTORY_FILE, data)


def read_history_if_kept(loaded: LoadedScenario, run_reports: RunReports) -> CompleteHistory | None:
    """Return the history of a run of async agents, or None. Simulations and containers write no file."""
    if run_reports.mode != "processes" or run_reports.run_dir is None:
        return None
    directory, is_kept = Path(run_reports.run_dir), loaded.contract().get("history")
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
        if content["format"] != _FORMAT:
            raise UserError(f"{path}: format {content['format']!r:.20}; this version reads format {_FORMAT}")
        return CompleteHistory(Operation(**untag_sequences(row)) for row in content["operations"])
    except codec.Malformed, KeyError, TypeError, ValueError:
        raise UserError(f"{path}: truncated, or not a history; {expected}") from None
