"""Give async agents in processes the folders for their operations, and merge these into the run's history."""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING

from vicinal._results.record.run_files.history_file import HISTORY_FILE, write_history
from vicinal.errors import RunFailed
from vicinal.node._process.async_agents.history_log import read_history_logs, read_shared_clock

if TYPE_CHECKING:
    from pathlib import Path


@contextlib.contextmanager
def collect_history(
    stores: Mapping[str, Path], directory: Path, get_start: Callable[[], float]
) -> Iterator[dict[str, Path]]:
    """Yield each agent's folder. Afterwards, write the history to the run directory, also if the run fails.

    Args:
        stores: the agents' stores. The folders lie beside them, so ``amnesia`` does not erase them, and they
            are removed with the stores.
        get_start: returns the ``time.monotonic()`` at which the run began.
    """
    folders = {agent: store.with_name(f"{store.name}-history") for agent, store in stores.items()}
    for folder in folders.values():
        folder.mkdir(mode=0o700)
    try:
        yield folders
    finally:
        now = read_shared_clock()
        origin = now - (time.monotonic() - get_start())
        try:
            logs = [read_history_logs(agent, folder, origin, now) for agent, folder in folders.items()]
            write_history(directory, (operation for log in logs for operation in log))
        except OSError as error:
            raise RunFailed(f"{directory / HISTORY_FILE} cannot be written: {error}") from None
