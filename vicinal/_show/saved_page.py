"""Save the page of a stored run, for ``Result.save_page`` and ``vicinal page --save``."""

import logging
from pathlib import Path
from typing import TYPE_CHECKING

from vicinal._base.spelling import spell_option
from vicinal._results.record.journal.trace_file import TRACE_FILE
from vicinal._show.data_frame import require_run_directory
from vicinal._show.message_table import announce_saved_messages
from vicinal._show.page.html_export import save_page

if TYPE_CHECKING:
    from vicinal._results.judge.result import Result


def save_result_page(result: Result, file: str | Path) -> None:
    """Implement ``Result.save_page``."""
    save_run_page(require_run_directory(result), Path(file))


def save_run_page(run_dir: Path, file: Path) -> None:
    """Save the page, and say whether it holds the agents' messages."""
    save_page(run_dir, file)
    if (run_dir / TRACE_FILE).exists():
        announce_saved_messages(file)
    else:
        logging.getLogger("vicinal").warning(
            "%s shows no messages, because the run has no trace; run with %s",
            file,
            spell_option("trace", True),
        )
