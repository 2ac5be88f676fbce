"""Tell an edit of a sweep's modules and included files from the output of the user's code."""

import re
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from vicinal._base.input_snapshot import InputChanged, name_in_folder
from vicinal.interface.errors import format_name_list

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal._base.input_snapshot import InputSnapshot
    from vicinal._studies.sweep.running.cell import MetricsRow
    from vicinal.topologies import LoadedScenario

# Any other `walk` is more likely a random walk on the graph.
_LISTING_CALL = re.compile(rb"\b([ir]?glob|iterdir|listdir|scandir|os\.walk)\(|\.walk\(\)|os import .*\bwalk")


def _may_list_folders(loaded: LoadedScenario) -> bool:
    """Return whether the user's modules have a call that would find a new file without knowing its name."""
    files = loaded._bundle.contents
    return any(_LISTING_CALL.search(code) for name, code in files.items() if name.endswith(".py"))


def _mask_digits(path: Path) -> Path:
    return path.with_name(re.sub(r"\d+", "0", path.name))


class EditWatch:
    """The check of a sweep's files after each run.

    An included file that is written during the first run is the code's output, and may change again. So may
    the files whose names differ from it only in digits, such as a checkpoint for each seed. Likewise, an
    included folder that gains a file then may gain more. Modules must never change.
    """

    def __init__(
        self,
        inputs: InputSnapshot,
        variants: Sequence[LoadedScenario],
        out: Path,
        warn: Callable[[str], None],
    ) -> None:
        self._inputs = inputs
        self._scenario_folder = variants[0].path.parent
        self._out = out.resolve()
        self._warn = warn
        self._has_run = False
        self._outputs: set[Path] = set()
        # Code that lists no folder is more likely to have written a new file than to read it.
        self._fixed_folders = list(inputs.watched_folders) if any(map(_may_list_folders, variants)) else []

    def check_after_run(self, row: MetricsRow) -> None:
        """Raise ``InputChanged`` if the run with this row may have read an edited file."""
        if not self._has_run:
            self._exempt_outputs()
            self._has_run = row["hash"] is not None  # an invalid combination of values runs no agent
        self._inputs.require_unchanged(self._outputs)
        for folder in self._fixed_folders:
            if added := self._list_added_files(folder):
                raise InputChanged(added[0])

    def warn_of_added_files(self) -> None:
        """Name the files that included folders have gained without stopping the sweep."""
        folders = self._inputs.watched_folders
        if names := [path.name for folder in folders for path in self._list_added_files(folder)]:
            self._warn(
                f"{format_name_list(names)} appeared in an included folder during the sweep; "
                "if such a file changes the results, repeat the sweep"
            )

    def _exempt_outputs(self) -> None:
        self._fixed_folders = [folder for folder in self._fixed_folders if not self._list_added_files(folder)]
        if written := self._inputs.find_written_files() - self._outputs:
            series = set(map(_mask_digits, written))
            alike = {path for path in self._inputs.write_times if _mask_digits(path) in series} - written
            self._outputs |= written | alike
            self._warn(
                f"{self._name_files(written)} changed during the first run; such a file counts as your "
                "code's output and is no longer watched, so if you edited it yourself, start a new sweep"
                + (f". The same holds for {self._name_files(alike)}, named alike" if alike else "")
            )

    def _name_files(self, paths: set[Path]) -> str:
        return format_name_list(sorted(name_in_folder(path, self._scenario_folder) for path in paths))

    def _list_added_files(self, folder: Path) -> list[Path]:
        """Return the new files in an included folder, without the sweep's own."""
        added = self._inputs.list_added_files(folder)
        return [path for path in added if not path.resolve().is_relative_to(self._out)]
