"""Let the user cut links between agents during a run. ``vicinal cut`` lists the links in ``cuts.json``
in the run directory, and the runner polls that file.
"""

import json
from collections.abc import Callable
from typing import TYPE_CHECKING

from vicinal._base.system.atomic_files import replace_atomically
from vicinal.errors import UserError

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._results.record.journal.events import RunEventLog

CUTS_FILE_NAME = "cuts.json"

Links = list[tuple[str, str]]


def read_cut_links(directory: Path) -> Links:
    """Return the cut links in the run directory's ``cuts.json`` as ordered pairs of agent ids. Return []
    if the file does not exist.

    Raises:
        UserError: if the file is unreadable or malformed.
    """
    path = directory / CUTS_FILE_NAME
    try:
        return [(str(i), str(j)) for i, j in json.loads(path.read_bytes())]
    except FileNotFoundError:
        return []
    except (OSError, ValueError, TypeError) as error:
        raise UserError(f"{path}: {error}; expected pairs of agents, as `vicinal cut` writes them") from None


def write_cut_links(directory: Path, links: Links) -> None:
    """Atomically replace the list of cut links."""
    with replace_atomically(directory / CUTS_FILE_NAME) as temporary:
        temporary.write_text(json.dumps(sorted(links)) + "\n", "utf-8")


class CutsWatcher:
    """Watcher that forwards changes in ``cuts.json`` to the agents.

    Args:
        directory: the run directory.
        tell: called with the full list of cut links whenever it changes.
        journal: the run's event log.
        warn: called once if the file cannot be read. Existing cuts then stay in place.

    Attributes:
        links: the links that are currently cut.
    """

    def __init__(
        self,
        directory: Path,
        tell: Callable[[Links], None],
        journal: RunEventLog,
        warn: Callable[[str], None],
    ) -> None:
        self.links: Links = []
        self._warn = warn
        self._last_warning = ""
        self._directory = directory
        self._on_change = tell
        self._event_log = journal

    def forward_changes(self) -> None:
        """Read ``cuts.json``. If the list of cut links has changed, log each change and send the new
        list to the agents.
        """
        try:
            links = read_cut_links(self._directory)
        except UserError as error:
            if str(error) != self._last_warning:
                self._last_warning = str(error)
                self._warn(self._last_warning)
            return
        if links == self.links:
            return
        for kind, changed in (("cut", set(links) - set(self.links)), ("heal", set(self.links) - set(links))):
            for i, j in sorted(changed):
                self._event_log.log_event(kind, f"{kind} {i} to {j}", [i, j], links=[[i, j], [j, i]])
        self.links = links
        self._on_change(links)
