"""Find the source files of the package, wherever the checkout keeps its folders."""

import os
from importlib.util import find_spec
from pathlib import Path

PACKAGE = Path(find_spec("vicinal").origin).parent


def list_source_files() -> list[Path]:
    """Return the package's Python files, by the paths under which they are imported."""
    return sorted(
        Path(folder, name)
        for folder, _, names in os.walk(PACKAGE, followlinks=True)
        for name in names
        if name.endswith(".py")
    )
