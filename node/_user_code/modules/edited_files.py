"""Detect edits to the user's modules and included files during a run."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from vicinal.node._user_code.modules.bundle import UserCodeBundle, collect_user_files

if TYPE_CHECKING:
    from pathlib import Path

    from vicinal.node._user_code.script_copy import ScriptCopy


def list_module_digests(
    own_files: UserCodeBundle, folder: Path, protocol: str, script: ScriptCopy | None
) -> dict[str, tuple[str, str]]:
    """Return the file and SHA-256 of each of the user's modules that agents may import, for ``ImportGuard``.

    ``own_files`` and ``folder`` are those of the scenario. ``protocol`` is the agents' entry point, which a
    test may name without a scenario.
    """
    entry_points = [protocol] if script is None else [protocol, *script.modules]
    modules: dict[str, tuple[str, str]] = {}
    for bundle in (collect_user_files(entry_points, folder), own_files):
        digests = {bundle.paths[name]: digest for name, digest in bundle.digests.items()}
        modules |= {
            name: (str(path), digests[path]) for name, path in bundle.modules.items() if path in digests
        }
    return modules


@contextmanager
def warn_of_edits(bundle: UserCodeBundle, warn: Callable[[str], None]) -> Iterator[None]:
    """Warn of each file that changes during the ``with`` block, unless it was imported before the block."""
    imported = {path for name, path in bundle.modules.items() if name in sys.modules}
    try:
        yield
    finally:
        for path in bundle.list_edited_files():
            if path not in imported:
                warn(
                    f"{path} changed during the run, which stores the earlier version; if your code read "
                    "the file after that, start the run again"
                )
