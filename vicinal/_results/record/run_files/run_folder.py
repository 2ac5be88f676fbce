"""Folders of run directories: find the runs in one, or make one that is not kept."""

import os
import shutil
import tempfile
from pathlib import Path

from vicinal._base.system.scratch import get_scratch_parent
from vicinal.errors import UserError


def create_temporary_folder() -> Path:
    """Return a new private folder in place of ``runs``, for ``out=False``. It is deleted when this process
    ends, so that a result can read its record until then.
    """
    # Unlike ``atexit``, this also runs at the end of a pool's forked worker, and never for a parent.
    from multiprocessing.util import Finalize

    try:
        folder = Path(tempfile.mkdtemp(prefix="vicinal-temporary-", dir=get_scratch_parent()))
    except OSError as error:
        raise UserError(f"out=False: no temporary folder can be made: {error}; set TMPDIR") from None
    Finalize(None, shutil.rmtree, [folder], {"ignore_errors": True}, exitpriority=0)
    return folder


def list_run_directories(folder: Path) -> list[Path]:
    """Return the run directories in a folder, newest first."""
    dated = [(meta.stat().st_mtime, meta.parent) for meta in folder.glob("*/meta.json")]
    return [run for _, run in sorted(dated, reverse=True)]


def resolve_newest_run(path: Path) -> Path:
    """Return the newest run if ``path`` is a folder of runs, otherwise ``path`` itself."""
    if os.path.exists(path / "meta.json") or not (os.path.isdir(path) and os.access(path, os.X_OK)):
        return path
    # The output of ``vicinal deviate`` resembles a run, but has no result.
    runs = sorted(list_run_directories(path), key=lambda run: (run / "deviation.json").exists())
    return runs[0] if runs else path


def is_run_directory(source: str | Path) -> bool:
    """Return whether a SCENARIO argument is the path of a run directory, or of a folder of runs. The name of
    a bundled scenario takes precedence.
    """
    from vicinal.topologies import bundled

    is_run = os.path.isfile(resolve_newest_run(Path(source)) / "meta.json")
    return is_run and all(str(source) != name for name, _, _ in bundled())
