"""Name a user's function or class so that the agents' processes can import it."""

from __future__ import annotations

import sys
from pathlib import Path

# The attribute that marks a module which vicinal has reloaded after an edit.
RELOADED_MARKER = "__vicinal_reloaded__"


def import_path_of(target: object) -> str:
    """Return ``module:name`` for a function or class. A string is returned unchanged.

    Raises:
        ValueError: if the object is not defined at the top level of a module.
    """
    if isinstance(target, str):
        return target
    module, name = getattr(target, "__module__", ""), getattr(target, "__qualname__", "")
    loaded_module = sys.modules.get(module)
    superseded = hasattr(loaded_module, RELOADED_MARKER) and hasattr(loaded_module, name)
    if getattr(loaded_module, name, None) is not target and not superseded:
        raise ValueError(
            f"{name or repr(target)} cannot be imported by name; expected a function or class defined "
            "at the top level of a module"
        )
    return f"{module}:{name}"


def find_import_root(name: str) -> Path | None:
    """Return the folder from which the module of ``module:name`` was imported.

    Returns None for ``__main__``, which other processes cannot import, and for modules without a file.
    """
    module = name.partition(":")[0]
    file: str | None = getattr(sys.modules.get(module), "__file__", None)
    if file is None or module == "__main__":
        return None
    return Path(file).absolute().parents[module.count(".") + file.endswith("__init__.py")]
