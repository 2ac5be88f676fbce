"""Find the runs in a folder of run directories."""

from __future__ import annotations

import os
from pathlib import Path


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
