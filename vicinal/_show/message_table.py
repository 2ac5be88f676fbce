"""The messages of a trace as a table, and the warning that a saved page holds them."""

import logging
from types import ModuleType
from typing import TYPE_CHECKING, Any

from vicinal._base.spelling import spell_option
from vicinal._caller.request.notices import log_notice
from vicinal._results.record.journal.run_trace import RunTrace
from vicinal._show.frame_columns import build_frame
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path


def read_messages(directory: Path) -> dict[str, list[Any]]:
    """Return the columns of a run's messages, even if it has failed. Raise ``UserError`` without a trace."""
    from vicinal._results.record.run_files.stored_code import load_for_display

    loaded = load_for_display(directory)
    if not loaded.spec.record.trace:
        raise UserError(f"{directory}: no messages were recorded; run with {spell_option('trace', True)}")
    return list_messages(RunTrace.read(directory, loaded))


def list_messages(trace: RunTrace) -> dict[str, list[Any]]:
    """Return the columns of the messages, and give a notice of what they lack."""
    columns = trace.list_messages()
    for notice in trace.list_notices():
        log_notice(notice)
    return columns


def build_message_frame(library: ModuleType, columns: dict[str, list[Any]]) -> Any:
    """Return the messages as a frame. In pandas, ``arrived`` holds floats even if nothing has arrived."""
    frame = build_frame(library, columns)
    return (
        frame.astype({"arrived": float}) if library.__name__ == "pandas" and "arrived" in columns else frame
    )


def announce_saved_messages(page: Path) -> None:
    """Say that a saved page reveals what the agents sent."""
    logging.getLogger("vicinal").warning(
        "%s holds the agents' messages and states, which may be private", page
    )
